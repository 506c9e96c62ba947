//! The apps of a scenario, and what their tenants deploy.
use std::time::Duration;

use bocage_protocol::{
    cell::{Release, Workload},
    id::ContentHash,
    placement::{AwayInCut, CutContract, Policy, Scale},
    resources::Jurisdiction,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::tables::one;

/// The converging store of those that have one.
pub(crate) const SHARED: &str = "shared";

/// Apps, all alike.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct App {
    /// A DNS label; with `count`, a number is added.
    pub name: String,
    /// How many.
    #[serde(default = "one")]
    pub count: u32,
    /// See the policy's. Empty: any.
    #[serde(default)]
    #[schemars(with = "Vec<String>")]
    pub home: Vec<Jurisdiction>,
    /// See the policy's.
    #[serde(default)]
    #[schemars(with = "Vec<String>")]
    pub away: Vec<Jurisdiction>,
    /// 1, 3 or 5.
    #[serde(default = "voters")]
    pub voters: u32,
    /// Instances, at least.
    #[serde(default = "one")]
    pub min: u32,
    /// Instances, at most.
    #[serde(default = "instances_max")]
    pub max: u32,
    /// Run below the grade that the voters promise.
    #[serde(default)]
    pub allow_degraded: bool,
    /// Age that a read away may have while linked.
    #[serde(default = "staleness_s")]
    pub max_staleness_s: u64,
    /// What a read away gets in a cut.
    #[serde(default = "stale")]
    #[schemars(with = "String")]
    pub cut_away: AwayInCut,
    /// For so long.
    #[serde(default = "stale_for_s")]
    pub stale_for_max_s: u64,
    /// See the policy's.
    #[schemars(with = "Option<String>")]
    pub home_cut: Option<Jurisdiction>,
    /// It has a store that converges, `shared`, to which its guests write wherever they run: counts, sets and deletions.
    #[serde(default)]
    pub converging: bool,
    /// Its tenant sets a secret, and sets it anew again and again until the faults are over.
    #[serde(default)]
    pub secrets: bool,
    /// How long the component is.
    #[serde(default = "component_bytes")]
    pub component_bytes: usize,
    /// Requests in flight per instance that the autoscaler aims for. Left out: 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_concurrency: Option<u32>,
    /// How long load must stay low before an instance is retired or parked. Left out: 30.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cooldown_s: Option<u64>,
    /// Requests that drive the autoscaler, and the data in a volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<super::Load>,
}

/// Under which laws an app is to stand.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Residence {
    /// Where its votes may stand. Empty: wherever it is not away.
    #[schemars(with = "Vec<String>")]
    pub home: Vec<Jurisdiction>,
    /// Where copies stand, and instances beside them.
    #[schemars(with = "Vec<String>")]
    pub away: Vec<Jurisdiction>,
    /// The side of home that is to keep the quorum in a cut.
    #[schemars(with = "Option<String>")]
    pub home_cut: Option<Jurisdiction>,
}

impl Residence {
    /// Whether copies stand there, and no votes.
    pub(crate) fn is_away(&self, law: Jurisdiction) -> bool {
        self.away.contains(&law) && !self.home.contains(&law)
    }

    /// Whether votes may stand there.
    pub(crate) fn is_home(&self, law: Jurisdiction) -> bool {
        if self.home.is_empty() { !self.is_away(law) } else { self.home.contains(&law) }
    }

    /// Whether anything of the app may stand there.
    pub(crate) fn allows(&self, law: Jurisdiction) -> bool {
        self.is_home(law) || self.is_away(law)
    }
}

impl App {
    /// Where they stand at first.
    pub(crate) fn residence(&self) -> Residence {
        Residence { home: self.home.clone(), away: self.away.clone(), home_cut: self.home_cut }
    }

    /// The same apps elsewhere.
    pub(crate) fn moved(&self, to: &Residence) -> Self {
        let Residence { home, away, home_cut } = to.clone();
        Self { home, away, home_cut, ..self.clone() }
    }

    /// What they are called, each.
    pub(crate) fn names(&self) -> impl Iterator<Item = String> {
        (1..=self.count)
            .map(|number| if self.count == 1 { self.name.clone() } else { format!("{}-{number}", self.name) })
    }

    /// What the tenant of one of them deploys.
    pub(crate) fn release(&self, name: &str, component: ContentHash) -> Release {
        let default = Policy::default();
        let policy = Policy {
            home: self.home.clone(),
            away: self.away.clone(),
            voters: self.voters,
            allow_degraded: self.allow_degraded,
            max_staleness: Duration::from_secs(self.max_staleness_s),
            scale: Scale {
                min: self.min,
                max: self.max,
                target_concurrency: self.target_concurrency.unwrap_or(default.scale.target_concurrency),
            },
            cooldown_ms: self.cooldown_s.map(|seconds| seconds.saturating_mul(1_000)),
            cut: CutContract {
                away: self.cut_away,
                stale_for_max: Duration::from_secs(self.stale_for_max_s),
                home_cut: self.home_cut,
                ..default.cut
            },
            converging: if self.converging { vec![SHARED.to_owned()] } else { Vec::new() },
            ..default
        };
        let mut release = Release {
            app: name.to_owned(),
            workload: Workload::Component { hash: component, size_bytes: self.component_bytes as u64 },
            env: Vec::new(),
            policy,
            domains: Vec::new(),
        };
        if let Some(volume) = self.volume() {
            volume.equip(&mut release);
        }
        release
    }

    /// One with so many voters, at home anywhere.
    pub(crate) fn named(name: &str, voters: u32) -> Self {
        Self {
            name: name.to_owned(),
            count: one(),
            home: Vec::new(),
            away: Vec::new(),
            voters,
            min: one(),
            max: instances_max(),
            allow_degraded: false,
            max_staleness_s: staleness_s(),
            cut_away: stale(),
            stale_for_max_s: stale_for_s(),
            home_cut: None,
            converging: false,
            secrets: false,
            component_bytes: component_bytes(),
            target_concurrency: None,
            cooldown_s: None,
            load: None,
        }
    }
}

const fn voters() -> u32 {
    3
}

const fn instances_max() -> u32 {
    20
}

const fn staleness_s() -> u64 {
    60
}

const fn stale() -> AwayInCut {
    AwayInCut::Stale
}

const fn stale_for_s() -> u64 {
    24 * 3_600
}

const fn component_bytes() -> usize {
    64 << 10
}
