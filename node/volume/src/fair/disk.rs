//! Turns at the disk for bulk work. Few run at once, which keeps short the device's queue, where commits wait.
//!
//! Small operations take no turn: a group has one at a time, and the device merges their flushes.
use std::{
    collections::BTreeMap,
    io::{self, Read},
    sync::{Arc, Condvar, Mutex, PoisonError},
    time::Duration,
};

use bocage_task::lock;

use super::{Party, rounds::Rounds};

/// A smaller operation never waits.
const BULK_BYTES_MIN: usize = 64 << 10;
/// While parties compete. With two, one can compute while the other waits for the disk.
const TURNS_MAX: usize = 2;
/// An operation then starts without a turn, since a group's thread also has a lease to renew.
const WAIT_MAX: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct Turns {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    last_ticket: u64,
    /// It also has the tickets that no longer wait, which are skipped.
    queue: Rounds<u64>,
    waiting: BTreeMap<u64, Party>,
    running: BTreeMap<u64, Party>,
}

impl State {
    fn enter(&mut self, party: Party, bytes: usize) -> u64 {
        self.last_ticket += 1;
        self.waiting.insert(self.last_ticket, party);
        self.queue.push(party, bytes, self.last_ticket);
        self.admit();
        self.last_ticket
    }

    fn leave(&mut self, ticket: u64) {
        self.waiting.remove(&ticket);
        self.running.remove(&ticket);
        self.admit();
    }

    fn admit(&mut self) {
        while (self.running.len() < TURNS_MAX || !self.is_contended())
            && let Some(ticket) = self.queue.pop()
        {
            self.running.extend(self.waiting.remove_entry(&ticket));
        }
    }

    fn is_contended(&self) -> bool {
        let mut parties = self.running.values().chain(self.waiting.values());
        parties.next().is_some_and(|first| parties.any(|other| other != first))
    }
}

/// A party's access to the disk.
#[derive(Clone)]
pub(crate) struct Share {
    pub turns: Arc<Turns>,
    pub party: Party,
}

/// Ends when dropped.
pub(crate) struct Turn {
    turns: Arc<Turns>,
    ticket: u64,
}

impl Share {
    /// Blocks until an operation of this size may start.
    pub(crate) fn turn(&self, bytes: usize) -> Option<Turn> {
        if bytes < BULK_BYTES_MIN {
            return None;
        }
        let mut state = lock(&self.turns.state);
        let ticket = state.enter(self.party, bytes);
        let waited =
            self.turns.changed.wait_timeout_while(state, WAIT_MAX, |state| state.waiting.contains_key(&ticket));
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.waiting.remove(&ticket);
        Some(Turn { turns: self.turns.clone(), ticket })
    }

    /// For work that writes what it reads from `input`. It has a turn between reads, and none while it waits for one.
    pub(crate) fn pace<R>(self, input: R) -> Paced<R> {
        Paced { share: self, input, turn: None, uncharged: 0 }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        lock(&self.turns.state).leave(self.ticket);
        self.turns.changed.notify_all();
    }
}

pub(crate) struct Paced<R> {
    share: Share,
    input: R,
    turn: Option<Turn>,
    uncharged: usize,
}

impl<R: Read> Read for Paced<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.turn = None;
        let length = self.input.read(buffer)?;
        self.uncharged += length;
        self.turn = self.share.turn(self.uncharged);
        if self.turn.is_some() {
            self.uncharged = 0;
        }
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: usize = 512 << 10;
    const GREEDY: Party = Party::Tenant([1; 32]);

    #[test]
    fn a_party_has_no_limit_until_another_competes_and_then_they_alternate() {
        let mut state = State::default();
        let first: Vec<_> = (0..5).map(|_| state.enter(GREEDY, BYTES)).collect();
        assert_eq!(state.running.len(), 5);
        state.enter(Party::Copies, BYTES);
        for party in [[GREEDY; 8], [Party::Copies; 8]].concat() {
            state.enter(party, BYTES);
        }
        assert_eq!(state.running.len(), 5);
        for ticket in first {
            state.leave(ticket);
        }
        for _ in 0..6 {
            let running = state.running.clone();
            assert_eq!(running.len(), TURNS_MAX);
            assert_eq!(running.values().filter(|party| **party == GREEDY).count(), 1);
            for ticket in running.into_keys() {
                state.leave(ticket);
            }
        }
    }

    #[test]
    fn turns_that_never_end_stop_nobody() {
        let turns = Arc::<Turns>::default();
        let [hung, other] = [GREEDY, Party::Copies].map(|party| Share { turns: turns.clone(), party });
        let held = [hung.turn(BYTES), hung.turn(BYTES)];
        assert!(other.turn(BULK_BYTES_MIN - 1).is_none());
        drop(other.turn(BYTES));
        drop(held);
        let state = lock(&turns.state);
        assert!(state.running.is_empty() && state.waiting.is_empty() && !state.queue.has(Party::Copies));
    }
}
