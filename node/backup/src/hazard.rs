//! Settings of a bucket that work against a repository in it.
use std::{collections::BTreeSet, fmt};

use serde_json::json;

use crate::{
    Reader, Target,
    store::{Availability, Settings, is_word},
};

/// A restore needs the objects in these.
const DIRECTORIES: [&str; 4] = ["keys/", "backups/", "journal/", "packs/"];
/// How long the suggested rule keeps deleted objects, which is the time to notice that a hostile node deleted them.
const NONCURRENT_DAYS: u32 = 30;

/// Its text says what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hazard {
    /// Deleted objects stay as noncurrent versions.
    KeepsVersions {
        target: Target,
        are_rules_known: bool,
    },
    Archives {
        target: Target,
        class: String,
    },
    Expires {
        target: Target,
    },
}

/// Reads the bucket's settings. What the service or the key does not reveal is not reported.
///
/// If the key may not read the versioning state, it shows only once `reader` or a writer of it has deleted an object.
pub async fn hazards(reader: &Reader) -> Vec<Hazard> {
    let store = reader.store();
    find(store.target(), &store.settings().await)
}

fn find(target: &Target, settings: &Settings) -> Vec<Hazard> {
    let root = target.root();
    let directories = DIRECTORIES.map(|directory| format!("{root}{directory}"));
    let (mut frees_deleted, mut expires, mut classes) = (false, false, BTreeSet::new());
    for rule in settings.lifecycle.iter().flatten() {
        let Some(scope) = rule.scope() else { continue };
        frees_deleted |= rule.expires_deleted_objects() && root.starts_with(scope);
        if directories.iter().any(|directory| directory.starts_with(scope) || scope.starts_with(directory)) {
            expires |= rule.expires_current_objects();
            let may_archive = |class: &&str| is_word(class) && Availability::of(Some(class)) != Availability::Online;
            classes.extend(rule.classes().filter(may_archive));
        }
    }

    let mut hazards = Vec::new();
    if expires {
        hazards.push(Hazard::Expires { target: target.clone() });
    }
    for class in classes {
        hazards.push(Hazard::Archives { target: target.clone(), class: class.into() });
    }
    if settings.keeps_versions == Some(true) && !frees_deleted {
        hazards.push(Hazard::KeepsVersions { target: target.clone(), are_rules_known: settings.lifecycle.is_some() });
    }
    hazards
}

impl fmt::Display for Hazard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeepsVersions { target, are_rules_known } => {
                let rule = json!({
                    "ID": format!("bocage {}", target.prefix).trim_end().chars().take(60).collect::<String>(),
                    "Status": "Enabled",
                    "Filter": { "Prefix": target.root() },
                    "NoncurrentVersionExpiration": { "NoncurrentDays": NONCURRENT_DAYS },
                    "Expiration": { "ExpiredObjectDeleteMarker": true },
                });
                let unless = if *are_rules_known { "" } else { " unless a lifecycle rule deletes them" };
                write!(
                    f,
                    "bucket {} keeps deleted objects as old versions, so pruning frees no space{unless}.\n\
                     This lifecycle rule deletes them after {NONCURRENT_DAYS} days. Add it to the bucket: {rule}",
                    target.bucket
                )
            }
            Self::Archives { target, class } => write!(
                f,
                "a lifecycle rule moves objects at {target} to storage class {class}. If the service archives them \
                 there, even the newest backup may be unreadable, because it shares older objects.\n\
                 Exclude this prefix from the rule."
            ),
            Self::Expires { target } => write!(
                f,
                "a lifecycle rule deletes objects at {target} by age, which destroys newer backups too, because they \
                 share older objects.\nExclude this prefix from the rule, and limit the backups with --keep."
            ),
        }
    }
}
