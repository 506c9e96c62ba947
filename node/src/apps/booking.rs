//! What this node keeps free for failovers, counted over all its apps together.

use std::{collections::BTreeSet, sync::Arc};

use bocage_protocol::{
    cell::Description,
    id::NodeId,
    internal::{Ledger, Obstacle, Successor, Waits, Wanted, pause::Pauses},
    resources::Resources,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A node's reserve for failovers.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Booking {
    /// The memory that new work must leave free.
    pub memory_bytes_reserved: u64,
    /// The disk space that new work must leave free.
    pub disk_bytes_reserved: u64,
    /// Apps that this node has promised to take over.
    pub apps_promised: usize,
    /// Apps without a successor that it would take over if it had room.
    pub apps_refused: usize,
    /// What it lacks for those: `memory`, `disk` or both.
    pub short_of: Vec<String>,
    /// Apps that run here and have no successor.
    pub apps_unreserved: usize,
}

impl Booking {
    pub(crate) fn of(me: NodeId, apps: &[Arc<Description>]) -> Self {
        let ledger = Ledger::of(me, apps);
        let reserve = ledger.reserve().total();
        let unreserved = apps.iter().filter(|app| {
            Successor::is_needed_by(app) && Successor::of(app).is_none() && Pauses::of(app).under_way().is_none()
        });
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            unreserved.partition(|app| app.leases.iter().any(|lease| lease.node == me));
        let lacking = |app: &Arc<Description>| match Waits::of(app)
            .for_a(Wanted::Successor)
            .find(|wait| wait.at.node == me)?
            .obstacle
        {
            Obstacle::Memory => Some("memory"),
            Obstacle::Disk => Some("disk"),
            Obstacle::Cpu | Obstacle::Price | Obstacle::Quota | Obstacle::Unavailable => None,
        };
        let lacks: Vec<_> = elsewhere.into_iter().filter_map(lacking).collect();
        Self {
            memory_bytes_reserved: reserve.memory_bytes,
            disk_bytes_reserved: reserve.disk_bytes,
            apps_promised: ledger.promises().count(),
            apps_refused: lacks.len(),
            short_of: lacks.into_iter().collect::<BTreeSet<_>>().into_iter().map(str::to_owned).collect(),
            apps_unreserved: here.len(),
        }
    }

    pub(crate) const fn reserve(&self) -> Resources {
        Resources { cpu_millis: 0, memory_bytes: self.memory_bytes_reserved, disk_bytes: self.disk_bytes_reserved }
    }

    /// What the node's operator should know, each with its advice.
    #[must_use]
    pub fn warnings(&self) -> Vec<(String, &'static str)> {
        let apps = |count: usize| if count == 1 { "1 app".to_owned() } else { format!("{count} apps") };
        let refused = (self.apps_refused > 0).then(|| {
            let (lacking, apps) = (self.short_of.join(" and "), apps(self.apps_refused));
            let what = format!("this node has too little {lacking} left to reserve a failover for {apps}");
            (what, "offer more if the machine has it: bocage offer set")
        });
        let unreserved = (self.apps_unreserved > 0).then(|| {
            let what = format!("no other node has reserved room for {} running here", apps(self.apps_unreserved));
            (
                what,
                "they may stay down if this node fails: ask the other hosters to offer more or upgrade, or add a node",
            )
        });
        refused.into_iter().chain(unreserved).collect()
    }
}
