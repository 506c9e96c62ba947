//! Deleting, purging and expiry.

use std::time::Duration;

use bocage_base::{codec, refusal::Code, resources::Resources, time::Timestamp};
use bocage_membership::identity::{Keypair, Signed};

use super::{State, Story, bucket::bucket, definite, fixture, refusal};
use crate::cell::{
    Command, HostAction, HostReport, Outcome, REMOVAL_GRACE, Release, TenantAction, Write,
    deletion::Deletion,
    history::Note,
    rollout::Intent,
    state::{RULES_OF_DELETION, object_lock::digest},
};

const MARKER: &str = "confidential";

impl Story {
    fn marked(rules: u32) -> Self {
        let mut story = Self::of(3).by_rules(rules);
        story.tenant(story.founding.tenant.claim(&story.state));
        let release = Release { env: vec![("A".into(), MARKER.into())], ..story.founding.release.clone() };
        let note = Note::Crashed { service: None, error: MARKER.into() };
        let outcomes = [
            story.tenant(TenantAction::Write(vec![fixture::set("default", MARKER, MARKER)])),
            story.tenant(TenantAction::Secrets(story.sealed(MARKER))),
            story.tenant(TenantAction::Release(Box::new(release))),
            story.apply(story.from(0, HostAction::Annotate { key: "a".into(), expected: 0, value: MARKER.into() })),
            story.apply(story.from(0, HostAction::Note(note))),
        ];
        assert!(!outcomes.iter().any(|it| matches!(it, Outcome::Refused(_))), "{outcomes:?}");
        story
    }

    fn has_marker(&self) -> bool {
        let encoded = State::decode(&self.state.encode()).unwrap().encode();
        encoded.windows(MARKER.len()).any(|it| it == MARKER.as_bytes())
    }

    fn from(&self, host: usize, action: HostAction) -> Command {
        let report = HostReport { cell: self.state.cell(), line: 1, action };
        Command::Report(Signed::seal(&fixture::hosts(4)[host].keys, &report))
    }

    fn removes(&mut self, purges: bool, token: Option<&Keypair>) -> Outcome {
        let (op, tenant) = (self.op(), &self.founding.tenant);
        let command = tenant.sign(Some(self.state.cell()), op, self.state.time(), TenantAction::Remove).open().unwrap();
        let signed = Intent { purges, ..Intent::default() }.sign(token.unwrap_or(&tenant.keys), command);
        self.apply(Command::Tenant { signed, receipts: Vec::new() })
    }
}

#[test]
fn only_a_purge_erases_at_once() {
    for (rules, purges, is_erased) in [
        (26, &[false][..], false),
        (26, &[true], true),
        (26, &[false, true], true),
        (26, &[true, true], true),
        (25, &[true], false),
    ] {
        let mut story = Story::marked(rules);
        for purges in purges {
            assert_eq!(story.removes(*purges, None), Outcome::Done);
        }
        story.apply(story.from(0, HostAction::Note(Note::Crashed { service: None, error: MARKER.into() })));
        let app = story.state.description();
        assert_eq!((app.is_erased(), story.has_marker()), (is_erased, !is_erased), "{rules} {purges:?}");
        assert_eq!(app.reserved_on(story.host(0).node()) == Resources::default(), is_erased);
    }
}

#[test]
fn a_token_cannot_purge() {
    let mut story = Story::marked(RULES_OF_DELETION);
    let token = story.token(1);
    story.removes(false, None);
    definite(&refusal(story.removes(true, Some(&token))), Code::Unauthorised);
}

#[test]
fn members_erase_after_the_grace_period_and_then_confirm() {
    let mut story = Story::marked(RULES_OF_DELETION);
    definite(&story.refused(story.from(0, Deletion::expiry())), Code::Conflict);
    story.removes(false, None);
    let (second, confirm) = (Duration::from_secs(1), |at| Deletion::confirmation(Timestamp(at)));
    story.state.time = story.state.time + REMOVAL_GRACE.saturating_sub(second * 5);
    for (wait, host, action, code, is_erased) in [
        (0, 0, Deletion::expiry(), Some(Code::Conflict), false),
        (5, 0, confirm(1), Some(Code::Conflict), false),
        (0, 3, Deletion::expiry(), Some(Code::Unauthorised), false),
        (0, 0, Deletion::expiry(), None, true),
        (0, 3, confirm(2), Some(Code::Unauthorised), true),
        (0, 1, confirm(3), None, true),
        (0, 1, confirm(4), None, true),
    ] {
        let outcome = story.later(second * wait, story.from(host, action.clone()));
        let refused = (outcome != Outcome::Done).then(|| refusal(outcome).code);
        assert_eq!((refused, story.has_marker()), (code, !is_erased), "{action:?}");
    }
    let confirmations = story.state.description().deletion().unwrap().confirmations;
    let time = |it: Signed<HostReport>| Deletion::confirmed_at(&it.open().unwrap(), story.state.cell());
    let confirmed: Vec<_> = confirmations.into_iter().map(|(node, it)| (node, time(it))).collect();
    assert_eq!(confirmed, [(story.host(1).node(), Some(Timestamp(3)))]);
}

#[test]
fn a_compliance_lock_prevents_deletion() {
    const LATER: u64 = 4_107_587_400_000;
    let object = |retention: Option<(u64, bool)>| (0, 0, 0, 0, (0, 0, 0, 0, 0, 0, 0, 0, 0, retention, 0));
    for (rules, newest, older, is_refused) in [
        (26, Some((LATER, true)), None, true),
        (26, Some((1, true)), Some((LATER, true)), true),
        (26, Some((LATER, false)), Some((1, true)), false),
        (26, None, None, false),
        (25, Some((LATER, true)), None, false),
    ] {
        for purges in [false, true] {
            let (mut story, table) = (bucket(rules), digest("books", 9));
            let rows = [
                fixture::set("b", "books", ""),
                Write::Set {
                    store: format!("o{table}"),
                    key: "tax".into(),
                    value: codec::encode(&(object(newest), 0)),
                },
                Write::Set {
                    store: format!("v{table}"),
                    key: digest("tax", 24) + "1",
                    value: codec::encode(&object(older)),
                },
            ];
            story.state.keys.write(1, &rows).unwrap();
            let outcome = story.removes(purges, None);
            let expected = "books/tax is locked in compliance mode until 2100-03-01 12:30 UTC";
            assert_eq!(format!("{outcome:?}").contains(expected), is_refused, "{outcome:?}");
            assert_eq!(story.state.removed().is_none(), is_refused);
        }
    }
}
