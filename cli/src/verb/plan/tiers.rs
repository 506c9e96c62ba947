//! The plans of the further apps that a compose file's replicas become.

use std::fmt::Write as _;

use bocage_api::plan::Plan;
use bocage_client::{control::Control, failure::Failure, project::split::Split};
use bocage_protocol::{cell::billing::Amount, id::TenantId, network::Network};
use serde::Serialize;

use super::distances::{self, Distances};
use crate::say;

#[derive(Serialize)]
pub(super) struct Tier {
    app: String,
    services: Vec<String>,
    scale_min: u32,
    scale_max: u32,
    #[serde(flatten)]
    plan: Plan,
    #[serde(flatten)]
    distances: Distances,
    #[serde(skip)]
    quote: Option<[Amount; 2]>,
    #[serde(skip)]
    cost: String,
}

pub(super) async fn plan(
    control: &Control,
    tenant: TenantId,
    split: Option<&Split>,
    margin: u32,
) -> Result<Vec<Tier>, Failure> {
    let (Some(split), mut tiers) = (split, Vec::new()) else { return Ok(Vec::new()) };
    for part in split.tiers() {
        let (app, mut manifest) = (part.app.clone(), split.piece(part).manifest);
        // As a member of a group, it gets no warning that its main app does not exist yet.
        let mut network = Network::of(&manifest.env);
        network.group = Some(serde_json::json!({}));
        network.store(&mut manifest.env);
        let named = |it: Failure| Failure { what: format!("{app}: {}", it.what), ..it };
        let (plan, distances) = distances::plan(control, tenant, &manifest).await.map_err(named)?;
        let policy = manifest.policy;
        let ceiling = bocage_client::ceiling::quote(control, &policy).await?.map(|it| it.per_hour);
        let quote = super::quote(control, &policy, &plan, ceiling).await;
        let (cost, services) = (super::cost(&policy, &plan, quote, margin), part.services.clone());
        tiers.push(Tier {
            app,
            services,
            scale_min: part.scale.min,
            scale_max: part.scale.max,
            plan,
            distances,
            quote,
            cost,
        });
    }
    Ok(tiers)
}

/// `None` unless all are in one currency.
pub(super) fn total(main: Option<[Amount; 2]>, tiers: &[Tier], margin: u32) -> Option<[Amount; 2]> {
    let sum = tiers.iter().try_fold(main?, |sum, tier| {
        let own = tier.quote.filter(|it| it[0].currency == sum[0].currency)?;
        Some([0, 1].map(|bound| Amount { micros: sum[bound].micros.saturating_add(own[bound].micros), ..sum[bound] }))
    });
    Some(sum?.map(|it| super::with_margin(it, margin)))
}

pub(super) fn text(tiers: &[Tier], total: Option<[Amount; 2]>) -> String {
    let mut text = String::new();
    for Tier { app, services, plan, distances, cost, .. } in tiers {
        let _ =
            writeln!(text, "\n{} runs {}\n{}costs {cost}", say::bold(app), services.join(", "), super::places(plan));
        text.push_str(&distances.text());
    }
    if let Some([least, most]) = total.filter(|_| !tiers.is_empty()) {
        let _ = writeln!(text, "\nall {} apps together cost {least} to {most} per month", tiers.len() + 1);
    }
    text
}
