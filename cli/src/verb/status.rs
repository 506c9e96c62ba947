//! `bocage status APP`: its health, where it runs, and what needs attention. `--verbose` adds why it runs there.

use std::fmt::Write as _;

use bocage_api::{
    app::grade,
    domains::{Domain, Domains},
    health::room::Failover,
    rollout::{FullStatus, Rollout},
    words::{AppKind, CopyState},
};
use bocage_client::{
    addresses,
    authority::Owned,
    away, billing, copies,
    failure::Failure,
    group::Group,
    invocation::Invocation,
    services,
    status::{SLOW, current, lacks_quorum, shown, survives, verdict},
};
use bocage_protocol::placement::Grade;
use clap::Args;

use super::domains::report;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Status {
    /// App name
    app: String,
    /// Without a quorum, show what one voter last saw instead of failing
    #[arg(long)]
    allow_stale: bool,
}

impl Status {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let app = Owned::find(at, &self.app).await?;
        let mut report = Box::pin(Report::of(&app, self.allow_stale)).await?;
        if !lacks_quorum(&report.full)
            && let Some(group) = Group::glance(&app).await
        {
            for tier in &group.tiers {
                let part = Box::pin(Report::of(&tier.app, true)).await?;
                billing::add_tier(&mut report.full.status.billing, &part.full.status.billing);
                report.parts.push(part);
            }
            let tiers: Vec<_> = report.parts.iter().map(|it| (&*it.full.status.app, &it.full.status.health)).collect();
            report.full.status.health = group.health(&report.full.status.health, &tiers);
            report.warnings.extend(group.secret_warnings().await);
        }
        for part in [&report].into_iter().chain(&report.parts) {
            super::contract::warn(&part.full);
        }
        at.say.result(&report, |report| {
            let all = [report].into_iter().chain(&report.parts);
            let is_verbose = at.say.verbose > 0;
            let parts: Vec<_> = all.map(|it| shown(&it.full.status, is_verbose) + &details(it, is_verbose)).collect();
            format!("{}\n\n{}", verdict(&report.full.status), parts.join("\n"))
        });
        Ok(())
    }
}

#[derive(serde::Serialize)]
struct Report {
    #[serde(flatten)]
    full: FullStatus,
    services: Vec<services::Service>,
    addresses: Vec<addresses::Listed>,
    domains: Vec<Domain>,
    warnings: Vec<String>,
    /// The tiers of a group. The health above includes theirs.
    parts: Vec<Self>,
}

impl Report {
    async fn of(&Owned { ref control, cell, .. }: &Owned, allow_stale: bool) -> Result<Self, Failure> {
        let full = current(control, cell, allow_stale).await?;
        let status = &full.status;
        let services = services::list(control, cell, status).await;
        let mut warnings = services::warnings(&services);
        let addresses = addresses::list(control, cell).await;
        warnings.extend(addresses::problems(&addresses));
        if !lacks_quorum(&full)
            && let Ok(Ok(release)) = tokio::time::timeout(SLOW, control.current_release(cell)).await
        {
            warnings.extend(away::warning(&status.app, &release.policy));
        }
        let Domains { domains, .. } = control.probe(&addresses::domains_path(cell)).await.unwrap_or_default();
        Ok(Self { full, services, addresses, domains, warnings, parts: Vec::new() })
    }
}

fn details(Report { full, services, addresses, domains, warnings, .. }: &Report, is_verbose: bool) -> String {
    let (status, mut text) = (&full.status, String::new());
    if !services.is_empty() {
        let _ = write!(text, "\n{}", services::table(services));
    }
    text.extend(addresses::table(addresses));
    for warning in warnings {
        let _ = writeln!(text, "\n{}: {warning}", say::bold("warning"));
    }
    let needs_attention = domains.iter().any(|it| it.custom || it.taken || it.problem.is_some());
    if needs_attention || (is_verbose && domains.iter().any(|it| it.automatic || it.certificate.is_some())) {
        let _ = write!(text, "\n{}", report::table(domains));
    }
    if is_verbose && !status.volumes.is_empty() {
        let _ = writeln!(text, "\nvolumes: {}", status.volumes.join(", "));
    }
    if full.copies.iter().any(|it| it.state() != CopyState::Current) {
        let rows = status.cells.iter().flat_map(|cell| &cell.replicas).map(|it| {
            let state = copies::state(&full.copies, &it.node_id).unwrap_or("unknown".into());
            [it.role.clone(), it.operator.clone(), say::short(&it.node_id), state]
        });
        let _ = write!(text, "\n{}", say::table(["COPY", "OPERATOR", "NODE", "STATE"], rows));
    }
    if let Some(failover) = &full.failover {
        let _ = writeln!(text, "\n{}", failover_line(failover));
    }
    if let Some(operation) = full.operation.as_ref().and_then(bocage_client::restore::operation::describe) {
        let _ = writeln!(text, "\n{operation}");
    }
    if let Some(backups) = &full.backups {
        let _ = writeln!(text, "\nbackups: {}", super::backups::describe(backups));
    }
    if status.kind() == AppKind::Bucket {
        let _ = writeln!(text, "\nFor its objects and endpoint, see: bocage bucket list");
    }
    if let Some(error) = &status.webhook_error {
        let _ = writeln!(text, "\n{}: {}", say::red("the webhook is failing"), say::printable(error));
    }
    for eviction in &status.evictions {
        let _ = writeln!(text, "\nevicted by {}", say::printable(eviction));
    }
    if let Some(most) = full.price_ceiling.as_ref().filter(|_| is_verbose) {
        let _ = writeln!(text, "\n{}", bocage_client::ceiling::describe(most));
    }
    if let Some(revert) = full.rollout.as_ref().and_then(Rollout::cause) {
        let undone =
            format!("the last change did not start, so the app returned to release {}", revert.restored.release);
        let _ = writeln!(text, "\n{}: {}", say::red(&undone), say::printable(&revert.error));
    } else if full.rollout.as_ref().is_some_and(|it| it.can_revert) {
        text.push_str("\nA change is being rolled out, and is undone if it does not start.\n");
    }
    if let Some(failure) = &status.last_failure {
        let _ = writeln!(text, "\n{}: {}", say::red("the last start failed"), say::printable(failure));
        if full.rollout.as_ref().is_some_and(|it| it.is_first) && !status.volumes.is_empty() {
            let _ = writeln!(text, "\n{}", copies::after_failed_first_start(&status.app));
        }
    }
    text
}

/// Where room for a failover is reserved, or why none is.
pub(crate) fn failover_line(failover: &Failover) -> String {
    let (place, reason) = (failover.place.as_deref().unwrap_or_default(), failover.reason.as_deref());
    match reason.map(say::printable) {
        None => format!("failover: room is reserved at {}", say::printable(place)),
        Some(reason) if failover.data_grade == Grade::Nothing => {
            format!("failover: {}: {reason}", say::red("not promised"))
        }
        Some(reason) => {
            let data = survives(&grade(failover.data_grade));
            format!("failover: {}: {reason}. The data survives {data}", say::red("not promised"))
        }
    }
}
