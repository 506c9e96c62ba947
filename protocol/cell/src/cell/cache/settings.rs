//! What a release asks of the edge cache.
//!
//! The settings are one JSON entry of the release's environment, so they are signed and roll back with it.

use std::{collections::BTreeMap, time::Duration};

use bocage_base::resources::{Jurisdiction, Resources};
use bocage_scheduling::{
    capacity::Capabilities,
    placement::{Policy, Scale},
};
use serde::{Deserialize, Serialize};

use crate::cell::rollout::Ceiling;

/// The name of the entry in the release's environment.
pub const CACHE_VARIABLE: &str = "BOCAGE_EDGE_CACHE";
/// Entries of each list in the cache's settings.
pub const CACHE_RULES_MAX: usize = 128;
/// Countries with a remote cache of one app.
pub const REMOTE_CACHES_MAX: usize = 8;
/// The least memory of an app's cache on one node.
pub const CACHE_BYTES_MIN: u64 = 4 << 20;
/// The most memory of an app's cache on one node.
pub const CACHE_BYTES_MAX: u64 = 4 << 30;
/// The longest `cache.stale`.
pub const STALE_MAX: Duration = Duration::from_hours(7 * 24);
const DEFAULT_BYTES: u64 = 64 << 20;
/// What a remote cache reserves, which covers its TLS and a few hundred requests a second.
const REMOTE_CPU_MILLIS: u64 = 50;

/// Cookies that scripts in the browser set and read, and that do not change a page.
pub const IGNORED_COOKIES: [&str; 38] = [
    "_ga",
    "_ga_*",
    "_gid",
    "_gat*",
    "_gac_*",
    "_gcl_*",
    "__utm*",
    "__gads",
    "__gpi",
    "__eoi",
    "_fbp",
    "_fbc",
    "_pk_*",
    "_hj*",
    "_clck",
    "_clsk",
    "_uet*",
    "_ttp",
    "_tt_enable_cookie",
    "_pin_unauth",
    "_rdt_uuid",
    "_scid*",
    "_ym_*",
    "Hm_lvt_*",
    "Hm_lpvt_*",
    "HMACCOUNT",
    "__hstc",
    "__hssc",
    "__hssrc",
    "hubspotutk",
    "__kla_id",
    "ajs_anonymous_id",
    "AMP_*",
    "sbjs_*",
    "tk_ai",
    "tk_lr",
    "tk_or",
    "tk_r3d",
];

/// Parameters that advertisers and mailing tools add to links.
pub const IGNORED_PARAMETERS: [&str; 26] = [
    "utm_*",
    "gclid",
    "gclsrc",
    "gad_source",
    "gad_campaignid",
    "gbraid",
    "wbraid",
    "dclid",
    "srsltid",
    "_ga",
    "_gl",
    "fbclid",
    "igshid",
    "msclkid",
    "ttclid",
    "twclid",
    "li_fat_id",
    "epik",
    "yclid",
    "bd_vid",
    "mc_cid",
    "mc_eid",
    "_hsenc",
    "_hsmi",
    "mtm_*",
    "pk_campaign",
];

/// Unknown fields are an error, which switches the cache off, so that a node never overlooks a restriction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The lifetime in seconds of responses that give none, by whole segments without a final slash. The root is empty.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub paths: BTreeMap<String, u64>,
    /// Prefixes of the same form that the cache leaves alone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
    /// How long after its lifetime a page is served while the app fails.
    pub stale_seconds: u64,
    /// Names, or prefixes that end in `*`. The CLI spells out the defaults, so that every node uses the same list.
    pub ignored_cookies: Vec<String>,
    pub ignored_parameters: Vec<String>,
    /// On each node that caches the app.
    pub size_bytes: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub at: Vec<Jurisdiction>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            paths: BTreeMap::new(),
            exclude: Vec::new(),
            stale_seconds: 0,
            ignored_cookies: IGNORED_COOKIES.map(String::from).into(),
            ignored_parameters: IGNORED_PARAMETERS.map(String::from).into(),
            size_bytes: DEFAULT_BYTES,
            at: Vec::new(),
        }
    }
}

impl Settings {
    /// The settings in a release's environment. `None` without a cache, or if they are unreadable.
    #[must_use]
    pub fn of(env: &[(String, String)]) -> Option<Self> {
        Self::parse(&env.iter().find(|(name, _)| name == CACHE_VARIABLE)?.1)
    }

    /// `None` unless they are within the limits, because a release may come from any program.
    #[must_use]
    pub fn parse(json: &str) -> Option<Self> {
        let settings: Self = serde_json::from_str(json).ok()?;
        let lists = [&settings.exclude, &settings.ignored_cookies, &settings.ignored_parameters];
        let is_valid = lists.iter().all(|list| list.len() <= CACHE_RULES_MAX)
            && settings.paths.len() <= CACHE_RULES_MAX
            && settings.at.len() <= REMOTE_CACHES_MAX
            && settings.stale() <= STALE_MAX
            && (CACHE_BYTES_MIN..=CACHE_BYTES_MAX).contains(&settings.size_bytes);
        is_valid.then_some(settings)
    }

    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }

    #[must_use]
    pub const fn stale(&self) -> Duration {
        Duration::from_secs(self.stale_seconds)
    }

    /// Adds them to a release that has none, and reserves the memory on each replica.
    pub fn store(&self, env: &mut Vec<(String, String)>, policy: &mut Policy) {
        let at = env.partition_point(|(name, _)| name.as_str() < CACHE_VARIABLE);
        env.insert(at, (CACHE_VARIABLE.into(), self.to_json()));
        policy.replica.memory_bytes = policy.replica.memory_bytes.saturating_add(self.size_bytes);
    }

    /// Undoes [`Self::store`].
    pub fn remove(env: &mut Vec<(String, String)>, policy: &mut Policy) {
        let size_bytes = Self::of(env).map_or(0, |settings| settings.size_bytes);
        policy.replica.memory_bytes = policy.replica.memory_bytes.saturating_sub(size_bytes);
        env.retain(|(name, _)| name != CACHE_VARIABLE);
    }

    /// What a remote cache is granted and paid for.
    #[must_use]
    pub const fn remote_resources(&self) -> Resources {
        Resources { cpu_millis: REMOTE_CPU_MILLIS, memory_bytes: self.size_bytes, disk_bytes: self.size_bytes }
    }

    /// The most that a remote cache may cost in an hour: the ceiling for an instance, or for one as large as the cache.
    #[must_use]
    pub fn remote_ceiling(&self, ceiling: &Ceiling) -> u64 {
        let instance = Resources { disk_bytes: 0, ..self.remote_resources() };
        ceiling.limit(&Policy { instance, ..Policy::default() }).unwrap_or(ceiling.per_hour)
    }

    /// The app's policy as it applies to a remote cache, which is planned and granted like a sole replica there.
    #[must_use]
    pub fn remote_policy(&self, app: &Policy, country: Jurisdiction) -> Policy {
        Policy {
            home: vec![country],
            voters: 1,
            max_price: app.max_price,
            replica: self.remote_resources(),
            instance: self.remote_resources(),
            scale: Scale { min: 0, max: 0, ..app.scale },
            needs: Some(Capabilities::REMOTE_CACHE),
            requires: app.requires.clone(),
            ..Policy::default()
        }
    }
}
