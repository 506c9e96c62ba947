//! The timeline, the ledger and the chain of voters.

use bocage_base::{id::ReplicaId, refusal::Code};
use bocage_membership::{identity::Signed, membership::Liveness};

use super::{
    Story, definite,
    fixture::{self, Founding, Host},
    refusal,
};
use crate::cell::{
    Answer, Base, CellGenesis, Command, Evidence, HostAction, HostReport, Outcome, Query, Repair, Role, State,
    TenantAction,
    history::{Change, Handover, Ledger, Note, Origin, Reason, roster},
    state::{EVENTS_MAX, RULES_OF_EVENTS},
};

/// Three voters, of which the first serves.
fn running() -> (Story, Vec<Host>) {
    let hosts = fixture::hosts(5);
    let founding = Founding::of(&hosts[..3]);
    let state = State::found(&CellGenesis { rules: RULES_OF_EVENTS, ..founding.genesis() }).unwrap();
    let mut story = Story { state, founding, ops: 0 };
    story.apply(hosts[0].serving(&story.state, 1, 1, None));
    (story, hosts)
}

fn report(story: &mut Story, by: &Host, action: HostAction) -> Outcome {
    let report = HostReport { cell: story.state.cell(), line: story.state.line(), action };
    story.apply(Command::Report(Signed::seal(&by.keys, &report)))
}

fn repair(story: &mut Story, repair: Repair) {
    assert_eq!(story.apply(Command::Repair(Box::new(repair))), Outcome::Done);
}

fn changes(story: &Story, after: u64) -> Vec<Change> {
    story.state.events_after(after).into_iter().map(|event| event.change).collect()
}

fn ledger(story: &Story) -> (Ledger, Vec<Handover>) {
    let Answer::Ledger(Some(answer)) = story.state.answer(&Query::Ledger) else { panic!("no ledger") };
    assert_eq!(story.state.description().history().unwrap().ledger, answer.0.hash());
    *answer
}

fn fail_over(story: &mut Story, hosts: &[Host]) {
    report(story, &hosts[1], HostAction::Reachability { node: hosts[0].node(), is_reachable: false });
    let (candidate, grant) = (hosts[1].candidate(), hosts[1].grant_to(&story.state, Role::Instance));
    repair(story, Repair::GrantLease { candidate, grant, relieves: None });
    story.apply(hosts[1].serving(&story.state, 1, 1, None));
}

fn replace_first_voter(story: &mut Story, hosts: &[Host]) {
    let evidence = Evidence::Down(hosts[1..3].iter().map(|it| it.verdict(hosts[0].node(), Liveness::Down)).collect());
    let (candidate, grant) = (hosts[3].candidate(), hosts[3].grant_to(&story.state, Role::Learn));
    repair(story, Repair::AddLearner { replaces: Some(ReplicaId(1)), evidence, candidate, grant });
    story.apply(hosts[3].support(&story.state, ReplicaId(4), story.state.rules()));
    if story.state.rules() > RULES_OF_EVENTS {
        story.apply(hosts[3].anchor(&story.state));
    }
    repair(story, Repair::Promote { learner: ReplicaId(4), leaves: Some(ReplicaId(1)) });
}

fn crash(error: &str) -> HostAction {
    HostAction::Note(Note::Crashed { service: None, error: error.into() })
}

#[test]
fn a_lost_node_is_followed_by_its_failover_and_repair() {
    let (mut story, hosts) = running();
    fail_over(&mut story, &hosts);
    story.state = State::decode(&story.state.encode()).unwrap();
    replace_first_voter(&mut story, &hosts);
    let all = changes(&story, 0);
    let is_expected = matches!(
        all[..],
        [
            Change::Created { voters: 3 },
            Change::Deployed { release: 1, .. },
            Change::InstanceStarted { instance: 1, is_failover: false, .. },
            Change::NodeLost(_),
            Change::InstanceStarted { instance: 2, is_failover: true, .. },
            Change::ReplicaAdded { reason: Reason::Down, .. },
            Change::ReplicaRemoved(_),
            Change::ReplicaPromoted { reachable: 3, wanted: 3, .. },
        ]
    );
    assert!(is_expected, "{all:#?}");
    let (ledger, _) = ledger(&story);
    let former: Vec<_> = ledger.replicas.iter().filter(|it| it.until.is_some()).map(|it| it.holder.node).collect();
    assert_eq!((ledger.origin, ledger.replicas.len(), former), (Origin::Created, 4, vec![hosts[0].node()]));
}

#[test]
fn writes_renewals_and_repeats_add_nothing() {
    let (mut story, hosts) = running();
    for serial in 2..5 {
        story.apply(hosts[0].data(&story.state, fixture::op("d", serial), vec![fixture::set("s", "k", "v")]));
        story.apply(hosts[0].serving(&story.state, serial, 1, Some("it traps")));
        story.tenant(TenantAction::Scale { min: 2, max: 3 });
        report(&mut story, &hosts[0], crash("trap"));
    }
    let all = changes(&story, 3);
    assert!(
        matches!(all[..], [Change::InstanceFailed { .. }, Change::Scaled { .. }, Change::Noted { .. }]),
        "{all:#?}"
    );
    definite(&refusal(report(&mut story, &hosts[4], crash("not its app"))), Code::Unauthorised);
}

#[test]
fn a_flood_of_notes_displaces_only_notes() {
    let (mut story, hosts) = running();
    let before = (changes(&story, 0), ledger(&story));
    for count in 0..EVENTS_MAX + 10 {
        report(&mut story, &hosts[0], crash(&count.to_string()));
    }
    let all = changes(&story, 0);
    assert_eq!(all.len(), EVENTS_MAX);
    assert_eq!((all[..3].to_vec(), ledger(&story)), before);
}

#[test]
fn older_rules_record_nothing_and_an_upgrade_says_so() {
    let mut story = Story::of(3).by_rules(RULES_OF_EVENTS - 1);
    for host in &fixture::hosts(4)[2..] {
        definite(&refusal(report(&mut story, host, crash("early"))), Code::Invalid);
    }
    assert!(story.state.history.is_none() && story.state.hosting.is_none());
    let story = story.by_rules(RULES_OF_EVENTS);
    let (ledger, _) = ledger(&story);
    assert_eq!(changes(&story, 0), [Change::RecordingBegan]);
    assert_eq!(
        (ledger.origin, ledger.complete_since, ledger.replicas.len()),
        (Origin::Upgraded, story.state.time(), 3)
    );
}

#[test]
fn a_restart_after_a_recovery_is_not_called_lossless() {
    let (mut story, hosts) = running();
    let (now, index) = (story.state.time(), story.state.applied());
    let base = Base { node: hosts[1].node(), replica: ReplicaId(2), term: 1, index };
    let papers = fixture::recovery(&story.state, base, &story.founding.tenant, &[], now);
    story.state = fixture::recovered(&story.state, papers, &hosts[1], now).unwrap();
    fail_over(&mut story, &hosts);
    let all = changes(&story, 1_000);
    assert!(matches!(
        all[..],
        [Change::Recovered { epoch: 2, .. }, .., Change::InstanceStarted { is_failover: false, .. }]
    ));
    assert_eq!(ledger(&story).0.origin, Origin::Recovered);
}

#[test]
fn new_voters_need_a_majority_of_the_old_ones() {
    let (mut story, hosts) = running();
    story.tenant(story.founding.tenant.claim(&story.state));
    replace_first_voter(&mut story, &hosts);
    let endorse = HostAction::Endorse(roster(hosts[1..4].iter().map(Host::node)));
    definite(&refusal(report(&mut story, &hosts[1], HostAction::Endorse(vec![hosts[1].node()]))), Code::Conflict);
    assert_eq!(report(&mut story, &hosts[1], endorse.clone()), Outcome::Done);
    for repeated_or_new in [1, 3] {
        definite(&refusal(report(&mut story, &hosts[repeated_or_new], endorse.clone())), Code::Conflict);
    }
    assert!(ledger(&story).1.is_empty());
    report(&mut story, &hosts[2], endorse);
    assert_eq!(ledger(&story).1.len(), 1);
    assert!(story.state.description().history().unwrap().endorsers.is_empty());
    story.tenant(story.founding.tenant.claim(&story.state));
    assert!(ledger(&story).1.is_empty());
}

#[test]
fn a_statement_proves_that_its_signers_succeed_the_claimed_voters() {
    let (mut story, hosts) = (Story::metered(), fixture::hosts(5));
    story.tenant(story.founding.tenant.claim(&story.state));
    replace_first_voter(&mut story, &hosts);
    story.founding = Founding::of(&[3, 2, 1].map(|it| hosts[it].clone()));
    let endorse = HostAction::Endorse(roster(hosts[1..4].iter().map(Host::node)));
    for (endorser, is_proven) in [(1, false), (2, true)] {
        report(&mut story, &hosts[endorser], endorse.clone());
        let mut statement = story.statement(&[1, 1, 1]);
        let mut signed = story.state.account().unwrap().last.clone().unwrap().1;
        assert_eq!(signed.proves_succession(&statement), is_proven);
        signed.attestations.remove(0);
        statement.voters.retain(|it| signed.is_signed_by(it.node));
        assert!(!signed.proves_succession(&statement), "one of three cannot pose as the only voter");
    }
}
