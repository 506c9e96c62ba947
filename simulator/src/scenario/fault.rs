//! A fault of the timeline: what befalls whom, when, for how long.
use std::num::NonZero;

use bocage_protocol::{cell::state::INSTANCES_MAX, resources::Jurisdiction};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Residence, Scenario,
    bounds::{CLOCK_MS_MAX, DELAY_MS_MAX, DURATION_S_MAX, LASTS_MS_MAX, MBIT_MAX},
};
use crate::geo::{self, Access};

/// A declared fault. One that touched nothing fails the run.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// After the mesh stands.
    pub at_s: u64,
    /// It heals after so long, or with everything else when `duration_s` is over.
    pub for_s: Option<u64>,
    /// What befalls them.
    pub what: What,
    /// Whom. Left out: everybody.
    #[serde(default, skip_serializing_if = "is_everybody")]
    pub who: Select,
    /// Of a cut or a delay: from whom. Left out: from everybody else.
    pub from: Option<Select>,
    /// Of a cut: `who` cannot reach `from`, but the other way works.
    #[serde(default)]
    pub one_way: bool,
    /// Of a cut: only so many of 1,000 pairs of nodes across it.
    #[serde(default, skip_serializing_if = "is_none")]
    pub part_per_mille: u64,
    /// Of a cut: it cuts for so long, then lets everything through for so long, and so on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flaps_ms: Option<[u64; 2]>,
    /// Of a loss: so many of 1,000 frames.
    #[serde(default)]
    pub per_mille: u64,
    /// Of a delay: so much longer, one way.
    #[serde(default, skip_serializing_if = "is_none")]
    pub delay_ms: u64,
    /// Of throttle: no more than this each way.
    #[serde(default, skip_serializing_if = "is_none")]
    pub mbit: u64,
    /// Of slow: each frame, answer and wake-up takes so long.
    #[serde(default, skip_serializing_if = "is_none")]
    pub slow_us: u64,
    /// Of a clock-jump: so far ahead; less than 0: back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_ms: Option<NonZero<i64>>,
    /// Of a blackout: each node's battery lasts for something within this range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub battery_s: Option<[u64; 2]>,
    /// Of a blackout or a fire: once `for_s` is over, power comes back to one site after the other within so long.
    #[serde(default, skip_serializing_if = "is_none")]
    pub back_s: u64,
    /// Of a crowd: clients come back so many times as soon.
    #[serde(default, skip_serializing_if = "is_none")]
    pub times: u64,
    /// Of recover-apps: also while a jurisdiction that they are at home in is unreachable as a whole.
    #[serde(default)]
    pub fork: bool,
    /// Of a move: where all apps are to stand from then on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Residence>,
    /// Of scale: at least and at most so many instances of each app from then on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instances: Option<[u32; 2]>,
    /// Of a launch: so many.
    #[serde(default, skip_serializing_if = "is_none")]
    pub tenants: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks so")]
const fn is_none(number: &u64) -> bool {
    *number == 0
}

/// What befalls a node or link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum What {
    /// The process dies; its peers soon notice. It starts again when the fault heals.
    Crash,
    /// The machine loses its power: its peers notice by silence. It starts again when the fault heals.
    Power,
    /// As `crash`, and the disk is empty when it starts again.
    Wipe,
    /// The process is stopped for a while and knows nothing of it.
    Stall,
    /// Frames do not get through.
    Cut,
    /// Some frames do not get through.
    Loss,
    /// Frames take longer.
    Delay,
    /// Lines carry less.
    Throttle,
    /// The machine is busy with something else: whatever it does takes longer.
    Slow,
    /// The wall clock is set wrong, and right again when the fault heals. The steady clock goes on.
    ClockJump,
    /// The power grid fails. Each machine goes on until its battery is empty; power comes back to one site after the other.
    Blackout,
    /// The machines burn and never come back. The other sites of their operator in the same city lose their power at once;
    /// it comes back to one after the other.
    Fire,
    /// Everybody comes at once: clients do their next operation sooner. It befalls clients: who does not fit.
    Crowd,
    /// The node's operator drains it. When the fault heals it must hold nothing, and takes votes and leases again.
    Drain,
    /// Each sync fails. The process ends by the first, as the daemon does, and is started again every two seconds.
    FailSync,
    /// The disk is full: it takes no new segment, which is felt when the store needs one (`disk.segment_kib`). Then as `fail-sync`.
    DiskFull,
    /// The process dies, and some of what is on its disk rots meanwhile. It starts again when the fault heals.
    Rot,
    /// The node is gone for ever; a new one of the same operator and site takes its place.
    Replace,
    /// The node is gone for ever.
    Leave,
    /// The node's key was stolen: its operator revokes it. The machine runs on.
    Revoke,
    /// The operator's key was stolen, and the node is the thief's: the operator takes its key back by recovery keys and
    /// certifies its other nodes anew. The machine runs on.
    Recover,
    /// A new hoster sets up a node beside one of these, under its law, in its city and on such a line. He comes with an invite that a
    /// majority of the electors has signed, and dials the node that counts it. His node has the next number.
    Join,
    /// A majority of the electors votes the node's operator out, each of them at some node. Its machines run on.
    Exclude,
    /// A majority of the electors has carried a new charter, whose notice ends in ten seconds; each hands his ballot to some node only now.
    /// Its electors are the members among the operators of these nodes, the first 48, by their current keys.
    Amend,
    /// The tenants look what is left of their apps, and have those recovered that have lost their majority. They ask one of these
    /// nodes: in a cut, those of one side.
    RecoverApps,
    /// All tenants deploy a release that does not start on these nodes. When the fault heals they deploy one that does.
    BadRelease,
    /// All tenants deploy a release that is to stand under other laws, those of `to`. It befalls apps: who does not fit.
    Move,
    /// All tenants ask for other bounds, those of `instances`, without a release. It befalls apps: who does not fit.
    Scale,
    /// All tenants end their apps for good. It befalls apps: who does not fit.
    Remove,
    /// All tenants deploy again, each by a script that tries one of these nodes until it works: it founds the app anew if that node knows none.
    Redeploy,
    /// Within a second new tenants come, as many as `tenants` says, each to one of these nodes, and deploy their first app until it works.
    Launch,
}

/// Who is meant: all that match every key given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Select {
    /// By number, from 0 up in the order of the population.
    pub node: Option<u32>,
    /// By number, from the first to the last.
    pub nodes: Option<[u32; 2]>,
    /// By the operator's name: `FR-1` is the first one in FR.
    pub operator: Option<String>,
    /// By the site's name: `FR-1/1` is the first site of that operator.
    pub site: Option<String>,
    /// By law.
    #[schemars(with = "Option<String>")]
    pub jurisdiction: Option<Jurisdiction>,
    /// By the city of its site.
    pub city: Option<String>,
    /// By the country that its city is in, two capital letters.
    pub country: Option<String>,
    /// By its access class.
    pub access: Option<Access>,
    /// So many of those that match, drawn at random; for a fault of machines among those that run. Left out: all that match, and
    /// also those that are down.
    pub any: Option<u32>,
}

fn is_everybody(who: &Select) -> bool {
    *who == Select::default()
}

impl Select {
    /// What is wrong with it, if anything.
    pub(super) fn validate(&self, scenario: &Scenario) -> Result<(), String> {
        let mut used = scenario.population.iter().flat_map(super::Population::cities);
        if let Some(city) = &self.city
            && !used.any(|used| used.get_ref() == city)
        {
            geo::find(city).map_err(|help| format!("there is no city \"{city}\" in the table ({help})"))?;
        }
        let country = self.country.as_ref();
        match country.filter(|code| !geo::cities().iter().any(|city| city.country == **code)) {
            Some(code) => Err(format!("there is no city in country \"{code}\": two capital letters, such as FR")),
            None => Ok(()),
        }
    }
}

impl What {
    /// Whether it is ever over. Others are done at once, and for ever.
    #[must_use]
    pub const fn heals(self) -> bool {
        !matches!(
            self,
            Self::Replace
                | Self::Leave
                | Self::Revoke
                | Self::Recover
                | Self::Join
                | Self::Exclude
                | Self::Amend
                | Self::RecoverApps
                | Self::Move
                | Self::Scale
                | Self::Remove
                | Self::Redeploy
                | Self::Launch
        )
    }

    /// Whether it is a word of all tenants, which befalls no node.
    pub(crate) const fn is_a_wish(self) -> bool {
        matches!(self, Self::Move | Self::Scale | Self::Remove)
    }

    /// As a scenario says it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Power => "power",
            Self::Wipe => "wipe",
            Self::Stall => "stall",
            Self::Cut => "cut",
            Self::Loss => "loss",
            Self::Delay => "delay",
            Self::Throttle => "throttle",
            Self::Slow => "slow",
            Self::ClockJump => "clock-jump",
            Self::Blackout => "blackout",
            Self::Fire => "fire",
            Self::Crowd => "crowd",
            Self::Drain => "drain",
            Self::FailSync => "fail-sync",
            Self::DiskFull => "disk-full",
            Self::Rot => "rot",
            Self::Replace => "replace",
            Self::Leave => "leave",
            Self::Revoke => "revoke",
            Self::Recover => "recover",
            Self::Join => "join",
            Self::Exclude => "exclude",
            Self::Amend => "amend",
            Self::RecoverApps => "recover-apps",
            Self::BadRelease => "bad-release",
            Self::Move => "move",
            Self::Scale => "scale",
            Self::Remove => "remove",
            Self::Redeploy => "redeploy",
            Self::Launch => "launch",
        }
    }
}

impl Fault {
    /// One that befalls everybody, with nothing said that only some kinds want.
    pub(crate) fn new(at_s: u64, what: What) -> Self {
        Self {
            at_s,
            for_s: None,
            what,
            who: Select::default(),
            from: None,
            one_way: false,
            part_per_mille: 0,
            flaps_ms: None,
            per_mille: 0,
            delay_ms: 0,
            mbit: 0,
            slow_us: 0,
            by_ms: None,
            battery_s: None,
            back_s: 0,
            times: 0,
            fork: false,
            to: None,
            instances: None,
            tenants: 0,
        }
    }

    /// Numbers that belong to some kinds only: whether the fault says one, which kinds it fits, and whether they need it.
    fn numbers(&self) -> [(&'static str, bool, &'static [What], bool); 13] {
        [
            ("one_way", self.one_way, &[What::Cut], false),
            ("part_per_mille", self.part_per_mille > 0, &[What::Cut], false),
            ("flaps_ms", self.flaps_ms.is_some(), &[What::Cut], false),
            ("per_mille", self.per_mille > 0, &[What::Loss], true),
            ("delay_ms", self.delay_ms > 0, &[What::Delay], true),
            ("mbit", self.mbit > 0, &[What::Throttle], true),
            ("slow_us", self.slow_us > 0, &[What::Slow], true),
            ("by_ms", self.by_ms.is_some(), &[What::ClockJump], true),
            ("battery_s", self.battery_s.is_some(), &[What::Blackout], true),
            ("back_s", self.back_s > 0, &[What::Blackout, What::Fire], false),
            ("times", self.times > 0, &[What::Crowd], true),
            ("instances", self.instances.is_some(), &[What::Scale], true),
            ("tenants", self.tenants > 0, &[What::Launch], true),
        ]
    }

    /// That each number fits its kind and lies within its bounds.
    fn validate_numbers(&self) -> Result<(), String> {
        /// One that takes longer hears nothing in time.
        const SLOW_US_MAX: u64 = 1_000_000;
        const TIMES_MAX: u64 = 10_000;
        /// In the end each of their apps is asked for at every edge.
        const TENANTS_MAX: u64 = 1_000;
        for (key, said, kinds, needed) in self.numbers() {
            let fits = kinds.contains(&self.what);
            if said && !fits {
                let names: Vec<&str> = kinds.iter().map(|kind| kind.name()).collect();
                return Err(format!("{key} only applies to {}", names.join(" or ")));
            }
            if fits && needed && !said {
                return Err(format!("{key} is missing: {} needs it, and not 0", self.what.name()));
            }
        }
        let too_much = [
            ("part_per_mille", self.part_per_mille, 1_000),
            ("per_mille", self.per_mille, 1_000),
            ("delay_ms", self.delay_ms, DELAY_MS_MAX),
            ("slow_us", self.slow_us, SLOW_US_MAX),
            ("times", self.times, TIMES_MAX),
            ("tenants", self.tenants, TENANTS_MAX),
            ("mbit", self.mbit, MBIT_MAX),
            ("instances", self.instances.map_or(0, |[_, most]| most.into()), INSTANCES_MAX.into()),
            ("for_s", self.for_s.unwrap_or(0), DURATION_S_MAX),
            ("battery_s", self.battery_s.map_or(0, |[_, most]| most), DURATION_S_MAX),
            ("flaps_ms", self.flaps_ms.map_or(0, |[cut, whole]| cut.max(whole)), LASTS_MS_MAX),
        ];
        if let Some((key, value, most)) = too_much.into_iter().find(|(_, value, most)| value > most) {
            return Err(format!("{key} = {value} must be at most {most}"));
        }
        if let Some(by_ms) = self.by_ms.filter(|by_ms| by_ms.get().unsigned_abs() > CLOCK_MS_MAX) {
            return Err(format!("by_ms = {by_ms} must be at most a day either way, {CLOCK_MS_MAX}"));
        }
        if self.flaps_ms.is_some_and(|[cut, whole]| cut < 10 || whole < 10) {
            return Err("flaps_ms = [cut, whole]: each must be at least 10".into());
        }
        if self.battery_s.is_some_and(|[least, most]| least > most) {
            return Err("battery_s: the first must not be greater".into());
        }
        if self.instances.is_some_and(|[least, most]| least > most) {
            return Err("instances: the first must not be greater".into());
        }
        Ok(())
    }

    /// What is wrong with it, if anything.
    pub(super) fn validate(&self, scenario: &Scenario) -> Result<(), String> {
        if self.at_s >= scenario.duration_s {
            return Err(format!("at_s = {} is after duration_s = {}", self.at_s, scenario.duration_s));
        }
        if self.for_s == Some(0) {
            return Err("for_s = 0 has no effect: omit it or raise it".into());
        }
        self.validate_numbers()?;
        let between = matches!(self.what, What::Cut | What::Delay);
        if !between && self.from.is_some() {
            return Err("from only applies to a cut or a delay".into());
        }
        if between && self.who == Select::default() && self.from.is_none() {
            return Err(format!("a {} needs who, from, or both", self.what.name()));
        }
        let powerless = matches!(self.what, What::Blackout | What::Fire);
        let last = self.at_s.saturating_add(self.for_s.unwrap_or(u64::MAX)).saturating_add(self.back_s);
        if powerless && last > scenario.duration_s {
            let what = self.what.name();
            return Err(format!("a {what} needs for_s, and all power back (at_s + for_s + back_s) before duration_s"));
        }
        if self.what == What::Crowd && self.who != Select::default() {
            return Err("a crowd affects all clients: remove who".into());
        }
        self.who.validate(scenario)?;
        self.from.as_ref().map_or(Ok(()), |from| from.validate(scenario))?;
        if self.what.is_a_wish() && (self.who != Select::default() || self.for_s.is_some()) {
            return Err(format!("{} affects all apps at once: remove who and for_s", self.what.name()));
        }
        if matches!(self.what, What::RecoverApps | What::Redeploy) && (self.who.any.is_some() || self.for_s.is_some()) {
            let what = self.what.name();
            return Err(format!(
                "{what} affects all apps at once, through the nodes selected by who: remove any and for_s"
            ));
        }
        if self.what == What::Launch && self.for_s.is_some() {
            return Err("a launch is permanent: remove for_s".into());
        }
        if self.what == What::Join && (self.who.any.is_some() || self.for_s.is_some()) {
            return Err(
                "a join permanently adds one operator next to a node selected by who: remove any and for_s".into()
            );
        }
        if self.fork && self.what != What::RecoverApps {
            return Err("fork only applies to recover-apps".into());
        }
        if self.to.is_some() != (self.what == What::Move) {
            return Err("a move requires a destination, and other faults take none: to = { home = [\"DE\"] }".into());
        }
        if !self.what.heals() && self.for_s.is_some() {
            return Err("leaving or losing a key is permanent: remove for_s".into());
        }
        Ok(())
    }
}
