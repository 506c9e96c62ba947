//! The queue of voters that want to pause.

use std::time::Duration;

use bocage_base::refusal::Code;
use bocage_membership::identity::Signed;

use super::{Story, definite, fixture, refusal};
use crate::cell::{
    Command, HostReport, Outcome,
    data::{DataReport, DataState},
    pause::{
        CLAIM_MAX, COOL_DOWN, PAUSE_MAX, Pauses, RETURN_GRACE, Request,
        Stage::{self, Absent, Returning, Vacating, Waiting},
        TURN_MAX,
    },
};

const ABSENCE: Duration = Duration::from_mins(20);

fn story() -> Story {
    let mut story = Story::of(3).by_the_newest_rules();
    story.containers(Some(1_000), 2);
    story
}

impl Story {
    fn pauses(&self) -> Pauses {
        Pauses::of(&self.state.description())
    }

    /// A claim can lapse although the request is refused, so this does not insist that nothing changes.
    fn request(&mut self, after: Duration, host: usize, request: Request) -> Outcome {
        let report = HostReport { cell: self.state.cell(), line: 1, action: request.action() };
        let mut entry = fixture::entry(&self.state, Command::Report(Signed::seal(&self.host(host).keys, &report)));
        entry.stamp = self.state.time() + after;
        self.state.apply(self.state.applied() + 1, &entry).outcome
    }

    fn ask(&mut self, after: Duration, host: usize, stage: Option<Stage>) -> bool {
        let request = Request { serial: self.pauses().serial + 1, stage, absence: ABSENCE };
        matches!(self.request(after, host, request), Outcome::Written { .. })
    }

    fn reach(&mut self, host: usize, stage: Stage) -> bool {
        self.ask(Duration::ZERO, host, Some(stage))
    }

    fn queue(&self) -> Vec<usize> {
        let number = |node| (0..3).find(|host| self.host(*host).node() == node).unwrap();
        self.pauses().claims.iter().map(|claim| number(claim.node)).collect()
    }
}

#[test]
fn only_the_first_claim_can_become_absent() {
    let mut story = story();
    assert!(!story.reach(1, Absent), "it has no claim");
    assert!([2, 1, 0].into_iter().all(|host| story.reach(host, Waiting)));
    assert!(!story.reach(1, Absent) && !story.reach(0, Vacating));
    assert!(story.reach(2, Absent));
    assert!(story.ask(Duration::ZERO, 2, None) && story.reach(2, Waiting));
    assert_eq!(story.queue(), [1, 0, 2]);
    assert!(story.reach(1, Absent));
}

#[test]
fn a_request_applies_once_and_within_its_limits() {
    let mut story = story();
    let first = Request { serial: 1, stage: Some(Waiting), absence: ABSENCE };
    story.request(Duration::ZERO, 1, first);
    story.ask(Duration::ZERO, 1, None);
    definite(&refusal(story.request(Duration::ZERO, 1, first)), Code::Conflict);
    story.reach(1, Waiting);
    let long = Request { serial: 4, stage: Some(Absent), absence: PAUSE_MAX + ABSENCE };
    definite(&refusal(story.request(Duration::ZERO, 1, long)), Code::Invalid);
}

#[test]
fn no_voter_leaves_while_another_lacks_its_copy() {
    let mut story = story();
    story.has_copy(2, DataReport { state: DataState::Behind, ..DataReport::default() });
    assert!(story.reach(1, Waiting) && !story.reach(1, Absent));
    story.has_copy(2, DataReport { state: DataState::Current, ..DataReport::default() });
    assert!(story.reach(1, Absent));
}

#[test]
fn unused_claims_and_overdue_absences_lapse() {
    let mut story = story();
    story.reach(1, Waiting);
    story.ask(CLAIM_MAX / 2, 2, Some(Waiting));
    assert!(story.ask(CLAIM_MAX / 2, 2, Some(Absent)));
    story.ask(ABSENCE, 0, Some(Waiting));
    assert_eq!(story.queue(), [2, 0]);
    story.ask(RETURN_GRACE, 0, Some(Waiting));
    assert_eq!(story.queue(), [0]);
}

#[test]
fn an_operator_that_keeps_the_turn_loses_it_and_cools_down() {
    let (mut story, renewal) = (story(), CLAIM_MAX / 2);
    let renewals = (0..1_000).take_while(|_| story.ask(renewal, 1, Some(Waiting))).count();
    assert_eq!(renewals as u64, TURN_MAX.as_secs() / renewal.as_secs() + 1);
    assert!(story.reach(2, Waiting) && story.reach(2, Absent));
    assert!(story.ask(COOL_DOWN, 1, Some(Waiting)));
}

#[test]
fn the_writer_moves_only_while_its_own_node_pauses() {
    let mut story = story();
    let must_move = |story: &Story| story.state.is_misplaced(story.state.leases().next().unwrap());
    story.reach(0, Waiting);
    assert!(!must_move(&story));
    story.reach(0, Vacating);
    assert!(must_move(&story) && story.pauses().claims[0].is_home);
    story.reach(0, Returning);
    assert!(!must_move(&story));
    assert_eq!(story.state.returns_to().map(|home| home.node), Some(story.host(0).node()));
}
