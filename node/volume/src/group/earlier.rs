//! The histories of copies that an image has replaced. A leader can force an image on a follower, so each stays
//! readable until its window has passed.
use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::{record, running::Running};
use crate::{
    history::{self, Recorder},
    host::{Scratch, random_id, remove_directory, sync_directory, unix_ms},
    replica::control::Control,
};

const PREFIX: &str = "earlier-";
const END: &str = "end";
/// Further ones are not kept, so that repeated images displace nothing.
const KEPT_MAX: usize = 4;

pub(super) struct Earlier {
    pub history: Recorder,
    /// The last time that it covers.
    pub until_ms: u64,
    /// The replica's uptime when it ended.
    ended_ms: u64,
    directory: PathBuf,
}

impl Earlier {
    /// Oldest first.
    pub(super) fn open_all(group: &Path) -> io::Result<Vec<Self>> {
        let mut all = Vec::new();
        for entry in fs::read_dir(group)?.flatten().filter(|it| it.file_name().to_string_lossy().starts_with(PREFIX)) {
            let directory = entry.path();
            match record::load::<(Control, u64, u64)>(&directory, END) {
                Some((control, until_ms, ended_ms)) => {
                    all.push(Self {
                        history: Recorder::open(&directory, &control, ended_ms),
                        until_ms,
                        ended_ms,
                        directory,
                    });
                }
                None => remove_directory(&directory)?,
            }
        }
        all.sort_by_key(|it| it.ended_ms);
        Ok(all)
    }
}

impl Running {
    /// Closes the replica, and moves its history out of its generation. It was last current at `current_ms`.
    pub(super) fn retire(mut self, generation: &Path, current_ms: u64) -> io::Result<()> {
        let (control, history) = (self.replica.control().clone(), &self.replica.disk().history);
        let Some(marked_ms) = history.latest_ms().filter(|_| control.is_guarded() && self.earlier.len() < KEPT_MAX)
        else {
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
        for it in self.earlier.extract_if(.., |it| now_ms.saturating_sub(it.ended_ms) >= window_ms) {
            let (mut history, _directory) = (it.history, Scratch(it.directory));
            history.clear();
        }
    }
}
