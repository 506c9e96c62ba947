//! Cell time that is far ahead goes back. It gets there when most voters' clocks are wrong together, if only for a moment. Then every
//! offer, grant and verdict looks expired and no lease runs out: the cell could replace nobody until the clocks had caught up.
//!
//! So each voter says in the log what its clock reads, and once most have, cell time is the latest of what they said. No minority takes it
//! further back than an honest voter's clock, and a word counts for one setting alone.
use std::{collections::BTreeMap, time::Duration};

use bocage_base::{id::ReplicaId, refusal::Code, time::Timestamp};
use bocage_membership::identity::Signed;
use minicbor::{Decode, Encode};

use super::{Effects, RULES_OF_SET_BACK, Refusal, SESSION_KEPT, STAMP_AHEAD_MAX, State, no};
use crate::cell::{Outcome, SetBack};

/// A longer step of cell time may be a night's sleep, or a wrong clock: it ends no guest's session.
const LEAP_MIN: Duration = Duration::from_mins(5);

/// Such a step.
#[derive(Clone, Copy, Debug, Encode, Decode)]
pub(super) struct Leap {
    #[n(0)]
    from: Timestamp,
    #[n(1)]
    to: Timestamp,
}

/// How often cell time was set back, and who wants it to be again.
#[derive(Clone, Debug, Default, Encode, Decode)]
pub(super) struct SetBacks {
    #[n(0)]
    done: u64,
    /// The cell time that `clocks` speak of.
    #[n(1)]
    from: Timestamp,
    /// Of voters, one each.
    #[n(2)]
    clocks: BTreeMap<ReplicaId, Timestamp>,
}

impl State {
    /// An entry with this stamp is applied. For the sessions of guests the last leap is no time: a write may be repeated across it.
    pub(super) fn go_on_to(&mut self, stamp: Timestamp) {
        if self.rules >= RULES_OF_SET_BACK && stamp > self.time + LEAP_MIN {
            self.leap = Some(Leap { from: self.time, to: stamp });
        }
        self.time = self.time.max(stamp);
        self.leap = self.leap.filter(|leap| self.time <= leap.to + SESSION_KEPT);
        self.tenant_sessions.expire(self.time);
        let steady = self.leap.map_or(self.time, |leap| leap.from + self.time.since(leap.to));
        self.data_sessions.expire(steady);
        if let Some(responses) = &mut self.responses {
            responses.evict(steady);
        }
    }

    /// What a voter whose clock reads `wall` has yet to say: nothing, unless cell time is more than [`STAMP_AHEAD_MAX`] ahead.
    #[must_use]
    pub fn set_back_due(&self, voter: ReplicaId, wall: Timestamp) -> Option<SetBack> {
        if self.rules < RULES_OF_SET_BACK || self.time <= wall + STAMP_AHEAD_MAX {
            return None;
        }
        let has_said = |it: &SetBacks| it.from == self.time && it.clocks.contains_key(&voter);
        let votes = self.members.voters().any(|member| member.replica == voter);
        let done = self.set_backs.as_ref().map_or(0, |it| it.done);
        let word = SetBack { cell: self.cell, voter, done, from: self.time, to: wall };
        (votes && !self.set_backs.as_deref().is_some_and(has_said)).then_some(word)
    }

    /// A voter says that cell time is far ahead of its clock.
    pub(super) fn set_back(&mut self, signed: &Signed<SetBack>) -> Result<Effects, Refusal> {
        if self.rules < RULES_OF_SET_BACK {
            let detail =
                format!("this cell is still on rules {}: time goes back from {RULES_OF_SET_BACK} on", self.rules);
            return Err(no(Code::Unsupported, detail));
        }
        let word = signed.open().map_err(|_| no(Code::Invalid, "a word on cell time cannot be read"))?;
        self.is_by_voter(word.cell, word.voter, signed.key())?;
        if self.set_back_due(word.voter, word.to).as_ref() != Some(&word) {
            return Err(no(Code::Conflict, "cell time has moved since, is not far ahead, or this voter has said so"));
        }
        let voters: Vec<ReplicaId> = self.members.voters().map(|voter| voter.replica).collect();
        let said = self.set_backs.get_or_insert_default();
        if std::mem::replace(&mut said.from, word.from) != word.from {
            said.clocks.clear();
        }
        said.clocks.retain(|voter, _| voters.contains(voter));
        said.clocks.insert(word.voter, word.to);
        if said.clocks.len() <= voters.len() / 2 {
            return Ok(Effects::quiet(Outcome::Done));
        }
        said.done = said.done.saturating_add(1);
        let latest = std::mem::take(&mut said.clocks).into_values().fold(word.to, Timestamp::max);
        self.go_back_to(latest);
        Ok(Effects::head(Outcome::Done))
    }

    /// Whatever is counted from a later time is counted from this one.
    fn go_back_to(&mut self, now: Timestamp) {
        let before = std::mem::replace(&mut self.time, now);
        self.leap = None;
        self.leases.set_back(now);
        self.members.set_back(now);
        self.tenant_sessions.set_back(before, now);
        self.data_sessions.set_back(before, now);
        self.removed = self.removed.map(|at| at.min(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::{
        Command, Entry, Evidence, InstanceState, Repair, Role, TenantAction,
        state::{RULES_OF_DATA_KEYS, fixture},
    };

    const HOUR: Duration = Duration::from_hours(1);
    const SECOND: Duration = Duration::from_secs(1);

    /// Three voters of four hosts.
    struct Story {
        hosts: Vec<fixture::Host>,
        state: State,
    }

    impl Story {
        fn on(rules: u32) -> Self {
            let hosts = fixture::hosts(4);
            let state = State::found(&fixture::Founding::of(&hosts[..3]).genesis()).unwrap();
            let mut story = Self { hosts, state };
            for voter in 1..=3 {
                let command = story.host(voter).support(&story.state, ReplicaId(voter), rules);
                assert_eq!(story.told(command), Ok(()));
            }
            story
        }

        fn host(&self, number: u64) -> &fixture::Host {
            &self.hosts[usize::try_from(number).unwrap() - 1]
        }

        fn told_at(&mut self, stamp: Timestamp, command: Command) -> Result<(), Code> {
            let entry = Entry { stamp, ..fixture::entry(&self.state, command) };
            match self.state.apply(self.state.applied() + 1, &entry).outcome {
                Outcome::Refused(refusal) => Err(refusal.code),
                _ => Ok(()),
            }
        }

        /// By a leader whose clock is right.
        fn told(&mut self, command: Command) -> Result<(), Code> {
            self.told_at(fixture::FOUNDED, command)
        }

        /// A lease is renewed while clocks are so far ahead.
        fn leaps(&mut self, by: Duration) {
            let renewal = self.host(1).renewal(&self.state, self.state.applied(), InstanceState::Running);
            assert_eq!(self.told_at(fixture::FOUNDED + by, renewal), Ok(()));
        }

        /// Of a voter whose clock is so much later than the founding.
        fn word(&self, voter: u64, later: Duration) -> Command {
            let word = self.state.set_back_due(ReplicaId(voter), fixture::FOUNDED + later).unwrap();
            Command::SetBack(Signed::seal(&self.host(voter).keys, &word))
        }
    }

    #[test]
    fn a_cell_whose_time_was_far_ahead_mends_itself_once_most_voters_have_said_so() {
        let mut story = Story::on(RULES_OF_SET_BACK);
        let (gone, newcomer) = (story.host(3), story.host(4));
        let verdicts =
            [1, 2].map(|by| story.host(by).verdict(gone.node(), bocage_membership::membership::Liveness::Down));
        let swap = Command::Repair(Box::new(Repair::AddLearner {
            replaces: Some(ReplicaId(3)),
            evidence: Evidence::Down(verdicts.to_vec()),
            candidate: newcomer.candidate(),
            grant: newcomer.grant_to(&story.state, Role::Learn),
        }));
        story.leaps(fixture::VALID * 2);
        assert_eq!(story.told(story.word(1, SECOND * 5)), Ok(()));
        assert_eq!(story.state.set_back_due(ReplicaId(1), fixture::FOUNDED), None, "it has said so");
        assert!(story.told(swap.clone()).is_err(), "one of three is no majority");
        assert_eq!(story.told(story.word(2, SECOND)), Ok(()));
        let now = fixture::FOUNDED + SECOND * 5;
        assert_eq!(story.state.time(), now, "the later of their clocks");
        assert!(story.state.leases().all(|lease| lease.renewed <= now));
        assert_eq!(story.told(swap), Ok(()));
    }

    #[test]
    fn a_word_counts_once_and_for_the_time_that_it_names() {
        let mut story = Story::on(RULES_OF_SET_BACK);
        story.leaps(HOUR);
        let early = story.word(3, SECOND);
        assert_eq!(story.told(early.clone()), Ok(()));
        story.leaps(HOUR * 2);
        assert_eq!(story.told(early), Err(Code::Conflict));
        let words = [1, 2].map(|voter| story.word(voter, SECOND));
        assert_eq!(story.told(words[0].clone()), Ok(()));
        assert_eq!(story.state.time(), fixture::FOUNDED + HOUR * 2, "the third spoke of another time");
        assert_eq!(story.told(words[0].clone()), Err(Code::Conflict));
        assert_eq!(story.told(words[1].clone()), Ok(()));
        // That time has truly come, and a leader still has their words.
        story.leaps(HOUR * 2);
        assert_eq!(words.map(|word| story.told(word)), [Err(Code::Conflict); 2]);
    }

    #[test]
    fn only_voters_speak_each_for_itself_of_a_time_that_is_far_ahead() {
        let mut story = Story::on(RULES_OF_SET_BACK);
        story.leaps(HOUR);
        let word = story.state.set_back_due(ReplicaId(1), fixture::FOUNDED).unwrap();
        let mut told = |by, word: &SetBack| story.told(Command::SetBack(Signed::seal(&story.host(by).keys, word)));
        assert_eq!(told(2, &word), Err(Code::Unauthorised));
        assert_eq!(told(4, &SetBack { voter: ReplicaId(4), ..word.clone() }), Err(Code::Unauthorised));
        assert_eq!(told(1, &SetBack { to: word.from - STAMP_AHEAD_MAX, ..word.clone() }), Err(Code::Conflict));
        let mut older = Story::on(RULES_OF_DATA_KEYS);
        older.leaps(HOUR);
        assert_eq!(older.state.set_back_due(ReplicaId(1), fixture::FOUNDED), None);
        assert_eq!(older.told(Command::SetBack(Signed::seal(&older.host(1).keys, &word))), Err(Code::Unsupported));
    }

    #[test]
    fn a_guests_write_is_remembered_across_one_leap_and_not_for_ever() {
        let mut story = Story::on(RULES_OF_SET_BACK);
        let op = fixture::op("guest", 1);
        let write = story.host(1).data(&story.state, op, vec![fixture::set("s", "k", "v")]);
        assert_eq!(story.told(write), Ok(()));
        for later in [HOUR, HOUR + SECOND] {
            story.leaps(later);
            assert!(story.state.remembered(op).is_some());
        }
        story.leaps(HOUR * 2);
        assert_eq!(story.state.remembered(op), None);
    }

    #[test]
    fn what_a_tenant_said_before_a_leap_of_a_year_is_not_done_again_and_what_it_says_afterwards_is_done() {
        let mut story = Story::on(RULES_OF_SET_BACK);
        let tenant = fixture::Party::tenant("tess");
        let write = |state: &State, session| {
            tenant.command(state, fixture::op(session, 1), TenantAction::Write(vec![fixture::set("s", "k", "v")]))
        };
        let before = write(&story.state, "before");
        assert_eq!(story.told(before.clone()), Ok(()));
        story.leaps(HOUR * 24 * 365);
        for voter in [1, 2] {
            assert_eq!(story.told(story.word(voter, SECOND)), Ok(()));
        }
        assert_eq!(story.told(before), Err(Code::Expired));
        story.leaps(SECOND * 2);
        assert_eq!(story.told(write(&story.state, "after")), Ok(()));
    }
}
