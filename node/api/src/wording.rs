//! Events as sentences. Each claims no more than its entry in the log shows.

use bocage_protocol::{
    cell::{
        GrowthLimit,
        history::{self, Change, Location, Note, Reason},
    },
    time::Timestamp,
};

use crate::events::Event;

/// The kind, the level and the message.
pub type Worded = (&'static str, &'static str, String);

pub const INFO: &str = "info";
pub const WARNING: &str = "warning";
pub const ERROR: &str = "error";

/// Rewords the reason that a cell has stored for a later replica or instance. Its place is shown beside it.
#[must_use]
pub fn reason(stored: &str) -> String {
    let Some((cause, _)) = stored.strip_suffix(" said yes").and_then(|rest| rest.split_once(": ")) else {
        return stored.into();
    };
    if cause == "the cell wanted another instance" {
        return "added to scale up, or in place of another instance".into();
    } else if let Some(place) = cause.strip_prefix("a copy for reads in ") {
        return format!("added as a read replica in {place}");
    }
    let (vote, evidence) = cause.split_once(", ").unwrap_or((cause, ""));
    match evidence {
        _ if vote == "a further vote" => "added to reach the number of voters".into(),
        "whom most voters miss" => "replaces a voter that a quorum could not reach".into(),
        "as the policy wants it" => "replaces a voter that did not fit the app's placement".into(),
        "whose node drains" => "replaces a voter whose node was drained".into(),
        "whose node is down" => "replaces a voter whose node was down".into(),
        _ => format!("replaces a voter {evidence}"),
    }
}

pub fn event(event: &history::Event) -> Event {
    let (kind, level, message) = match (&event.change, event.change.incident_kind()) {
        (Change::Noted { by, .. }, Some(kind)) => {
            let known = event.change.incident().and_then(|it| crate::incidents::word(&it, by));
            known.unwrap_or_else(|| (kind, INFO, format!("This node is too old to describe the event {kind:?}.")))
        }
        (change, _) => word(change),
    };
    Event {
        id: event.id,
        time: rfc3339(event.time),
        time_ms: event.time.0,
        kind: kind.into(),
        level: level.into(),
        message: plain(&message),
    }
}

fn word(change: &Change) -> Worded {
    match change {
        Change::Created { voters } => ("created", INFO, format!("Created with {} of its data.", copies(*voters))),
        Change::RecordingBegan => {
            ("recording", INFO, "The app's voters were upgraded. Earlier events were not recorded.".into())
        }
        Change::Deployed { release, rolled_back_to: None } => {
            ("deployed", INFO, format!("Deployed release {release}."))
        }
        Change::Deployed { release, rolled_back_to: Some(to) } => {
            ("rolled_back", INFO, format!("Rolled back to release {to}, as release {release}."))
        }
        Change::Scaled { max: 0, .. } => ("scaled", INFO, "Stopped: the maximum was set to 0 instances.".into()),
        Change::Scaled { min, max } => {
            ("scaled", INFO, format!("Set the number of instances to min {min}, max {max}."))
        }
        Change::Autoscaled { from, to } => {
            let way = if to > from { "up" } else { "down" };
            ("scaled", INFO, format!("Autoscaling {way} from {from} to {}.", instances(*to as usize)))
        }
        Change::GrowthLimited(limit) => {
            ("growth_limited", WARNING, format!("The load needs more instances than {} allows.", limit_name(*limit)))
        }
        Change::SecretsChanged => ("secrets", INFO, "Stored a new version of the secrets.".into()),
        Change::Deleted => ("deleted", INFO, "Deleted.".into()),
        Change::InstanceStarted { at, is_failover: true, .. } => {
            ("failover", INFO, format!("Restarted at {}. No committed data was lost.", place(at)))
        }
        Change::InstanceStarted { at, instance, release, .. } => {
            ("instance_started", INFO, format!("Instance {instance} is serving release {release} at {}.", place(at)))
        }
        Change::InstanceFailed { at, instance, error, serving } => {
            let what = serving.map_or("failed".into(), |it| format!("could not update from release {it}"));
            ("instance_failed", ERROR, format!("Instance {instance} at {} {what}: {}.", place(at), clause(error)))
        }
        Change::InstanceStopped { at, instance, reason } => {
            ("instance_stopped", INFO, format!("Removed instance {instance} at {}{}.", place(at), because(*reason)))
        }
        Change::NodeLost(at) => {
            ("node_lost", WARNING, format!("The node at site {} ({}) stopped responding.", at.site, at.operator))
        }
        Change::NodeReturned(at) => {
            ("node_returned", INFO, format!("The node at site {} ({}) is responding again.", at.site, at.operator))
        }
        Change::ReplicaAdded { at, is_read_replica, replaces, reason } => {
            let purpose = if *is_read_replica { " for reads" } else { "" };
            let replaces = replaces.as_ref().map(|old| format!(", to replace {}{}", place(old), because(*reason)));
            (
                "replica_added",
                INFO,
                format!("Copying the data to {}{purpose}{}.", place(at), replaces.unwrap_or_default()),
            )
        }
        Change::ReplicaPromoted { at, reachable, wanted } => {
            let count = if *reachable < u64::from(*wanted) {
                format!("{reachable} of {wanted} copies so far")
            } else {
                format!("It has {} again", copies(*reachable))
            };
            ("repaired", INFO, format!("The app's copy at {} is ready. {count}.", place(at)))
        }
        Change::ReplicaRemoved(at) => {
            ("replica_removed", INFO, format!("The copy at {} is no longer used.", place(at)))
        }
        Change::MoveRequested { from, reason } => {
            ("move", WARNING, format!("The app is to move away from {}: {}.", place(from), clause(reason)))
        }
        Change::Recovered { epoch, state_of } => {
            let time = rfc3339(*state_of);
            (
                "recovered",
                WARNING,
                format!("Recovered from one copy, in epoch {epoch}. Any changes after {time} are lost."),
            )
        }
        Change::BudgetSet(Some(budget)) => ("budget", INFO, format!("Set the monthly budget to {budget}.")),
        Change::BudgetSet(None) => ("budget", INFO, "Removed the monthly budget.".into()),
        Change::BudgetReached(true) => {
            ("budget", WARNING, "The monthly budget is used up. The app keeps running, but cannot grow.".into())
        }
        Change::BudgetReached(false) => ("budget", INFO, "The budget no longer limits the app.".into()),
        Change::SuspensionAnnounced { from, reason } => (
            "suspension",
            WARNING,
            format!("The billing hoster will suspend the app at {}: {}.", rfc3339(*from), clause(reason)),
        ),
        Change::Suspended => ("suspension", ERROR, "Suspended by the billing hoster. The data is kept.".into()),
        Change::SuspensionLifted => ("suspension", INFO, "The billing hoster lifted the suspension.".into()),
        Change::Noted { by, note } => noted(by, note),
    }
}

fn noted(by: &Location, note: &Note) -> Worded {
    match note {
        Note::Crashed { service: Some(service), error } => {
            ("crashed", ERROR, format!("Service {service} at {} {}.", place(by), clause(error)))
        }
        Note::Crashed { service: None, error } => {
            ("crashed", ERROR, format!("A request crashed at {}: {}.", place(by), clause(error)))
        }
        Note::CertificateIssued { hostname, expires } => (
            "certificate",
            INFO,
            format!("Installed a certificate for {hostname}, valid until {:.10}.", rfc3339(*expires)),
        ),
        Note::CertificateFailed { hostname, error } => {
            ("certificate_failed", WARNING, format!("Cannot get a certificate for {hostname}: {}.", clause(error)))
        }
        Note::JobFailed { job, error } => (
            "job_failed",
            ERROR,
            format!("Scheduled job {job} did not succeed: {}.", clause(error.trim_start_matches("failed: "))),
        ),
    }
}

fn because(reason: Reason) -> &'static str {
    match reason {
        Reason::Policy => "",
        Reason::Down => ", which is not responding",
        Reason::LeaseExpired => ", which did not renew its lease",
        Reason::DiskLost => ", which lost its disk",
        Reason::Revoked => ", whose node was revoked",
        Reason::Drained => ", whose node is being drained",
    }
}

fn limit_name(limit: GrowthLimit) -> &'static str {
    match limit {
        GrowthLimit::Max => "scale.max",
        GrowthLimit::Price => "max_price",
        GrowthLimit::Budget => "the budget",
        GrowthLimit::Capacity => "free capacity",
    }
}

pub fn place(at: &Location) -> String {
    at.named()
}

pub fn copies(count: u64) -> String {
    match count {
        1 => "one copy".into(),
        3 => "three copies".into(),
        5 => "five copies".into(),
        _ => format!("{count} copies"),
    }
}

pub fn instances(count: usize) -> String {
    format!("{count} instance{}", if count == 1 { "" } else { "s" })
}

/// The first line of another party's text, to end a sentence.
pub fn clause(text: &str) -> &str {
    text.lines().next().unwrap_or_default().trim_end_matches(['.', ':', ' '])
}

/// Hosters choose names and reasons, and must not be able to add lines or terminal commands.
pub fn plain(text: &str) -> String {
    text.replace(|it: char| it.is_control() || matches!(it, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'), " ")
}

pub fn rfc3339(time: Timestamp) -> String {
    let time = i64::try_from(time.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    format!("{:.3}", time.unwrap_or(jiff::Timestamp::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hosters_text_stays_on_its_line() {
        let change =
            Change::SuspensionAnnounced { from: Timestamp(u64::MAX), reason: "\x1b[2J\runpaid.\nDeleted.".into() };
        let event = event(&history::Event { id: 1, time: Timestamp(1_500), change });
        assert_eq!(event.time, "1970-01-01T00:00:01.500Z");
        assert!(event.message.ends_with(":  [2J unpaid."), "{}", event.message);
    }
}

#[cfg(test)]
mod reason_tests {
    #[test]
    fn stored_reasons_are_reworded_and_the_planners_stay() {
        for (stored, shown) in [
            ("the cell wanted another instance: alder at paris in FR said yes", "added to scale up"),
            ("a copy for reads in NZ: alder at auckland said yes", "added as a read replica in NZ"),
            ("a further vote, as the policy wants it: a at b in FR said yes", "added to reach the number of voters"),
            ("the vote of replica 2, whose disk was wiped: a at b in FR said yes", "replaces a voter whose disk was"),
            ("FR: home is anywhere; the cheapest", "FR: home is anywhere; the cheapest"),
        ] {
            assert!(super::reason(stored).starts_with(shown), "{stored}");
        }
    }
}
