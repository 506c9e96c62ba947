//! How long this replica keeps history and trash.
//!
//! Ages are measured in the replica's *uptime*, which is summed across restarts. No wall clock, here or on a peer, can
//! therefore expire anything early.
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use minicbor::{Decode, Encode};

use super::record;
use crate::host::millis;

const TRASH_KEPT: Duration = Duration::from_hours(7 * 24);
/// A restart loses this much uptime at most.
const SAVE_EVERY: Duration = Duration::from_mins(5);

#[derive(Clone, Default, Encode, Decode)]
struct State {
    #[n(0)]
    uptime_ms: u64,
    #[n(1)]
    window_ms: Option<u64>,
    /// Longer windows that were in force, and the uptime until which each is honoured.
    #[n(2)]
    promised: BTreeMap<u64, u64>,
    /// The uptime at which each tree was first seen in the trash.
    #[n(3)]
    trashed: BTreeMap<u64, u64>,
}

pub(super) struct Ageing {
    directory: PathBuf,
    state: State,
    /// The boot time of the last tick.
    ticked_ms: u64,
    save_at: Duration,
}

impl Ageing {
    /// Without an intact file, all ages start again.
    pub(super) fn load(directory: &Path, now: Duration) -> Self {
        let state = record::load(directory, "ages").unwrap_or_default();
        Self { directory: directory.into(), state, ticked_ms: millis(now), save_at: now + SAVE_EVERY }
    }

    pub(super) fn tick(&mut self, now: Duration, trashed: impl Iterator<Item = u64>) {
        let state = &mut self.state;
        state.uptime_ms += millis(now).saturating_sub(std::mem::replace(&mut self.ticked_ms, millis(now)));
        state.promised.retain(|_, until| state.uptime_ms < *until);
        state.trashed = trashed.map(|tree| (tree, *state.trashed.get(&tree).unwrap_or(&state.uptime_ms))).collect();
        if now >= self.save_at && (!state.trashed.is_empty() || self.window_ms() > Some(0)) {
            self.save_at = now + SAVE_EVERY;
            // A failure only makes things last longer.
            let _ = self.save(self.state.clone());
        }
    }

    pub(super) fn uptime_ms(&self) -> u64 {
        self.state.uptime_ms
    }

    /// `None` until the daemon has set one.
    pub(super) fn window_ms(&self) -> Option<u64> {
        self.state.window_ms.max(self.state.promised.keys().next_back().copied())
    }

    pub(super) fn set_window(&mut self, window: Duration) -> io::Result<()> {
        let (mut state, new) = (self.state.clone(), millis(window));
        match state.window_ms.replace(new) {
            Some(old) if old == new => return Ok(()),
            Some(old) if old > new => drop(state.promised.insert(old, state.uptime_ms.saturating_add(old))),
            _ => {}
        }
        self.save(state)
    }

    pub(super) fn expired_trees(&self) -> Vec<u64> {
        let State { trashed, uptime_ms, .. } = &self.state;
        trashed.iter().filter(|(_, seen)| uptime_ms - *seen >= millis(TRASH_KEPT)).map(|(tree, _)| *tree).collect()
    }

    fn save(&mut self, state: State) -> io::Result<()> {
        record::save(&self.directory, "ages", &state)?;
        self.state = state;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn trash_and_a_shortened_window_last_their_time_across_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let mut ageing = Ageing::load(directory.path(), HOUR);
        ageing.tick(HOUR, [7].into_iter());
        for hours in [24, 2, 1] {
            ageing.set_window(hours * HOUR).unwrap();
        }
        for (hours, window, expired) in [(23, 24, vec![]), (2, 1, vec![]), (142, 1, vec![]), (2, 1, vec![7])] {
            ageing = Ageing::load(directory.path(), 900 * HOUR);
            ageing.tick((900 + hours) * HOUR, [7, 8].into_iter());
            assert_eq!((ageing.window_ms(), ageing.expired_trees()), (Some(millis(window * HOUR)), expired));
        }
    }
}
