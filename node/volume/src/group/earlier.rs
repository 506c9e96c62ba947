//! Histories that have ended: those of copies that an image has replaced, and those fetched from peers. A leader can
//! force an image on a follower, so each stays readable until its window has passed.
use std::{
    fs, io,
    path::{Path, PathBuf},
};

use minicbor::{Decode, Encode};

use super::{record, running::Running};
use crate::{
    Error, Result,
    history::{self, Recorder},
    host::{Scratch, random_id, remove_directory, sync_directory, unix_ms},
    replica::control::Control,
};

const PREFIX: &str = "earlier-";
const END: &str = "end";
const FETCHED: &str = "fetched";
/// Further ones are not kept, so that repeated images displace nothing.
const KEPT_MAX: usize = 4;
/// Histories from peers. Each move of a replica within the window can add one.
const FETCHED_MAX: usize = 16;

pub(super) struct Earlier {
    pub history: Recorder,
    /// The last time that it covers.
    pub until_ms: u64,
    /// When it ended, in the uptime of the replica that recorded it.
    ended_ms: u64,
    /// For one from a peer: this replica's uptime and the recording one's, at the same moment.
    fetched: Option<(u64, u64)>,
    directory: PathBuf,
}

/// What a peer needs to know to let a history expire on time.
#[derive(Clone, Copy, Encode, Decode)]
#[expect(clippy::struct_field_names, reason = "the suffix is the unit")]
pub(super) struct Dates {
    #[n(0)]
    pub until_ms: u64,
    #[n(1)]
    pub ended_ms: u64,
    /// Now, on the same scale as `ended_ms`.
    #[n(2)]
    pub uptime_ms: u64,
}

impl Earlier {
    /// The replica's own come first, oldest first.
    pub(super) fn open_all(group: &Path) -> io::Result<Vec<Self>> {
        let mut all = Vec::new();
        for entry in fs::read_dir(group)?.flatten().filter(|it| it.file_name().to_string_lossy().starts_with(PREFIX)) {
            match Self::open(entry.path()) {
                Some(earlier) => all.push(earlier),
                None => remove_directory(&entry.path())?,
            }
        }
        all.sort_by_key(|it| (it.fetched.is_some(), it.ended_ms));
        Ok(all)
    }

    fn open(directory: PathBuf) -> Option<Self> {
        let (control, until_ms, ended_ms) = record::load::<(Control, u64, u64)>(&directory, END)?;
        let (history, fetched) = (Recorder::open(&directory, &control, ended_ms), record::load(&directory, FETCHED));
        Some(Self { history, until_ms, ended_ms, fetched, directory })
    }

    /// Moves in a history that was received in `built`. Returns the earliest time that it can restore.
    pub(super) fn adopt(running: &mut Running, built: &Path, end: &Control, dates: Dates) -> Result<u64> {
        if running.earlier.iter().filter(|it| it.fetched.is_some()).count() >= FETCHED_MAX {
            return Err(Error::Invalid(format!("it has more than {FETCHED_MAX} parts")));
        }
        let group = &running.group.directory;
        let directory = group.join(format!("{PREFIX}{:x}", random_id()));
        record::save(built, FETCHED, &(running.ageing.uptime_ms(), dates.uptime_ms))?;
        record::save(built, END, &(end, dates.until_ms, dates.ended_ms.min(dates.uptime_ms)))?;
        fs::rename(built, &directory)?;
        sync_directory(group)?;
        let earlier = Self::open(directory.clone());
        let Some((earliest_ms, earlier)) = earlier.and_then(|it| Some((it.history.earliest_ms(it.until_ms)?, it)))
        else {
            remove_directory(&directory)?;
            return Err(Error::Invalid("the other copy has sent an unusable history".into()));
        };
        running.earlier.push(earlier);
        Ok(earliest_ms)
    }

    pub(super) fn dates(&self, own_uptime_ms: u64) -> Dates {
        let (own_then_ms, then_ms) = self.fetched.unwrap_or_default();
        let uptime_ms = then_ms.saturating_add(own_uptime_ms.saturating_sub(own_then_ms));
        Dates { until_ms: self.until_ms, ended_ms: self.ended_ms, uptime_ms }
    }
}

impl Running {
    /// Closes the replica, and moves its history out of its generation. It was last current at `current_ms`.
    pub(super) fn retire(mut self, generation: &Path, current_ms: u64) -> io::Result<()> {
        let (control, history) = (self.replica.control().clone(), &self.replica.disk().history);
        let has_room = self.earlier.iter().filter(|it| it.fetched.is_none()).count() < KEPT_MAX;
        let Some(marked_ms) = history.latest_ms().filter(|_| control.is_guarded() && has_room) else {
            return Ok(());
        };
        let until_ms = marked_ms.max(control.span(0).until_ms).max(current_ms).min(unix_ms());
        let (group, ended_ms) = (self.group.directory.clone(), self.ageing.uptime_ms());
        self.save_now()?;
        drop(self);
        let directory = group.join(format!("{PREFIX}{:x}", random_id()));
        fs::create_dir(&directory)?;
        record::save(&directory, END, &(control, until_ms, ended_ms))?;
        fs::rename(generation.join(history::DIRECTORY), directory.join(history::DIRECTORY))?;
        sync_directory(&directory).and_then(|()| sync_directory(&group))
    }

    pub(super) fn expire_earlier(&mut self, window_ms: u64) {
        let now_ms = self.ageing.uptime_ms();
        let has_expired = |it: &mut Earlier| it.dates(now_ms).uptime_ms.saturating_sub(it.ended_ms) >= window_ms;
        for it in self.earlier.extract_if(.., has_expired) {
            let (mut history, _directory) = (it.history, Scratch(it.directory));
            history.clear();
        }
        for it in self.earlier.iter_mut().filter(|it| it.fetched.is_some()) {
            let uptime_ms = it.dates(now_ms).uptime_ms;
            it.history.age(uptime_ms, window_ms);
        }
    }
}
