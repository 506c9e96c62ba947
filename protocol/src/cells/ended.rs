//! Drops the replicas of deleted apps, by this node's own clock unless its peers contradict that. A member that was
//! away all the time is told that it has left (`former`).
use std::time::Duration;

use super::{Cells, Output};
use crate::{
    cell::{Description, REMOVAL_GRACE, deletion::CONFIRMATIONS_KEPT},
    id::CellId,
    machine::Deadline,
    time::Now,
};

/// The time for an expired cell to erase its state. Without a quorum it cannot, and each member drops its replica.
const ERASURE_MAX: Duration = Duration::from_hours(1);
/// After a start, the time in which peers would have contradicted a wrong clock.
pub(super) const CLOCK_JUDGED_WITHIN: Duration = Duration::from_mins(1);

/// When the replica is dropped. `None` unless the app is deleted.
pub(super) fn forgotten(now: Now, description: &Description) -> Option<Deadline> {
    let removed = description.removed?;
    let (since, period, margin) = match description.deletion().map(|it| it.erased) {
        None => (removed, REMOVAL_GRACE, Duration::ZERO),
        Some(None) => (removed, REMOVAL_GRACE, ERASURE_MAX),
        Some(Some(erased)) => (erased, CONFIRMATIONS_KEPT, ERASURE_MAX),
    };
    // A clock that was wrong when the node started must not keep it for longer.
    let left = (since + period).since(now.wall).min(period);
    Some(Deadline { at: now.instant + left + margin, reason: "forget an app that has ended" })
}

impl Cells {
    /// Drops the states that recoveries of the cell have left here.
    pub(super) fn drop_earlier_epochs(&mut self, cell: CellId) {
        for (id, _) in self.kept.extract_if(.., |_, kept| kept.of() == cell) {
            self.outbox.push(Output::Closed(id));
        }
    }

    /// The clock has become wrong, or right again. Whatever was deleted until now gets its whole grace period.
    pub(super) fn doubt_expiries(&mut self, now: Now) {
        self.ended_doubted_until = now.instant + REMOVAL_GRACE;
    }

    /// Forgets what is due. A replica that is on disk only comes back before: it knows whom to tell.
    pub(super) fn forget_ended(&mut self, now: Now) {
        while let Some(cell) = self.ended.pop_due(now) {
            if self.said.clock_off {
                self.doubt_expiries(now);
            }
            if now.instant < self.ended_doubted_until {
                let reason = "forget an app that has ended, once the clock is trusted";
                self.ended.set(cell, Some(Deadline { at: self.ended_doubted_until, reason }));
                continue;
            }
            if self.kept.remove(&cell).is_some() {
                self.outbox.push(Output::Closed(cell));
            }
            self.drop_earlier_epochs(cell);
            match self.open.get_mut(&cell) {
                Some(replica) => {
                    replica.end();
                    self.drain(now, cell);
                }
                None => self.rouse(cell),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        collections::{BTreeMap, VecDeque},
        time::Duration,
    };

    use super::*;
    use crate::{
        cell::{
            CellConfig, Output as CellOutput, State, TenantAction,
            fixture::{self, FOUNDED, Founding},
        },
        cells::{Input, Output},
        machine::Machine as _,
        random::Seed,
        store::{CellBoot, CellSnapshot, SnapshotMeta},
        time::{Instant, Timestamp},
    };

    /// What is on disk of an app of one voter that its tenant ended.
    fn ended(host: &fixture::Host) -> (State, CellBoot) {
        let founding = Founding::of(std::slice::from_ref(host));
        let mut state = State::found(&founding.genesis()).expect("the fixture founds a cell");
        let remove = founding.tenant.command(&state, fixture::op("t", 1), TenantAction::Remove);
        state.apply(state.applied() + 1, &fixture::entry(&state, remove));
        assert!(state.removed().is_some());
        let meta = SnapshotMeta { index: state.applied(), term: 1, voters: vec![1], ..SnapshotMeta::default() };
        let snapshot = Some(CellSnapshot { meta, state: state.encode() });
        (state, CellBoot { snapshot, ..CellBoot::default() })
    }

    #[test]
    fn a_cell_outlives_its_data_only_once_it_has_erased_its_state() {
        let founding = Founding::of(&fixture::hosts(3));
        for (purges, day, hours_left) in [(false, 0, 169), (false, 9, 1), (true, 9, 21 * 24 + 1), (true, 40, 1)] {
            let mut state = State::found(&crate::cell::CellGenesis { rules: 26, ..founding.genesis() }).unwrap();
            let command = founding.tenant.sign(Some(state.cell()), fixture::op("t", 1), FOUNDED, TenantAction::Remove);
            let mut intent = crate::cell::rollout::Intent::default();
            intent.purges = purges;
            let signed = intent.sign(&founding.tenant.keys, command.open().unwrap());
            state.apply(
                state.applied() + 1,
                &fixture::entry(&state, crate::cell::Command::Tenant { signed, receipts: Vec::new() }),
            );
            let now = Now { instant: Instant::START, wall: state.time() + Duration::from_hours(day * 24) };
            assert_eq!(
                forgotten(now, &state.description()).unwrap().at,
                now.instant + Duration::from_hours(hours_left)
            );
        }
    }

    #[test]
    fn what_an_ended_app_left_is_forgotten_after_its_grace_though_its_replica_sleeps() {
        let hosts = fixture::hosts(1);
        let (state, boot) = ended(&hosts[0]);
        let (cell, removed) = (state.cell(), state.removed().expect("it has ended"));
        let at = |instant: Instant| Now { instant, wall: FOUNDED + instant.as_duration() };
        let (mut now, mut disk) = (at(Instant::START), Some(boot.clone()));
        let (found, keyed) = (BTreeMap::from([(cell, boot)]), BTreeMap::new());
        let mut cells = Cells::open(CellConfig::default(), Seed([1; 32]), hosts[0].identity(), found, &keyed, now);
        let mut rested: Option<Timestamp> = None;
        let mut answers = VecDeque::new();
        while disk.is_some() {
            while let Some(output) = cells.poll_output() {
                match output {
                    Output::Of { output: CellOutput::Persist { write, batch }, .. } => {
                        CellBoot::write(&mut disk, batch.ops);
                        answers.push_back(Input::Persisted { cell, write });
                    }
                    Output::Load(_) => {
                        answers.push_back(Input::Loaded { cell, result: Ok(disk.clone().map(Box::new)) });
                    }
                    Output::Closed(_) => disk = None,
                    _ => {}
                }
            }
            if let Some(answer) = answers.pop_front() {
                cells.handle_input(now, answer);
                continue;
            }
            if cells.resting() == 1 {
                rested.get_or_insert(now.wall);
            }
            let Some(due) = cells.poll_timeout() else { break };
            now = at(due.at.max(now.instant));
            cells.handle_timeout(now);
        }
        assert!(rested.is_some_and(|rested| rested.since(removed) < Duration::from_mins(5)), "it leaves memory soon");
        let kept = now.wall.since(removed);
        assert!(disk.is_none() && (REMOVAL_GRACE..REMOVAL_GRACE + Duration::from_mins(1)).contains(&kept), "{kept:?}");
        assert!(cells.is_empty() && cells.poll_timeout().is_none());
    }
}
