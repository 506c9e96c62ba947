//! Credit-based flow control for disk space.
//!
//! Each message announces the sender's [`Room`]. The writer subtracts what it has written since, and holds a batch back
//! until its own replica and a quorum have room for it. However late an announcement is, it cannot be overdrawn.
use std::collections::VecDeque;

use super::{Replica, SILENCE_MAX, disk::Disk, message::Room};

/// A member that is more commits behind is charged for all that the ledger has ever recorded.
const LEDGER_COMMITS_MAX: usize = 1024;

/// The disk space that this replica's committed batches take.
#[derive(Default)]
pub(super) struct Ledger {
    /// A log index, and the total of the batches up to it. Both ascend.
    totals: VecDeque<(u64, u64)>,
}

impl Ledger {
    pub(super) fn record(&mut self, index: u64, footprint: u64) {
        self.totals.push_back((index, self.total_at(u64::MAX) + footprint));
        if self.totals.len() > LEDGER_COMMITS_MAX {
            self.totals.pop_front();
        }
    }

    fn total_at(&self, index: u64) -> u64 {
        let count = self.totals.partition_point(|(recorded, _)| *recorded <= index);
        count.checked_sub(1).map_or(0, |last| self.totals[last].1)
    }

    fn since(&self, index: u64) -> u64 {
        self.total_at(u64::MAX) - self.total_at(index)
    }
}

impl<D: Disk> Replica<D> {
    /// The largest [footprint](crate::batch::Batch::footprint) that the writer's next batch may have.
    pub(crate) fn write_credit(&self) -> u64 {
        let uncommitted: u64 = self.outboxes.values().map(super::Outbox::footprint).sum();
        let credit = |room: Option<Room>| {
            // An older build announces no room.
            let Some(room) = room else { return u64::MAX };
            match uncommitted + self.ledger.since(room.applied) {
                // Otherwise a large batch could wait for ever. A replica without room for one announces a shortage.
                0 => u64::MAX,
                owed => room.bytes.saturating_sub(owed),
            }
        };
        let room_of = |id| {
            if id == self.me.id {
                return self.room;
            }
            self.peers.get(&self.control.node_of(id)?)?.room
        };
        let quorum = self.control.voters().count() / 2 + 1;
        let mut voters: Vec<u64> = self.control.voters().filter(|id| self.was_heard(*id, SILENCE_MAX)).collect();
        if voters.len() < quorum {
            voters = self.control.voters().collect();
        }
        let mut credits: Vec<u64> = voters.into_iter().map(|id| credit(room_of(id))).collect();
        credits.sort_unstable_by(|a, b| b.cmp(a));
        credit(self.room).min(credits.get(quorum - 1).copied().unwrap_or(u64::MAX))
    }

    /// Tells the followers what has committed, so that they apply it and announce their room again.
    pub(crate) fn ask_for_room(&mut self) {
        self.node.ping();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{
        Epoch,
        batch::{BLOCK_BYTES, Batch, Key, table},
        codec::Data,
        replica::{
            TICK,
            memory::{Memory, NODES, founder},
        },
    };

    const STREAM: u64 = 7;

    struct Group {
        replicas: [Replica<Memory>; 3],
        now: Duration,
        written: u64,
    }

    impl Group {
        /// Replica 0 is the writer.
        fn attached() -> Self {
            let mut group = Self { replicas: [0, 1, 2].map(founder), now: Duration::ZERO, written: 0 };
            group.replicas[0].attach(STREAM, Epoch::default());
            group.pass(Duration::from_secs(2), &[0, 1, 2]);
            assert!(group.replicas[0].writer_leads());
            group
        }

        fn pass(&mut self, time: Duration, live: &[usize]) {
            let end = self.now + time;
            while self.now < end {
                self.now += TICK;
                for index in live {
                    self.replicas[*index].tick(self.now);
                }
                self.exchange(live);
            }
        }

        fn exchange(&mut self, live: &[usize]) {
            for from in live.repeat(4) {
                let mut sent = Vec::new();
                self.replicas[from].advance(self.now, &mut |to, envelope| sent.push((to, envelope))).unwrap();
                for (to, envelope) in sent {
                    let to = NODES.iter().position(|node| *node == to).unwrap();
                    if live.contains(&to) {
                        self.replicas[to].receive(self.now, NODES[from], envelope);
                    }
                }
            }
        }

        fn batch(&self) -> Batch {
            let tree = self.replicas[0].control().volumes["data"].tree;
            let block = (Key::new(tree, 2, table::BLOCK), Data::copy(&[1; BLOCK_BYTES]));
            Batch { blocks: [block].into(), ..Batch::default() }
        }

        /// The replica measures that it has room for so many batches. `None` is an older build.
        fn measure(&mut self, index: usize, batches: Option<u64>) {
            let (applied, footprint) = (self.replicas[index].control().applied, self.batch().footprint());
            self.replicas[index].room = batches.map(|count| Room { applied, bytes: count * footprint });
        }

        /// Returns how many batches the writer may send, up to 20. Each commits if it can, and nobody measures again.
        fn write_flat_out(&mut self, live: &[usize]) -> u64 {
            let (before, batch) = (self.written, self.batch());
            while self.written < before + 20 && batch.footprint() <= self.replicas[0].write_credit() {
                self.written += 1;
                self.replicas[0].write(STREAM, self.written, batch.clone());
                self.exchange(live);
            }
            self.written - before
        }
    }

    #[test]
    fn a_writer_sends_only_what_its_own_disk_and_a_quorum_have_room_for() {
        for (rooms, live, expected) in [
            ([Some(9), Some(3), Some(3)], &[0, 1, 2][..], 3),
            ([Some(9), Some(3), Some(5)], &[0, 1, 2], 5),
            ([Some(2), Some(9), Some(9)], &[0, 1, 2], 2),
            ([Some(9), Some(3), Some(9)], &[0, 1], 3),
            ([Some(9), Some(3), Some(5)], &[0], 5),
            ([Some(9), Some(3), None], &[0, 1, 2], 9),
        ] {
            let mut group = Group::attached();
            rooms.into_iter().enumerate().for_each(|(index, room)| group.measure(index, room));
            group.pass(Duration::from_secs(1), &[0, 1, 2]);
            group.pass(SILENCE_MAX + TICK, live);
            assert_eq!(group.write_flat_out(live), expected, "{rooms:?} with {live:?}");
        }
    }

    #[test]
    fn a_writer_that_is_held_back_continues_when_a_follower_announces_room() {
        let (mut group, all) = (Group::attached(), [0, 1, 2]);
        let announce = |group: &mut Group, batches| {
            group.measure(1, Some(batches));
            group.measure(2, Some(batches));
            group.replicas[0].ask_for_room();
            group.exchange(&all);
        };
        announce(&mut group, 3);
        assert_eq!(group.write_flat_out(&all), 3);
        // The followers have yet to apply the last batch, so their measurement does not include it.
        announce(&mut group, 1);
        assert_eq!(group.write_flat_out(&all), 0);
        announce(&mut group, 4);
        assert_eq!(group.write_flat_out(&all), 4);
    }
}
