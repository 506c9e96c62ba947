//! What a fault would do to an app.

use bocage_protocol::{
    id::OperatorId,
    resources::{Jurisdiction, VoterPlace},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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
