//! Copies that no group uses any more, but that may hold writes which exist nowhere else.
//!
//! Each is `groups/aside/GROUP/TIME-RANDOM`, and has the layout of a group's directory.
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use crate::host::{erase_directory, random_id, remove_directory, sync_directory, unix_seconds};

const ASIDE: &str = "aside";
const KEPT_FOR: Duration = Duration::from_hours(7 * 24);

fn shelf(group: &Path) -> PathBuf {
    group.with_file_name(ASIDE).join(group.file_name().unwrap_or_default())
}

fn create(group: &Path) -> io::Result<PathBuf> {
    let place = shelf(group).join(format!("{}-{:x}", unix_seconds(), random_id()));
    fs::create_dir_all(&place)?;
    tracing::warn!(path = %place.display(), "setting a copy of volumes aside for 7 days");
    Ok(place)
}

pub(crate) fn move_group(group: &Path) -> io::Result<()> {
    let place = create(group)?;
    fs::rename(group, &place)?;
    place.ancestors().take(4).try_for_each(sync_directory)
}

/// Makes hard links, so that the group stays whole until it has switched to another generation.
pub(crate) fn link_generation(group: &Path, generation: &Path) -> io::Result<()> {
    let place = create(group)?;
    let copy = place.join(generation.file_name().unwrap_or_default());
    fs::create_dir(&copy)?;
    for file in fs::read_dir(generation)? {
        let file = file?;
        if file.file_type()?.is_file() {
            fs::hard_link(file.path(), copy.join(file.file_name()))?;
        }
    }
    fs::hard_link(group.join("identity"), place.join("identity"))?;
    copy.ancestors().take(5).try_for_each(sync_directory)
}

pub(crate) fn delete(group: &Path) -> io::Result<()> {
    erase_directory(&shelf(group))
}

/// `now` is in seconds since the Unix epoch.
pub(crate) fn expire(groups: &Path, now: u64) -> io::Result<()> {
    for shelf in fs::read_dir(groups.join(ASIDE)).into_iter().flatten() {
        let shelf = shelf?.path();
        for copy in fs::read_dir(&shelf)? {
            let copy = copy?;
            let time = copy.file_name().to_str().and_then(|name| name.split_once('-')?.0.parse().ok());
            if time.is_some_and(|time| now.saturating_sub(time) > KEPT_FOR.as_secs()) {
                remove_directory(&copy.path())?;
            }
        }
        // Fails unless it is empty.
        let _ = fs::remove_dir(shelf);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_stays_for_seven_days() {
        let groups = tempfile::tempdir().unwrap();
        let group = groups.path().join("group");
        fs::create_dir(&group).unwrap();
        move_group(&group).unwrap();
        for (hours, stays) in [(167, true), (169, false)] {
            expire(groups.path(), unix_seconds() + hours * 3600).unwrap();
            assert_eq!(shelf(&group).exists(), stays);
        }
    }
}
