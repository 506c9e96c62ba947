//! The preview of a placement, with its round trips.

use bocage_protocol::command::PlanShown;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{app::grade, health::room::Failover};

/// A preview of an app's placement and price.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Plan {
    /// The fault tolerance level: `nothing`, `operator`, `site` or `jurisdiction`.
    pub grade: String,
    /// The price per hour, in millionths of the currency's minor unit.
    pub price_per_hour_micro: u64,
    /// Replicas and instances.
    pub placed: Vec<Placed>,
    /// Nodes left out, and why.
    pub rejected: Vec<Rejected>,
    /// The currency of the prices, as an ISO 4217 code.
    #[serde(default)]
    pub currency: Option<String>,
    /// The part of the price for each instance.
    #[serde(default)]
    pub instance_prices_micro: Vec<u64>,
}

/// A replica or instance as planned.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Placed {
    /// `voter`, `learner` or `instance`.
    pub role: String,
    /// The node's id.
    pub node_id: String,
    /// The operator's name.
    pub operator: String,
    /// The node's jurisdiction, as an ISO 3166-1 code.
    pub jurisdiction: String,
    /// The node's site: a location that can fail as a unit.
    pub site: String,
    /// Why placement chose this node.
    pub why: String,
}

/// A node left out of a plan.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Rejected {
    /// The node's id.
    pub node_id: String,
    /// Why placement rejected this node.
    pub why: String,
}

impl From<PlanShown> for Plan {
    fn from(plan: PlanShown) -> Self {
        let rejected = plan.rejected.into_iter().map(|(node, why)| Rejected { node_id: node.to_string(), why });
        Self {
            grade: grade(plan.grade),
            price_per_hour_micro: plan.price_per_hour,
            currency: plan.currency.map(|it| it.to_string()),
            instance_prices_micro: plan.instance_prices,
            placed: plan
                .placed
                .into_iter()
                .map(|placed| Placed {
                    role: placed.role.to_owned(),
                    node_id: placed.node.to_string(),
                    operator: placed.operator_name,
                    jurisdiction: placed.jurisdiction.to_string(),
                    site: placed.site.to_string(),
                    why: placed.why,
                })
                .collect(),
            rejected: rejected.collect(),
        }
    }
}

/// A plan and its round trips.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FullPlan {
    #[serde(flatten)]
    pub plan: Plan,
    /// From the instance of an app with volumes to a quorum of its replicas.
    pub fsync: Option<RoundTrip>,
    /// Null unless the request named an app.
    pub near: Option<Near>,
    /// Null unless the app runs containers in one instance.
    #[serde(default)]
    #[doc(hidden)]
    pub failover: Option<Failover>,
}

/// The time for a message between two nodes and its answer.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct RoundTrip {
    pub ms: u64,
    /// Otherwise it is estimated from the nodes' countries.
    pub measured: bool,
}

/// The app that the planned one should be close to.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Near {
    pub app: String,
    pub exists: bool,
    /// From the farthest planned instance at home. Null without one, or if the app does not answer.
    pub round_trip: Option<RoundTrip>,
}
