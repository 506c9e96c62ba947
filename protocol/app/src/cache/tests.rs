use bocage_base::{codec, id::CellId};
use bocage_cell::{
    cell::{
        Command, HostReport, InstanceState, Role, State,
        fixture::{self, Founding, Host},
        state::RULES_MAX,
    },
    internal::cache::Settings,
};
use bocage_membership::identity::Signed;

use super::*;
use crate::testing::{World, at, wait};

fn remote() -> Host {
    Host::new("east", "Shanghai", "CN")
}

/// An app with a secret setting, whose remote cache has been appointed and then found so.
fn world(findings: &[Finding]) -> World {
    let (hosts, country) = (fixture::hosts(3), fixture::law("CN"));
    let (mut founding, settings) = (Founding::of(&hosts), Settings { at: vec![country], ..Settings::default() });
    founding.release.env = vec![("PASSWORD".into(), "for members only".into())];
    settings.store(&mut founding.release.env, &mut founding.release.policy);
    let mut genesis = founding.genesis();
    genesis.rules = RULES_MAX;
    let mut state = State::found(&genesis).unwrap();
    // The cache's record appears with the first change.
    let running = fixture::entry(&state, hosts[0].renewal(&state, 1, InstanceState::Running));
    state.apply(state.applied() + 1, &running);
    let policy = settings.remote_policy(state.policy(), country);
    let grant = remote().grant(Cache::purpose(state.cell(), country), Role::Learn, state.tenant_id(), &policy);
    let found = findings.iter().map(|finding| Report::Found(remote().node(), *finding));
    for report in [Report::Appoint(Box::new(remote().candidate()), grant)].into_iter().chain(found) {
        let report = HostReport { cell: state.cell(), line: 1, action: report.action() };
        let entry = fixture::entry(&state, Command::Report(Signed::seal(&hosts[0].keys, &report)));
        assert!(state.apply(state.applied() + 1, &entry).head_changed);
    }
    let mut app = state.description();
    app.leader = Some(hosts[0].node());
    World { app, ..World::new() }
}

fn answer(world: &World, asker: NodeId) -> Answer {
    Answer::of(&world.app, asker, vec!["shop.test".into()], false, &fixture::hosts(1)[0].keys, at(0))
}

#[test]
fn the_leader_reports_only_what_the_cell_does_not_know() {
    use Finding::{Declining, Silent, Willing};
    /// What the cell knows, a check-in at second 0, the second of the step, and the report.
    type Case = (&'static [Finding], Option<Finding>, u64, Option<Finding>);
    let cases: [Case; 8] = [
        (&[], None, 29, None),
        (&[], None, 30, Some(Silent)),
        (&[], Some(Willing), 1, Some(Willing)),
        (&[Willing], Some(Willing), 29, None),
        (&[Willing], Some(Willing), 30, Some(Silent)),
        (&[Willing], Some(Declining), 1, Some(Declining)),
        (&[Willing, Silent], None, 90, None),
        (&[Willing, Silent], Some(Willing), 1, Some(Willing)),
    ];
    for (known, heard, second, expected) in cases {
        let (mut world, mut warden) = (world(known), Warden::default());
        assert_eq!(warden.step(&world.view(true), &CheckIns::new()), wait(1));
        world.second = second;
        let check_ins = heard.map(|finding| (remote().node(), (Instant::START, finding))).into_iter().collect();
        let report = expected.map(|finding| Report::Found(remote().node(), finding).replacing(&world.app));
        let action = warden.step(&world.view(true), &check_ins);
        assert_eq!(action, report.map_or(wait(1), Action::Write), "{known:?} {heard:?} {second}");
    }
}

#[test]
fn an_answer_is_for_the_appointed_node_alone_and_has_none_of_the_environment() {
    let (world, me, country) = (world(&[Finding::Willing]), remote().node(), fixture::law("CN"));
    assert_eq!(answer(&world, Host::new("other", "Beijing", "CN").node()).assignment, None);
    let answer = answer(&world, me);
    assert!(!String::from_utf8_lossy(&codec::encode(&answer)).contains("for members only"));
    let assignment = answer.assignment.unwrap();
    assert!(assignment.is_granted_by(me, country, world.app.cell));
    assert!(!assignment.is_granted_by(me, country, CellId([7; 32])));
    assert!(!assignment.is_granted_by(world.node(1), country, world.app.cell));
}

#[test]
fn a_remote_cache_follows_the_newest_and_most_restrictive_answer() {
    let base = answer(&world(&[Finding::Willing]), remote().node()).assignment.unwrap();
    let position = |rank| Position { line: 1, rank };
    let serving = |generation| Assignment { generation, ..base.clone() };
    let says = |rank, generation| Answer { position: position(rank), assignment: Some(serving(generation)) };
    let dismisses = |rank| Answer { position: position(rank), assignment: None };
    let serve = |rank, generation| Next::Serve(position(rank), Box::new(serving(generation)));
    for (name, answers, expected) in [
        ("cut off", vec![], Next::GoOnAlone),
        ("purged", vec![says(5, Some(1)), says(6, Some(2))], serve(6, Some(2))),
        ("held, which one voter knows", vec![says(5, None), says(5, Some(1))], serve(5, None)),
        ("dismissed", vec![dismisses(6), says(5, Some(1))], Next::Erase),
        ("a voter is behind its appointment", vec![dismisses(4)], Next::GoOnAlone),
        ("a voter is behind a purge", vec![says(4, Some(0))], Next::GoOnAlone),
        ("a voter is behind, and agrees", vec![says(4, Some(1))], serve(5, Some(1))),
    ] {
        assert_eq!(Answer::judge(Some((position(5), &serving(Some(1)))), answers), expected, "{name}");
    }
}
