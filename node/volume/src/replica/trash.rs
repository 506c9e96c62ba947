//! Deleted volumes, whose trees stay in the store until they are purged. This is part of apply, from version 3 on.
use minicbor::{Decode, Encode};

use super::control::{Control, Volume};
use crate::{Error, Result, VOLUMES_MAX};

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Trashed {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub volume: Volume,
    /// Only shown. Each member measures the age by itself.
    #[n(2)]
    pub deleted_ms: u64,
}

impl Control {
    /// Oldest first.
    pub(crate) fn trashed(&self) -> &[Trashed] {
        self.trash.as_deref().unwrap_or_default()
    }

    pub(super) fn trash_volume(&mut self, name: String, deleted_ms: u64) -> Result<()> {
        if self.trashed().len() >= VOLUMES_MAX {
            return Err(Error::Invalid(format!("the app has {VOLUMES_MAX} deleted volumes\nPurge one first.")));
        }
        let volume = self.delete_volume(&name)?;
        self.trash.get_or_insert_default().push(Trashed { name, volume, deleted_ms });
        Ok(())
    }

    pub(super) fn purge_volume(&mut self, name: &str) -> Result<()> {
        let unlisted = self.delete_volume(name).map(drop);
        if self.discard(|trashed| trashed.name == name) { Ok(()) } else { unlisted }
    }

    /// Returns whether there was any.
    pub(super) fn discard(&mut self, matches: impl Fn(&Trashed) -> bool) -> bool {
        self.trash.as_mut().is_some_and(|trash| trash.extract_if(.., |trashed| matches(trashed)).count() > 0)
    }
}
