//! Incidents as sentences.

use bocage_protocol::{
    cell::{
        billing::{Amount, charge},
        contract::Takedown,
        data::FULL_PERCENT,
        history::{Incident, Location},
        rollout::Revision,
        shards::HolderFault,
    },
    id::NodeId,
    identity::Signed,
};

use crate::wording::{ERROR, INFO, WARNING, Worded, clause, place, rfc3339};

/// What a tenant does whose billing hoster is gone.
pub const FIND_A_HOSTER: &str = "Log in with another hoster's invite and run `bocage contract transfer`, or run \
    `bocage export --all`. Otherwise the app's hosts may give notice.";

/// `None` for a kind from a later version.
pub fn word(incident: &Incident, by: &Location) -> Option<Worded> {
    let undo = |snapshot| format!("Snapshot {snapshot} has the previous contents.");
    let which = |volume: &Option<String>| volume.as_ref().map_or("all volumes".into(), |name| format!("volume {name}"));
    let (level, message) = match incident {
        Incident::RolloutFailed { failed, restored, error } => (ERROR, rollout(*failed, *restored, clause(error))),
        Incident::FaultProven(named) => {
            let (who, what) = (place(&named.at), crate::evidence::fault_clause(named.log, named.fault));
            (ERROR, format!("Operator {who} {what}, and is to be replaced. `bocage evidence` has the proof."))
        }
        Incident::SetAside { epoch, .. } => {
            let advice =
                format!("It may hold lost writes, and is kept for seven days: `bocage export APP --line {epoch}`");
            (
                ERROR,
                format!("The app's state at {} conflicted with the others', and was replaced. {advice}.", place(by)),
            )
        }
        Incident::Restarted => (INFO, "A restart was requested.".into()),
        Incident::RateRose { from, to, currency } => {
            let [from, to] =
                [from, to].map(|it| Amount { micros: charge(*it, 3_600_000, *currency), currency: *currency });
            (WARNING, format!("The price of the app's reserved resources rose from {from} to {to} an hour."))
        }
        Incident::Resized { volume, to_bytes: 0, .. } => (WARNING, format!("Removed volume {volume}.")),
        Incident::Resized { volume, from_bytes, to_bytes } => {
            (INFO, format!("Resized volume {volume} from {} to {}.", size(*from_bytes), size(*to_bytes)))
        }
        Incident::Restored { snapshot, volume, previous } => {
            (WARNING, format!("Restored {} from snapshot {snapshot}. {}", which(volume), undo(previous)))
        }
        Incident::RestoredTo { time, volume, previous } => {
            (WARNING, format!("Restored {} to {}. {}", which(volume), rfc3339(*time), undo(previous)))
        }
        Incident::BackupFailed { error } => (ERROR, format!("A backup at {} failed: {}.", place(by), clause(error))),
        Incident::BackedUp { id } => (INFO, format!("Made backup {id}.")),
        Incident::ArchiveGap { since } => (
            WARNING,
            format!("The archive has a gap: no time from {} to the next backup can be restored.", rfc3339(*since)),
        ),
        Incident::ArchiveBehind { since } => {
            (WARNING, format!("The archive is behind: writes since {} are not backed up yet.", rfc3339(*since)))
        }
        Incident::OperationFailed { kind, error } => (ERROR, format!("The {kind} failed: {}.", clause(error))),
        Incident::PruneFailed { error } => (ERROR, format!("Expired backups cannot be deleted: {}.", clause(error))),
        Incident::HosterGone { operator, is_excluded } => {
            let what = if *is_excluded { "was excluded from" } else { "is leaving" };
            (ERROR, format!("Billing hoster {operator} {what} the mesh. {FIND_A_HOSTER}"))
        }
        Incident::Paused { at, until } => {
            (INFO, format!("{} is paused for maintenance, until {} at the latest.", place(at), rfc3339(*until)))
        }
        Incident::HistoryLost { before, reason } => {
            let (at, before, reason) = (place(by), rfc3339(*before), clause(reason));
            let advice = "Other copies and backups may still have them: see `bocage volumes list`";
            (WARNING, format!("The copy at {at} cannot restore times before {before}: {reason}. {advice}."))
        }
        Incident::BackupsSet { target: Some(target) } => (INFO, format!("Backups go to {target}.")),
        Incident::BackupsSet { target: None } => (WARNING, "Backups were switched off.".into()),
        Incident::VolumeImported { volume, previous } => {
            (WARNING, format!("Imported an archive into volume {volume}. {}", undo(previous)))
        }
        Incident::VolumeEmptied { volume, previous } => {
            (WARNING, format!("Emptied volume {volume}. {}", undo(previous)))
        }
        Incident::SnapshotDeleted { snapshot } => (INFO, format!("Deleted snapshot {snapshot}.")),
        Incident::VolumeDeleted { volume, purged } => {
            (WARNING, format!("{} volume {volume}.", if *purged { "Purged" } else { "Deleted" }))
        }
        Incident::VolumeLoaded { volume, from_trash, previous } => {
            let source = if *from_trash { "a deleted volume" } else { "a backup or another app" };
            (WARNING, format!("Filled {} from {source}. {}", which(volume), undo(previous)))
        }
        Incident::VolumesDiverged => {
            (ERROR, "The replicas of the volumes differ. Check the data: each replica keeps its own snapshots.".into())
        }
        Incident::VolumeFilling { volume, percent: FULL_PERCENT.. } => (ERROR, format!("Volume {volume} is full.")),
        Incident::VolumeFilling { volume, percent } => (WARNING, format!("Volume {volume} is {percent}% full.")),
        Incident::BucketFilling { is_index: false, percent } => (
            WARNING,
            format!("The bucket has used {percent}% of its size limit. Raise it with `bocage bucket update --size`."),
        ),
        Incident::BucketFilling { is_index: true, percent } => {
            let advice = "Locked objects and open uploads stay there, and so does the rest while it cannot be written \
                to disk. See `bocage bucket status`";
            (WARNING, format!("The bucket's index has used {percent}% of its room in memory. {advice}."))
        }
        Incident::HolderAdded { at, replaces: None } => (INFO, format!("{} holds shards of the bucket.", place(at))),
        Incident::HolderAdded { at, replaces: Some((old, fault)) } => {
            let level = if *fault >= HolderFault::Unreachable { WARNING } else { INFO };
            (level, format!("{} takes over the shards of {}, which {}.", place(at), place(old), holder_fault(*fault)))
        }
        Incident::HolderRemoved { at, fault } => {
            let why = fault.map(|it| format!(": it {}", holder_fault(it))).unwrap_or_default();
            (INFO, format!("{} no longer holds shards of the bucket{why}.", place(at)))
        }
        Incident::CachePurged => (INFO, "The cache was purged.".into()),
        Incident::CacheAdded { at } => (INFO, format!("{} caches pages, and has the app's TLS keys.", place(at))),
        Incident::CacheRemoved { at, why } => (INFO, format!("{} no longer caches pages: {}.", place(at), clause(why))),
        Incident::RetentionSet { period, purged } => {
            let kept = match period.as_secs() {
                0 => "no snapshots".into(),
                seconds if seconds.is_multiple_of(86_400) => format!("snapshots for {}d", seconds / 86_400),
                seconds if seconds.is_multiple_of(3_600) => format!("snapshots for {}h", seconds / 3_600),
                seconds => format!("snapshots for {seconds}s"),
            };
            (WARNING, format!("{}The bucket keeps {kept}.", if *purged { "Deleted all snapshots. " } else { "" }))
        }
        Incident::VolumesRecovered { complete_until } => {
            let which = complete_until.map_or("Recent writes".into(), |it| format!("Writes after {}", rfc3339(it)));
            (WARNING, format!("Recovered the volumes from one copy. {which} may be lost."))
        }
        Incident::AppImported => (INFO, "Importing the app from an export file, a backup or another app.".into()),
        Incident::OutOfMemory { service, limit_bytes } => {
            let what = service.as_ref().map_or("A request".into(), |name| format!("Service {name}"));
            (ERROR, format!("{what} at {} ran out of memory at its limit of {}.", place(by), size(*limit_bytes)))
        }
        Incident::Health { state, summary } => {
            let level = match &state[..] {
                "down" => ERROR,
                "degraded" | "starting" => WARNING,
                _ => INFO,
            };
            (level, format!("The app is {state}. {summary}"))
        }
        Incident::Held { operator, statement } => {
            (ERROR, format!("Billing hoster {operator} holds the app across the mesh: {}", signed(statement)?))
        }
        Incident::HoldLifted => (INFO, "The billing hoster lifted its hold.".into()),
        Incident::Refused { operator, statement } => {
            (WARNING, format!("Operator {operator} refuses to serve the app on its node: {}", signed(statement)?))
        }
        Incident::RefusalLifted { operator } => (INFO, format!("Operator {operator} no longer refuses the app.")),
        Incident::TerminationScheduled { at } => {
            (ERROR, format!("The contract was terminated. Export the app before it is deleted at {}.", rfc3339(*at)))
        }
        Incident::Terminated => (ERROR, "The contract has ended, so the app is deleted.".into()),
        Incident::Transferred { operator } => (INFO, format!("The billing hoster is now {operator}.")),
        Incident::OperatorAnnounced { operator, name, from } => {
            let from = rfc3339(*from);
            (INFO, format!("Operator {name} ({operator}) has joined the mesh, and may hold the app from {from}."))
        }
        _ => return None,
    };
    Some((incident.kind(), level, message))
}

pub const fn holder_fault(fault: HolderFault) -> &'static str {
    match fault {
        HolderFault::Leaving => "is leaving",
        HolderFault::Misplaced => "does not meet the bucket's placement",
        HolderFault::Full => "has no room",
        HolderFault::Unreachable => "is not responding",
        HolderFault::Missing => "has lost shards",
        HolderFault::Altered => "has returned altered shards",
        _ => "is faulty",
    }
}

fn signed(statement: &Signed<Takedown>) -> Option<String> {
    let (reason, node) = (statement.verify().ok()?.into_inner().reason?, NodeId(statement.key().0));
    Some(format!("{}. The data is kept. Signed by node {}.", clause(&reason), node.short()))
}

fn rollout(failed: Revision, restored: Option<Revision>, error: &str) -> String {
    let release = failed.release;
    match restored {
        None => format!("Release {release} did not start: {error}."),
        Some(to) if to.release == release => {
            format!("Release {release} did not restart: {error}. It keeps its previous secrets.")
        }
        Some(to) => {
            format!("Release {release} did not start: {error}. Returning to release {} and its secrets.", to.release)
        }
    }
}

fn size(bytes: u64) -> String {
    if bytes.is_multiple_of(1 << 30) {
        format!("{} GiB", bytes >> 30)
    } else {
        format!("{} MiB", bytes.div_ceil(1 << 20))
    }
}
