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
use serde::Deserialize;

use self::{advice::Remedy, layout::Layout};
use crate::control::{
    Control,
    routes::{Known, No, Said, Shared, ask, describe, no},
};

pub use bocage_api::whatif::{Availability, Fault, Forecast, Side};

/// The wait for a plan that checks a piece of advice. After it the advice is given unchecked.
const TRIAL_PLAN_MAX: Duration = Duration::from_secs(3);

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
    let caches = layout.cache.iter().flat_map(|cache| &cache.places);
    let affected = layout.voters.iter().chain(&layout.instances).chain(caches).any(|place| fault.hits(place));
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
