//! What `doctor` tells the operator about the node's apps, its offer and the runner's disk.

use std::{sync::Arc, time::Duration};

use bocage_api::wording::plain;
use bocage_protocol::{app::internal::Progress, cell::Description, command::NodeStatus, resources::Resources};

use super::Hoster;
use crate::time;

/// Apps in trouble that are named one by one. The rest are counted.
const NAMED_APPS_MAX: usize = 10;
/// A disk is nearly full with less than one part in this many free.
const LOW_DISK_PARTS: u64 = 10;
/// With less free space, volumes are about to refuse writes.
const FULL_DISK_BYTES: u64 = 128 << 20;
/// A drain that has lasted this long was probably forgotten.
const DRAIN_FORGOTTEN_AFTER: Duration = Duration::from_hours(1);

/// Whether it is a problem rather than a warning, what it is, and the advice.
pub(crate) type Finding = (bool, String, &'static str);

impl Hoster {
    /// Only the operator learns the names of other tenants' apps.
    pub(crate) async fn findings(&self, is_operator: bool) -> Vec<Finding> {
        let (status, apps, disk) = tokio::join!(self.status(), self.descriptions(), self.runner_disk());
        let mut found = self.troubled(&apps.unwrap_or_default(), if is_operator { NAMED_APPS_MAX } else { 0 });
        if let Ok(status) = status {
            found.extend(status.offer.iter().flat_map(|(terms, used)| oversold(&terms.total, used)));
            found.extend(forgotten_drain(&status));
            found.extend(self.exclusion_finding(!status.peers.is_empty()).await);
        }
        found.extend(disk.and_then(|(size, free)| low_disk(size, free)));
        found.extend(self.electorate_finding().await);
        if let Progress::Paused(left) = self.pausing.progress() {
            let what = format!("the node is paused for another {} s, and takes no new work", left.as_secs());
            found.push((false, what, "reboot now, or resume: bocage node pause --undo"));
        }
        found
    }

    fn troubled(&self, apps: &[Arc<Description>], named_max: usize) -> Vec<Finding> {
        let finding = |app: &Arc<Description>| {
            let view = self.view(app);
            let health = view.health();
            let what =
                format!("the app {} ({}) is {}. {}", plain(&app.app), app.cell.short(), health.state, health.summary);
            match health.state.as_str() {
                "down" if view.has_failed_by_itself() => Some((false, what, "only its tenant can mend this")),
                "down" => Some((true, what, "bring back the nodes that it names, or offer more: bocage offer set")),
                "degraded" => Some((false, what, "if that names this node, see the other findings")),
                _ => None,
            }
        };
        let mut found: Vec<_> = apps.iter().filter_map(finding).collect();
        found.sort_by_key(|(is_problem, ..)| !is_problem);
        let unnamed = found.split_off(named_max.min(found.len()));
        if !unnamed.is_empty() {
            let down = unnamed.iter().filter(|(is_problem, ..)| *is_problem).count();
            let what = format!("of {} further apps in trouble here, {down} are down for lack of nodes", unnamed.len());
            found.push((down > 0, what, "the operator can list them: bocage node apps"));
        }
        found
    }
}

/// CPU is left out, because a failover may overbook it.
fn oversold(offered: &Resources, reserved: &Resources) -> Vec<Finding> {
    let resources =
        [("memory", offered.memory_bytes, reserved.memory_bytes), ("disk", offered.disk_bytes, reserved.disk_bytes)];
    let finding = |(name, offered, reserved): (&str, u64, u64)| {
        let (offered, reserved) = (offered >> 20, reserved >> 20);
        let what = format!("apps reserve {reserved} MiB of {name}, but the offer is {offered} MiB");
        (false, what, "nothing can fail over to this node: raise it (bocage offer set), or evict apps")
    };
    resources.into_iter().filter(|(_, offered, reserved)| reserved > offered).map(finding).collect()
}

fn forgotten_drain(status: &NodeStatus) -> Option<Finding> {
    let lasted = time::now().since(status.draining?);
    let what = format!("the node has been draining for {} h, and earns nothing new", lasted.as_secs() / 3_600);
    (lasted > DRAIN_FORGOTTEN_AFTER).then_some((false, what, "to accept work again: bocage node drain --undo"))
}

fn low_disk(size_bytes: u64, free_bytes: u64) -> Option<Finding> {
    let what = format!("{} of {} MiB are free on the runner's disk", free_bytes >> 20, size_bytes >> 20);
    let advice = "volumes refuse writes when it is full: enlarge it, or evict apps (bocage node evict)";
    (free_bytes < FULL_DISK_BYTES.max(size_bytes / LOW_DISK_PARTS)).then_some((
        free_bytes < FULL_DISK_BYTES,
        what,
        advice,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_disk_is_a_warning_and_a_full_one_a_problem() {
        let is_problem = |free_mib: u64| low_disk(10_000 << 20, free_mib << 20).map(|finding| finding.0);
        assert_eq!([2_000, 900, 100].map(is_problem), [None, Some(false), Some(true)]);
    }

    #[test]
    fn an_offer_below_what_is_reserved_is_named_unless_it_is_the_cpu() {
        let offered = Resources { cpu_millis: 1, memory_bytes: 64 << 20, disk_bytes: 1 << 30 };
        let found = oversold(&offered, &Resources { cpu_millis: 900, memory_bytes: 256 << 20, ..offered });
        let named: Vec<_> = found.iter().map(|finding| finding.1.as_str()).collect();
        assert_eq!(named, ["apps reserve 256 MiB of memory, but the offer is 64 MiB"]);
    }
}
