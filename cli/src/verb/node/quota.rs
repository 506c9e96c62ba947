//! `bocage tenant quota`: how much each tenant may reserve on one node.

use bocage_client::{failure::Failure, invocation::Invocation, whose::Whose};
use bocage_node::hoster::{Amounts, Change, Conditions, Quota};
use bocage_protocol::{id::TenantId, quantity};
use clap::{ArgGroup, Args};
use serde::Serialize;
use serde_json::json;

use super::hosted::{Hosted, cores};
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("subject")), group(ArgGroup::new("limit").multiple(true).requires("subject")))]
#[command(after_help = "A lower quota stops growth, and leaves running apps alone.

Examples:
  bocage tenant quota                                   list tenants, quotas and blocks
  bocage tenant quota --default --share 25% --apps 5
  bocage tenant quota TENANT --memory 4GiB
  bocage tenant quota TENANT --unlimited")]
pub(crate) struct Quotas {
    /// Tenant ID or alias
    #[arg(group = "subject")]
    tenant: Option<String>,
    /// Change the quota of all tenants that have none of their own
    #[arg(long, group = "subject")]
    default: bool,
    /// Number of apps
    #[arg(long, value_name = "N", group = "limit")]
    apps: Option<u64>,
    /// CPU cores, such as 2 or 0.5
    #[arg(long, value_name = "CORES", value_parser = quantity::cpu, group = "limit")]
    cpu: Option<u64>,
    /// Memory, such as 2GiB
    #[arg(long, value_name = "BYTES", value_parser = quantity::size, group = "limit")]
    memory: Option<u64>,
    /// Disk space, such as 20GiB
    #[arg(long, value_name = "BYTES", value_parser = quantity::size, group = "limit")]
    disk: Option<u64>,
    /// Share of the node's offer, such as 25%, for each resource without an amount
    #[arg(long, value_name = "PERCENT", value_parser = percent, group = "limit")]
    share: Option<u8>,
    /// Lift all limits that this command does not set
    #[arg(long, group = "limit")]
    unlimited: bool,
    /// Return to the default quota
    #[arg(long, requires = "subject", conflicts_with = "limit")]
    reset: bool,
    #[command(flatten)]
    whose: Whose,
}

#[derive(Serialize)]
struct Row {
    tenant_id: TenantId,
    apps: usize,
    reserved: Amounts,
    quota: Option<Quota>,
    blocked: Option<String>,
}

impl Quotas {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let mut hosted = Hosted::load(&self.whose, at).await?;
        let tenant = match &self.tenant {
            Some(typed) => Some(hosted.tenant(typed).await?),
            None => None,
        };
        if self.reset || self.unlimited || self.over(Quota::UNLIMITED) != Quota::UNLIMITED {
            hosted.change(&self.change(tenant, &hosted.conditions)).await?;
            hosted = Hosted::load(&self.whose, at).await?;
        }
        let tenants = tenant.map_or_else(|| hosted.tenants(), |tenant| [tenant].into());
        let rows: Vec<_> = tenants.into_iter().map(|tenant| Row::of(tenant, &hosted)).collect();
        let default = hosted.conditions.default_quota;
        at.say.result(&json!({ "default_quota": default, "tenants": rows }), |_| {
            let initial = || format!("{}, once the mesh has a second operator", shown(Quota::INITIAL));
            let headers = ["TENANT", "APPS", "CPU", "MEMORY", "DISK", "QUOTA"];
            let table = say::table(headers, rows.iter().map(Row::cells));
            format!("Default quota: {}\n\n{table}", default.map_or_else(initial, shown))
        });
        Ok(())
    }

    fn change(&self, tenant: Option<TenantId>, conditions: &Conditions) -> Change {
        let own = tenant.and_then(|tenant| conditions.quotas.get(&tenant).copied());
        let before = own.or(conditions.default_quota).unwrap_or(Quota::INITIAL);
        let quota = (!self.reset).then(|| self.over(if self.unlimited { Quota::UNLIMITED } else { before }));
        tenant.map_or(Change::DefaultQuota { quota }, |tenant| Change::Quota { tenant, quota })
    }

    fn over(&self, before: Quota) -> Quota {
        Quota {
            apps: self.apps.or(before.apps),
            cpu_millis: self.cpu.or(before.cpu_millis),
            memory_bytes: self.memory.or(before.memory_bytes),
            disk_bytes: self.disk.or(before.disk_bytes),
            share_percent: self.share.or(before.share_percent),
        }
    }
}

impl Row {
    fn of(tenant_id: TenantId, Hosted { apps, deleted, conditions, .. }: &Hosted) -> Self {
        let id = tenant_id.to_string();
        let apps: Vec<_> = apps.iter().filter(|app| app.tenant_id == id).map(|app| app.reserved).collect();
        let kept = deleted.iter().filter(|app| app.tenant_id == id).map(|app| app.reserved.disk_bytes);
        let sum = |part: fn(&Amounts) -> u64| apps.iter().map(part).fold(0, u64::saturating_add);
        Self {
            tenant_id,
            apps: apps.len(),
            reserved: Amounts {
                cpu_millis: sum(|it| it.cpu_millis),
                memory_bytes: sum(|it| it.memory_bytes),
                disk_bytes: kept.fold(sum(|it| it.disk_bytes), u64::saturating_add),
            },
            quota: conditions.quotas.get(&tenant_id).copied(),
            blocked: conditions.blocked.get(&tenant_id).cloned(),
        }
    }

    fn cells(&self) -> [String; 6] {
        let blocked = self.blocked.as_ref().map(|reason| format!("blocked: {reason}"));
        [
            self.tenant_id.short(),
            self.apps.to_string(),
            cores(self.reserved.cpu_millis),
            say::in_bytes(self.reserved.memory_bytes),
            say::in_bytes(self.reserved.disk_bytes),
            blocked.or(self.quota.map(shown)).unwrap_or_else(|| "default".into()),
        ]
    }
}

fn shown(quota: Quota) -> String {
    let otherwise =
        if quota.cpu_millis.or(quota.memory_bytes).or(quota.disk_bytes).is_some() { "otherwise " } else { "" };
    let limits = [
        quota.apps.map(|apps| say::counted(usize::try_from(apps).unwrap_or(usize::MAX), "app")),
        quota.cpu_millis.map(cores),
        quota.memory_bytes.map(|bytes| format!("{} of memory", say::in_bytes(bytes))),
        quota.disk_bytes.map(|bytes| format!("{} of disk", say::in_bytes(bytes))),
        quota.share_percent.map(|percent| format!("{otherwise}{percent}% of the offer")),
    ];
    let limits: Vec<_> = limits.into_iter().flatten().collect();
    if limits.is_empty() { "unlimited".into() } else { limits.join(", ") }
}

fn percent(text: &str) -> Result<u8, &'static str> {
    let number = text.trim().trim_end_matches('%').trim_end().parse().ok();
    number.filter(|percent| *percent <= 100).ok_or("expected a whole percentage from 0% to 100%")
}
