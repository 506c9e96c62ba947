//! Who may take part at all: operators that the electorate admitted, shown to the cell by papers that travel with them.
use bocage_membership::{
    charter::{Ballot, Charter, Matter, Motion, Papers, Register},
    identity::{Envelope, Founding as MeshFounding, Signed},
};

use super::{super::*, *};
use crate::cell::{Candidate, Evidence, billing::Clauses, contract::Update};

/// A mesh that was founded, and a cell of its founders.
struct Hedge {
    register: Register,
    story: Story,
}

/// The same host, certified for another mesh.
fn in_mesh(mesh: MeshId, mut host: Host) -> Host {
    let mut certificate = host.certificate.open().unwrap();
    certificate.mesh = mesh;
    host.certificate = Signed::seal(&host.operator.keys, &certificate);
    host
}

impl Hedge {
    /// Three operators found the mesh, and a cell by these rules, as a sponsor puts it together.
    fn of(rules: u32) -> Self {
        let hosts = fixture::hosts(3);
        let operators = hosts.iter().map(|host| host.operator.genesis.clone()).collect();
        let mesh = MeshFounding { name: "hedge".into(), operators, founded: fixture::FOUNDED - fixture::VALID };
        let mut register = Register::new(mesh.mesh());
        register.found(mesh.clone()).unwrap();
        register.count(fixture::FOUNDED);
        let hosts: Vec<Host> = hosts.into_iter().map(|host| in_mesh(mesh.mesh(), host)).collect();
        let mut founding = Founding::of(&hosts);
        founding.release.policy.scale.max = 5;
        let mut genesis = founding.genesis();
        (genesis.mesh, genesis.rules) = (mesh.mesh(), rules);
        if rules >= RULES_OF_CREDENTIALS {
            let credentials = register.credentials(hosts[0].operator.operator_id());
            genesis.voters[0].candidate.credentials = credentials.map(Box::new);
        }
        let state = State::found(&genesis).unwrap();
        Self { register, story: Story { state, founding, ops: 0 } }
    }

    fn host(&self, operator: &str) -> Host {
        in_mesh(self.story.state.mesh(), Host::new(operator, "elsewhere", "NL"))
    }

    /// These electors carry a motion under the newest charter.
    fn carry(&mut self, by: &fixture::Party, matter: Matter, electors: &[&str]) {
        let at = self.story.state.time();
        let charter = self.register.versions().last().unwrap().hash;
        let motion = Signed::seal(&by.keys, &Motion { mesh: self.story.state.mesh(), charter, matter, made: at });
        let mut statements: Vec<Envelope> = vec![motion.envelope().clone()];
        for elector in electors.iter().map(|name| fixture::Party::operator(name)) {
            let ballot = Ballot { motion: motion.hash(), elector: elector.operator_id(), yes: true, at };
            statements.push(Signed::seal(&elector.keys, &ballot).envelope().clone());
        }
        self.register.take(Papers { statements, founding: None }).unwrap();
        self.register.count(at);
    }

    fn admit(&mut self, host: &Host, electors: &[&str]) {
        let matter = Matter::Admit { operator: host.operator.genesis.clone(), invite: None };
        self.carry(&host.operator, matter, electors);
    }

    /// The repair that a leader proposes who knows the register.
    fn lease(&self, host: &Host) -> Command {
        let mut candidate = host.candidate();
        let credentials = self.register.credentials(host.operator.operator_id());
        candidate.credentials = self.story.state.unshown(credentials.map(Box::new));
        let grant = host.grant_to(&self.story.state, Role::Instance);
        Command::Repair(Box::new(Repair::GrantLease { candidate, grant, relieves: None }))
    }
}

/// What a repair shows of its candidate's operator.
fn shown(repair: &Command) -> Option<&Credentials> {
    let Command::Repair(repair) = repair else { return None };
    let Repair::GrantLease { candidate, .. } = &**repair else { return None };
    candidate.credentials.as_deref()
}

const BOTH: [&str; 2] = ["operator 1", "operator 2"];

#[test]
fn a_hostile_leader_brings_in_nobody_whom_the_electorate_did_not_admit() {
    let mut hedge = Hedge::of(RULES_MAX);
    assert!(hedge.story.state.asks_for_credentials());
    let accomplice = hedge.host("accomplice");
    let repair = hedge.lease(&accomplice);
    definite(&hedge.story.refused(repair), Code::Unauthorised);

    // One ballot of three, and that of a stranger.
    let mut forged = Hedge::of(RULES_MAX);
    forged.admit(&accomplice, &["operator 1", "accomplice"]);
    let case = forged.register.cases().next().unwrap().papers().statements;
    let credentials = Credentials { admission: Some(case), ..Credentials::default() };
    let candidate = Candidate { credentials: Some(Box::new(credentials)), ..accomplice.candidate() };
    let (grant, evidence) = (accomplice.grant_to(&hedge.story.state, Role::Learn), Evidence::Wiped(accomplice.node()));
    let vote = Repair::AddLearner { replaces: Some(ReplicaId(3)), evidence, candidate, grant };
    definite(&hedge.story.refused(Command::Repair(Box::new(vote))), Code::Unauthorised);

    hedge.admit(&accomplice, &BOTH);
    let repair = hedge.lease(&accomplice);
    assert_eq!(hedge.story.apply(repair), Outcome::Done, "now it belongs");
}

#[test]
fn another_operators_admission_and_another_meshs_founding_admit_nobody() {
    let mut hedge = Hedge::of(RULES_MAX);
    let (admitted, stranger) = (hedge.host("operator 4"), hedge.host("stranger"));
    hedge.admit(&admitted, &BOTH);
    let borrowed = hedge.register.credentials(admitted.operator.operator_id()).map(Box::new);
    let own = MeshFounding {
        name: "hedge".into(),
        operators: vec![stranger.operator.genesis.clone()],
        founded: fixture::FOUNDED,
    };
    let own = Some(Box::new(Credentials { founding: Some(own), ..Credentials::default() }));
    for credentials in [borrowed, own] {
        let candidate = Candidate { credentials, ..stranger.candidate() };
        let grant = stranger.grant_to(&hedge.story.state, Role::Instance);
        let repair = Command::Repair(Box::new(Repair::GrantLease { candidate, grant, relieves: None }));
        definite(&hedge.story.refused(repair), Code::Unauthorised);
    }
}

#[test]
fn what_a_cell_was_shown_of_the_charter_does_not_travel_again() {
    let mut hedge = Hedge::of(RULES_MAX);
    let (fourth, fifth, sixth) = (hedge.host("operator 4"), hedge.host("operator 5"), hedge.host("operator 6"));
    let founder = hedge.lease(&hedge.story.host(1));
    assert_eq!(shown(&founder), None, "a founder has nothing more to show");

    hedge.admit(&fourth, &BOTH);
    let electors =
        ["operator 1", "operator 2", "operator 3", "operator 4"].map(|name| fixture::Party::operator(name).genesis);
    let charter = hedge.register.versions().last().unwrap().charter.clone();
    let next: Charter = charter.next(electors.map(Into::into).to_vec(), charter.values, fixture::FOUNDED);
    hedge.carry(&fixture::Party::operator("operator 1"), Matter::Amend(Box::new(next)), &BOTH);
    for newcomer in [&fifth, &sixth] {
        hedge.admit(newcomer, &["operator 1", "operator 2", "operator 4"]);
    }
    for (newcomer, amendments) in [(&fourth, 0), (&fifth, 1), (&sixth, 0)] {
        let repair = hedge.lease(newcomer);
        let travels = shown(&repair).unwrap();
        assert_eq!((travels.founding.is_some(), travels.amendments.len()), (false, amendments));
        assert_eq!(hedge.story.apply(repair), Outcome::Done);
    }
    let again = State::decode(&hedge.story.state.encode()).unwrap();
    assert_eq!(again.encode(), hedge.story.state.encode(), "and a snapshot keeps it");
}

#[test]
fn a_cell_from_before_asks_for_papers_once_all_its_voters_know_them() {
    let mut hedge = Hedge::of(1);
    let stranger = hedge.host("stranger");
    let early = hedge.lease(&stranger);
    assert_eq!(shown(&early), None, "whoever applies by older rules could not read them");
    assert_eq!(hedge.story.apply(early), Outcome::Done);
    for n in 0..3 {
        assert!(!hedge.story.state.asks_for_credentials());
        let (host, state) = (hedge.story.host(n), &hedge.story.state);
        let (cell, replica) = (state.cell(), state.replica_of(host.node()).unwrap());
        let support = crate::cell::Support { cell, replica, rules: RULES_MAX, founded: Some(true) };
        assert_eq!(hedge.story.apply(Command::Support(Signed::seal(&host.keys, &support))), Outcome::Done);
    }
    assert!(hedge.story.state.asks_for_credentials());
    let accomplice = hedge.lease(&hedge.host("accomplice"));
    definite(&hedge.story.refused(accomplice), Code::Unauthorised);
    let founder = hedge.lease(&hedge.story.host(1));
    assert!(shown(&founder).unwrap().founding.is_some(), "it was never told how the mesh was founded");
    assert_eq!(hedge.story.apply(founder), Outcome::Done);
}

#[test]
fn a_genesis_with_a_stranger_founds_nothing_once_anybody_shows_how_the_mesh_was_founded() {
    let hedge = Hedge::of(RULES_MAX);
    let mut hosts = hedge.story.founding.voters.clone();
    hosts[2] = hedge.host("stranger");
    let founding = Founding::of(&hosts);
    let mut genesis = founding.genesis();
    (genesis.mesh, genesis.rules) = (hedge.story.state.mesh(), RULES_MAX);
    let credentials = hedge.register.credentials(hosts[0].operator.operator_id());
    genesis.voters[0].candidate.credentials = credentials.map(Box::new);
    definite(&State::found(&genesis).unwrap_err(), Code::Unauthorised);
}

#[test]
fn a_later_operator_is_announced_first_and_waits_for_the_agreed_notice() {
    for operator_notice_ms in [0, 5_000] {
        let mut hedge = Hedge::of(RULES_MAX);
        let (early, late) = (hedge.host("early"), hedge.host("late"));
        hedge.admit(&early, &BOTH);
        assert_eq!(hedge.story.accepts(&early, Clauses { operator_notice_ms, ..Clauses::default() }), Outcome::Done);
        hedge.story.wait(Duration::from_secs(1));
        hedge.admit(&late, &BOTH);
        assert_eq!(hedge.story.apply(hedge.lease(&early)), Outcome::Done);
        if operator_notice_ms > 0 {
            let is_skipped = |state: &State| state.description().search_policy(state.time()).requires.is_some();
            definite(&hedge.story.refused(hedge.lease(&late)), Code::Unplaceable);
            hedge.story.updates(&Update::Newcomer(late.operator.operator_id(), "late".into()));
            definite(&hedge.story.refused(hedge.lease(&late)), Code::Unplaceable);
            assert!(is_skipped(&hedge.story.state));
            hedge.story.wait(Duration::from_millis(operator_notice_ms));
            assert!(!is_skipped(&hedge.story.state));
        }
        assert_eq!(hedge.story.apply(hedge.lease(&late)), Outcome::Done);
        assert_eq!(hedge.story.incident_kinds().matches("operator_announced").count(), 1);
    }
}
