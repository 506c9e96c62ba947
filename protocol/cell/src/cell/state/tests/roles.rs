//! What viewers, deployers and operators can change.

use std::time::Duration;

use bocage_base::refusal::Code;
use bocage_membership::identity::Keypair;

use super::{Story, definite, fixture, refusal};
use crate::{
    cell::{
        AuthorityAction, Delegation, Outcome, Release, Secrets, TenantAction, Token,
        TokenRole::{self, Deployer, Operator, Viewer},
        Write,
        data::VolumeRecovery,
    },
    manifest::RESTORE_WINDOW_VARIABLE,
};

impl Story {
    fn offer_role(&mut self, role: TokenRole) -> (Keypair, Outcome) {
        let keys = Keypair::from_secret(&[40 + role as u8; 32]);
        let (cell, expires) = (self.state.cell(), self.state.time() + Duration::from_hours(1));
        let token = Token::new(Delegation { cell, key: keys.public(), name: String::new(), expires }, Some(role));
        let action = AuthorityAction::Delegate(token.sign(&self.founding.tenant.keys));
        (keys, self.tenant(TenantAction::Authority(Box::new(action))))
    }

    pub(super) fn role(&mut self, role: TokenRole) -> Keypair {
        let (keys, outcome) = self.offer_role(role);
        assert_eq!(outcome, Outcome::Done);
        keys
    }

    fn amended(&self, change: fn(&mut Release)) -> TenantAction {
        let mut release = self.founding.release.clone();
        change(&mut release);
        TenantAction::Release(Box::new(release))
    }
}

#[test]
fn older_rules_accept_no_role_and_older_nodes_see_no_viewer() {
    let mut story = Story::of(3).by_rules(27);
    assert_eq!(story.tenant(story.founding.tenant.claim(&story.state)), Outcome::Done);
    for role in [Viewer, Deployer, Operator] {
        definite(&refusal(story.offer_role(role).1), Code::Invalid);
    }
    let mut story = Story::claimed();
    let (viewer, _) = (story.role(Viewer).public(), story.role(Deployer));
    let (authority, now) = (story.state.description().authority.unwrap(), story.state.time());
    assert_eq!(authority.delegation(viewer, now), None);
    assert_eq!(authority.token(viewer, now).unwrap().role, Some(Viewer));
    assert_eq!(authority.token(viewer, now + Duration::from_hours(1)), None);
}

#[test]
fn each_command_needs_its_role() {
    for role in [Viewer, Deployer, Operator] {
        let mut story = Story::claimed();
        let keys = story.role(role);
        let authority = |action| TenantAction::Authority(Box::new(action));
        let restart = Secrets { key_generation: 1, ..Secrets::default() };
        for (least, action) in [
            (Some(Deployer), story.next_release()),
            (Some(Deployer), TenantAction::Rollback { to: 1 }),
            (None, TenantAction::Secrets(Secrets { own: "other".into(), ..restart.clone() })),
            (Some(Deployer), TenantAction::Secrets(restart)),
            (Some(Operator), TenantAction::Scale { min: 1, max: 2 }),
            (Some(Operator), TenantAction::Write(vec![Write::Delete { store: "s".into(), key: "k".into() }])),
            (Some(Operator), authority(AuthorityAction::AddDomain("example.org".into()))),
            (None, story.amended(|it| it.env.push((RESTORE_WINDOW_VARIABLE.into(), "0".into())))),
            (None, VolumeRecovery::new(0, story.host(1).node()).action()),
            (None, authority(AuthorityAction::Revoke(keys.public()))),
            (None, TenantAction::Remove),
        ] {
            let code =
                if let Outcome::Refused(it) = story.signed_by(&keys, action.clone()) { Some(it.code) } else { None };
            assert_eq!(code, least.is_none_or(|it| role < it).then_some(Code::Unauthorised), "{role}: {action:?}");
        }
    }
}

#[test]
fn a_deploy_token_cannot_change_the_restore_window_by_release_or_rollback() {
    let mut story = Story::claimed();
    let token = story.token(1);
    let windowed = story.amended(|it| it.env.push((RESTORE_WINDOW_VARIABLE.into(), "3600".into())));
    definite(&refusal(story.signed_by(&token, windowed.clone())), Code::Unauthorised);
    assert_eq!(story.tenant(windowed.clone()), Outcome::Released(2));
    for action in [story.amended(|_| {}), TenantAction::Rollback { to: 1 }] {
        definite(&refusal(story.signed_by(&token, action)), Code::Unauthorised);
    }
    assert_eq!(story.signed_by(&token, windowed), Outcome::Released(3));
}

#[test]
fn a_deployer_changes_no_placement_or_price_by_release_or_rollback() {
    let changes: [fn(&mut Release); 7] = [
        |it| it.policy.home.push(fixture::law("BR")),
        |it| it.policy.away.push(fixture::law("BR")),
        |it| it.policy.voters = 1,
        |it| it.policy.allow_degraded ^= true,
        |it| it.policy.instance.memory_bytes *= 2,
        |it| it.policy.instance.disk_bytes += 1,
        |it| it.policy.replica.disk_bytes += 1,
    ];
    for change in changes {
        let mut story = Story::claimed();
        let (deployer, operator, unlimited) = (story.role(Deployer), story.role(Operator), story.token(1));
        definite(&refusal(story.signed_by(&deployer, story.amended(change))), Code::Unauthorised);
        assert_eq!(story.signed_by(&operator, story.amended(change)), Outcome::Released(2));
        assert_eq!(story.signed_by(&unlimited, story.next_release()), Outcome::Released(3));
        definite(&refusal(story.signed_by(&deployer, TenantAction::Rollback { to: 2 })), Code::Unauthorised);
    }
}

#[test]
fn a_deployer_keeps_the_scale_and_its_release_is_authentic() {
    let mut story = Story::claimed();
    let deployer = story.role(Deployer);
    story.tenant(TenantAction::Scale { min: 2, max: 7 });
    for action in
        [story.amended(|it| it.policy.scale.max = 900), story.next_release(), TenantAction::Rollback { to: 1 }]
    {
        assert!(matches!(story.signed_by(&deployer, action), Outcome::Released(_)));
        let app = story.state.description();
        assert_eq!((app.policy.scale.min, app.policy.scale.max), (2, 7));
        assert!(app.has_authentic_release(None));
    }
}
