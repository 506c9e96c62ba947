//! `bocage node apps`: what runs on a node, for whom, and what it uses.

use std::{collections::BTreeMap, fmt::Write as _};

use bocage_api::words::HealthState;
use bocage_client::{failure::Failure, invocation::Invocation, whose::Whose};
use bocage_node::hoster::HostedApp;
use clap::Args;

use super::{
    hosted::{Hosted, cores},
    pause,
};
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Resources are shown as used / reserved. CPU use is the time since the instances started.
Traffic is counted since the node started. WRITTEN covers volumes and scratch space.")]
pub(crate) struct Apps {
    #[command(flatten)]
    whose: Whose,
    /// List the deleted apps whose data the node still keeps
    #[arg(long)]
    deleted: bool,
}

impl Apps {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let hosted = Hosted::load(&self.whose, at).await?;
        if self.deleted {
            let headers = ["APP", "CELL", "TENANT", "DISK", "KEPT UNTIL"];
            at.say.result(&hosted.deleted, |apps| say::table(headers, apps.iter().map(deleted_row)));
            return Ok(());
        }
        let pause = pause::notice(&hosted.control).await;
        at.say.result(&hosted.apps, |_| shown(&hosted) + &pause);
        Ok(())
    }
}

fn shown(Hosted { apps, deleted, conditions, .. }: &Hosted) -> String {
    let headers = [
        "APP",
        "CELL",
        "TENANT",
        "KIND",
        "REPLICA",
        "INSTANCES",
        "CPU",
        "MEMORY",
        "DISK",
        "IN",
        "OUT",
        "WRITTEN",
        "HEALTH",
    ];
    let mut text =
        if apps.is_empty() { "No apps are on this node.\n".into() } else { say::table(headers, apps.iter().map(row)) };
    let mut note = |app: &str, cell: &str, state: &str, reason: &str| {
        let _ = writeln!(text, "{}", say::printable(&format!("{app} ({}) {state} ({reason})", say::short(cell))));
    };
    for app in apps {
        if let Some(health) =
            app.health.as_ref().filter(|health| matches!(health.state(), HealthState::Down | HealthState::Degraded))
        {
            note(&app.app, &app.cell, &format!("is {}", health.state), &health.summary);
        }
        if let Some(reason) = &app.eviction {
            let state = if app.evictable { "waits for another node" } else { "waits for its nodes to be upgraded" };
            note(&app.app, &app.cell, state, reason);
        }
    }
    for (cell, evicted) in &conditions.evicted {
        let cell = cell.to_string();
        if !apps.iter().any(|app| app.cell == cell) {
            note(&evicted.app, &cell, "was evicted", &evicted.reason);
        }
    }
    for (tenant, apps) in &conditions.refused {
        for (app, reason) in apps {
            let _ = writeln!(
                text,
                "{}",
                say::printable(&format!("{app} of tenant {} is refused ({reason})", tenant.short()))
            );
        }
    }
    if !deleted.is_empty() {
        let bytes = say::in_bytes(deleted.iter().map(|app| app.reserved.disk_bytes).fold(0, u64::saturating_add));
        let _ = writeln!(text, "Deleted apps reserve {bytes} of disk. List them with --deleted.");
    }
    text + &by_tenant(apps)
}

/// Empty unless a tenant has several apps.
fn by_tenant(apps: &[HostedApp]) -> String {
    let mut tenants = BTreeMap::<_, Vec<&HostedApp>>::new();
    for app in apps {
        tenants.entry(&app.tenant_id).or_default().push(app);
    }
    if tenants.values().all(|apps| apps.len() == 1) {
        return String::new();
    }
    let rows = tenants.into_values().map(|apps| {
        let total = |of: fn(&HostedApp) -> Option<u64>| apps.iter().copied().map(of).sum::<Option<u64>>();
        [
            tenant(apps[0]),
            apps.len().to_string(),
            known(total(|app| app.used.cpu_micros), seconds),
            known(total(|app| app.used.memory_bytes), say::in_bytes),
            known(total(|app| app.used.disk_bytes()), say::in_bytes),
            known(total(|app| app.used.written_bytes), say::in_bytes),
            known(total(|app| Some(app.traffic?.received_bytes)), say::in_bytes),
            known(total(|app| Some(app.traffic?.sent_bytes)), say::in_bytes),
        ]
    });
    format!("\n{}", say::table(["TENANT", "APPS", "CPU", "MEMORY", "DISK", "WRITTEN", "IN", "OUT"], rows))
}

fn deleted_row(app: &HostedApp) -> [String; 5] {
    let [name, cell, tenant, .., disk, _, _, _, _] = row(app);
    [name, cell, tenant, disk, app.kept_until_ms.map(say::time).unwrap_or_default()]
}

fn row(app: &HostedApp) -> [String; 13] {
    let HostedApp { used, reserved, .. } = app;
    let bytes = |used: Option<u64>, reserved| format!("{} / {}", known(used, say::in_bytes), say::in_bytes(reserved));
    [
        say::printable(&app.app),
        say::short(&app.cell),
        tenant(app),
        app.kind.clone(),
        app.replica.clone().unwrap_or_else(|| "-".into()),
        if app.instances.is_empty() { "-".into() } else { app.instances.join(", ") },
        format!("{} / {}", known(used.cpu_micros, seconds), cores(reserved.cpu_millis)),
        bytes(used.memory_bytes, reserved.memory_bytes),
        bytes(used.disk_bytes(), reserved.disk_bytes),
        known(app.traffic.map(|traffic| traffic.received_bytes), say::in_bytes),
        known(app.traffic.map(|traffic| traffic.sent_bytes), say::in_bytes),
        known(used.written_bytes, say::in_bytes),
        app.health.as_ref().map_or_else(|| "-".into(), |health| say::printable(&health.state)),
    ]
}

fn tenant(app: &HostedApp) -> String {
    app.tenant_alias.clone().unwrap_or_else(|| say::short(&app.tenant_id))
}

fn known(value: Option<u64>, format: fn(u64) -> String) -> String {
    value.map_or_else(|| "?".into(), format)
}

fn seconds(micros: u64) -> String {
    format!("{}.{} s", micros / 1_000_000, micros / 100_000 % 10)
}
