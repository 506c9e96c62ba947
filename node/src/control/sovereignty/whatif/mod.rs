//! Predicts what a fault would do to an app, from its current placement.

mod advice;
mod layout;
#[cfg(test)]
mod tests;

use std::time::Duration;

use axum::{
    Json,
    extract::{Path, Query, State},
};
use bocage_protocol::{
    command::{Command, Reply},
    id::{CellId, OperatorId},
    refusal::Code,
    resources::{Jurisdiction, VoterPlace},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::{advice::Remedy, layout::Layout};
use crate::control::{
    Control,
    routes::{Known, No, Said, Shared, ask, describe, no},
};

/// The wait for a plan that checks a piece of advice. After it the advice is given unchecked.
const TRIAL_PLAN_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Every node at a site of this name is lost, whichever operator runs it.
    Fire(Option<Jurisdiction>, String),
    /// The country is partitioned from the rest of the mesh.
    Cut(Jurisdiction),
    /// The operator's nodes stop without draining.
    Leave(OperatorId),
}

impl Fault {
    /// A fire at `SITE` or `COUNTRY/SITE`.
    #[must_use]
    pub fn fire(site: &str) -> Self {
        let qualified = site.split_once('/').and_then(|(code, name)| Some((code.to_uppercase().parse().ok()?, name)));
        let (country, name) = qualified.unzip();
        Self::Fire(country, name.unwrap_or(site).trim().to_lowercase())
    }

    #[must_use]
    pub fn hits(&self, place: &VoterPlace) -> bool {
        match self {
            Self::Fire(country, site) => {
                country.is_none_or(|it| it == place.jurisdiction) && place.site.0.to_lowercase() == *site
            }
            Self::Cut(country) => place.jurisdiction == *country,
            Self::Leave(operator) => place.operator == *operator,
        }
    }
}

/// The nodes that can still reach each other.
#[derive(Clone, Copy, Debug)]
enum Survivors<'a> {
    Outside(&'a Fault),
    Inside(Jurisdiction),
}

impl Survivors<'_> {
    fn include(self, place: &VoterPlace) -> bool {
        match self {
            Self::Outside(fault) => !fault.hits(place),
            Self::Inside(country) => place.jurisdiction == country,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Availability {
    Writable,
    ReadOnly,
    Down,
    /// The app's placement could not be read.
    #[default]
    Unknown,
}

/// The state of an app once failover has finished.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Side {
    pub outcome: Availability,
    pub reason: String,
    pub voters: usize,
    pub voters_left: usize,
    pub instances_left: usize,
    /// Manifest changes that would help, each on its own.
    pub advice: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Forecast {
    pub app: String,
    /// Whether the fault hits one of the app's live nodes.
    pub affected: bool,
    /// For clients of the rest of the mesh.
    #[serde(flatten)]
    pub outside: Side,
    /// For clients in the country that is cut off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inside: Option<Side>,
}

#[derive(Deserialize)]
pub(super) struct Question {
    fire: Option<String>,
    cut: Option<Jurisdiction>,
    leave: Option<OperatorId>,
}

/// Predict the effect of one fault on an app. Nothing is changed.
#[utoipa::path(get, path = "/v1/cells/{cell}/whatif",
    params(("cell" = String, Path), ("fire" = Option<String>, Query, description = "SITE or COUNTRY/SITE"),
        ("cut" = Option<String>, Query, description = "A country code"),
        ("leave" = Option<String>, Query, description = "An operator id")),
    responses((status = 200, body = Forecast)))]
pub(super) async fn forecast(
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
    Query(question): Query<Question>,
) -> Said<Forecast> {
    let fault = match (question.fire, question.cut, question.leave) {
        (Some(site), None, None) => Fault::fire(&site),
        (None, Some(country), None) => Fault::Cut(country),
        (None, None, Some(operator)) => Fault::Leave(operator),
        _ => return Err(no(Code::Invalid, "give exactly one of fire, cut and leave")),
    };
    let (app, view) = (describe(&control, known, cell).await?, super::view(&control).await?);
    let layout = Layout::of(&app, &view);
    let outside = predict(&control, &layout, Survivors::Outside(&fault)).await;
    let inside = match fault {
        Fault::Cut(country) => Some(predict(&control, &layout, Survivors::Inside(country)).await),
        Fault::Fire(..) | Fault::Leave(_) => None,
    };
    let affected = layout.voters.iter().chain(&layout.instances).any(|place| fault.hits(place));
    Ok(Json(Forecast { app: app.app, affected, outside, inside }))
}

async fn predict(control: &Control, layout: &Layout, survivors: Survivors<'_>) -> Side {
    let mut side = layout.assess(survivors);
    for remedy in advice::remedies(layout, survivors) {
        let caveat = if is_feasible(control, &remedy, survivors).await {
            ""
        } else {
            " The mesh has too few suitable operators for that today."
        };
        side.advice.push(remedy.text + caveat);
    }
    side
}

/// Whether the real planner leaves a quorum among the survivors under the changed policy.
async fn is_feasible(control: &Control, remedy: &Remedy, survivors: Survivors<'_>) -> bool {
    let Some(policy) = remedy.policy.clone() else { return true };
    match ask(control, TRIAL_PLAN_MAX, Command::Plan { policy }).await {
        Ok(Reply::Planned(plan)) => {
            let voters = plan.placed.into_iter().filter(|it| it.role == "voter");
            let places =
                voters.map(|it| VoterPlace { operator: it.operator, site: it.site, jurisdiction: it.jurisdiction });
            let (left, lost): (Vec<_>, Vec<_>) = places.partition(|place| survivors.include(place));
            left.len() > lost.len()
        }
        Ok(_) => true,
        Err(No(refusal)) => refusal.code != Code::Unplaceable,
    }
}
