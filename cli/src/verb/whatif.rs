//! `bocage whatif`: what a fault would do to the tenant's apps. Changes nothing.

use std::{collections::BTreeSet, fmt::Write as _};

use bocage_api::{
    app::App,
    shares::{MeshNode, MeshStatus},
    whatif::{Availability, Fault, Forecast, Side},
};
use bocage_client::{
    control::{Control, encode},
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::{
    quantity::Region,
    resources::{Site, VoterPlace},
};
use clap::{ArgGroup, Args};
use futures::{StreamExt as _, stream};
use serde_json::json;

use super::mesh::status::{fetch, find_operator};
use crate::say::{self, Results as _};

/// Apps that are examined at once.
const FORECASTS_MAX: usize = 8;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("fault").required(true), after_help = "Examples:
  bocage whatif --fire paris
  bocage whatif guestbook --cut CN
  bocage whatif --leave alder")]
pub(crate) struct Whatif {
    /// App name [default: all your apps]
    app: Option<String>,
    /// Every node at this site is destroyed; write COUNTRY/SITE if the name is ambiguous
    #[arg(long, value_name = "SITE", group = "fault")]
    fire: Option<String>,
    /// This country is partitioned from the rest of the mesh
    #[arg(long, value_name = "COUNTRY", group = "fault")]
    cut: Option<Region>,
    /// This operator (name or ID) stops all its nodes without draining
    #[arg(long, value_name = "OPERATOR", group = "fault")]
    leave: Option<String>,
}

impl Whatif {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        let mesh = fetch(&control).await?;
        let (kind, target, fault) = self.fault(&mesh)?;
        let query = format!("whatif?{kind}={}", encode(&target));
        let apps: Vec<Forecast> = if let Some(app) = &self.app {
            let cell = control.cell_of(tenant.id(), app).await?;
            vec![control.get(&format!("/v1/cells/{cell}/{query}")).await?]
        } else {
            let apps = control.apps(tenant.id(), None).await?.into_iter().filter(|app| !app.shadowed);
            stream::iter(apps).map(|app| forecast(&control, app, &query)).buffered(FORECASTS_MAX).collect().await
        };
        check_target(&mesh, &fault, &target, apps.iter().any(|app| app.affected))?;
        at.say.result(&json!({ "fault": kind, "target": target, "apps": apps }), |_| shown(&apps, &target));
        match apps.iter().find(|app| app.outside.outcome == Availability::Unknown) {
            Some(Forecast { app, .. }) => {
                Err(Failure::new(Exit::Partial, "no-forecast", format!("cannot read the placement of {app}"))
                    .next(format!("check whether it has a quorum now: bocage status {app}")))
            }
            None => Ok(()),
        }
    }

    /// The query's parameter and value, and the fault that they describe.
    fn fault(&self, mesh: &MeshStatus) -> Result<(&'static str, String, Fault), Failure> {
        if let Some(site) = &self.fire {
            return Ok(("fire", site.clone(), Fault::fire(site)));
        }
        if let Some(region) = self.cut {
            // Nodes may be certified with the literal code UK.
            let is_literal = mesh.nodes.iter().any(|node| node.jurisdiction == region.to_string());
            let country = if is_literal { region.literal() } else { region.country() };
            let country = country.map_err(|error| Failure::new(Exit::Usage, "jurisdiction", error.to_string()))?;
            return Ok(("cut", country.to_string(), Fault::Cut(country)));
        }
        let operator = find_operator(mesh, self.leave.as_deref().expect("clap requires one fault"))?;
        Ok(("leave", operator.to_string(), Fault::Leave(operator)))
    }
}

async fn forecast(control: &Control, app: App, query: &str) -> Forecast {
    let result = control.get(&format!("/v1/cells/{}/{query}", app.cell)).await;
    result.unwrap_or_else(|failure| Forecast {
        app: app.app,
        outside: Side { reason: failure.what, ..Side::default() },
        ..Forecast::default()
    })
}

/// A mistyped name would hit nothing, and so report that every app is safe.
fn check_target(mesh: &MeshStatus, fault: &Fault, target: &str, hits_an_app: bool) -> Result<(), Failure> {
    let name: fn(&MeshNode) -> String = match fault {
        Fault::Fire(..) => |node| format!("{}/{}", node.jurisdiction, node.site.to_lowercase()),
        Fault::Cut(_) => |node| node.jurisdiction.clone(),
        Fault::Leave(_) => return Ok(()),
    };
    let choose =
        |names: BTreeSet<String>| say::printable(&format!("choose one of: {}", Vec::from_iter(names).join(", ")));
    let hit = mesh.nodes.iter().filter(|node| place(node).is_some_and(|place| fault.hits(&place)));
    let hit: BTreeSet<_> = hit.map(name).collect();
    match hit.len() {
        0 if !hits_an_app => {
            let failure = Failure::new(Exit::NotFound, "not-found", format!("no node is known in {target:?}"));
            Err(failure.next(match &mesh.nodes[..] {
                [] => "the nodes have not reported yet: retry in a few seconds".into(),
                nodes => choose(nodes.iter().map(name).collect()),
            }))
        }
        0 | 1 => Ok(()),
        _ => {
            Err(Failure::new(Exit::Usage, "site", format!("several countries have a site {target:?}"))
                .next(choose(hit)))
        }
    }
}

fn place(node: &MeshNode) -> Option<VoterPlace> {
    let (operator, jurisdiction) = (node.operator_id.parse().ok()?, node.jurisdiction.parse().ok()?);
    Some(VoterPlace { operator, site: Site(node.site.clone()), jurisdiction })
}

fn shown(apps: &[Forecast], target: &str) -> String {
    if apps.is_empty() {
        return "You have no apps in this mesh.\n".into();
    }
    let sides = apps.iter().flat_map(|Forecast { app, outside, inside, .. }| match inside {
        Some(inside) => vec![(format!("{app} outside {target}"), outside), (format!("{app} inside {target}"), inside)],
        None => vec![(app.clone(), outside)],
    });
    let rows = sides.clone().map(|(name, side)| {
        let outcome = match side.outcome {
            Availability::Writable => "writable",
            Availability::ReadOnly => "read-only",
            Availability::Down => "down",
            Availability::Unknown => return [name, "unknown".into(), "-".into(), "-".into(), side.reason.clone()],
        };
        let voters = format!("{} of {}", side.voters_left, side.voters);
        [name, outcome.into(), voters, side.instances_left.to_string(), side.reason.clone()]
    });
    let mut text = say::table(["APP", "OUTCOME", "VOTERS", "INSTANCES", "REASON"], rows);
    for (name, side) in sides.filter(|(_, side)| !side.advice.is_empty()) {
        let _ = writeln!(text, "\n{name}:\n  {}", side.advice.join("\n  "));
    }
    say::printable(&text)
}
