//! What a tenant wants kept true of an app. Written in a manifest, carried in every release, checked twice: placement
//! refuses a plan that cannot honour it, and each replica checks it again at apply.
use std::time::Duration;

use bocage_base::{
    codec,
    id::OperatorId,
    resources::{Jurisdiction, Money, Resources},
};
use bocage_membership::claims::Requirements;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{HttpPolicy, Job};
use crate::capacity::Capabilities;

/// A tenant's policy for one app.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Policy {
    /// Jurisdictions that hold the quorum and accept writes. Empty: any.
    #[n(0)]
    pub home: Vec<Jurisdiction>,
    /// Where read copies and instances may run too.
    #[n(1)]
    pub away: Vec<Jurisdiction>,
    /// 1, 3 or 5. Never passes through 4.
    #[n(2)]
    pub voters: u32,
    /// The most that the whole plan may cost in a month of 730 hours.
    #[n(3)]
    pub max_price: Option<Money>,
    /// Run even below the grade that `voters` promises, and show it.
    #[n(4)]
    pub allow_degraded: bool,
    /// What each replica uses.
    #[n(5)]
    pub replica: Resources,
    /// What each instance uses.
    #[n(6)]
    pub instance: Resources,
    /// How many instances.
    #[n(7)]
    pub scale: Scale,
    /// What a cut does.
    #[n(8)]
    pub cut: CutContract,
    /// Age that an away read may have while linked.
    #[cbor(n(9), with = "codec::duration_ms")]
    pub max_staleness: Duration,
    /// Who must sign a recovery after lost majority. Fixed when the app is created.
    #[n(10)]
    pub recovery: Recovery,
    /// Where its requests may go, each a [`bocage_base::outbound::Destination`] as written. Empty: nowhere. At most
    /// [`bocage_base::outbound::DESTINATIONS_MAX`].
    #[cbor(n(11), skip_if = "Vec::is_empty")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outbound: Vec<String>,
    /// Stores that converge: all others are strong. By name, in order. At most [`crate::placement::STORES_MAX`]. From rules 6 on.
    #[cbor(n(12), skip_if = "Vec::is_empty")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub converging: Vec<String>,
    /// `None`: the defaults. Cells below rules 18 drop it.
    #[n(13)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpPolicy>,
    /// What its instances' nodes must support. `None`: components. Cells below rules 19 drop it.
    #[n(14)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs: Option<Capabilities>,
    /// Stored on the voters. `replica` includes their sizes.
    #[cbor(n(15), skip_if = "Vec::is_empty")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<Volume>,
    /// See [`Policy::cooldown`]. Cells below rules 21 drop it.
    #[n(16)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cooldown_ms: Option<u64>,
    /// Cells below rules 21 drop them.
    #[cbor(n(17), skip_if = "Vec::is_empty")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cron: Vec<Job>,
    /// Which operators may hold the app. A release with this is not sent to a cell below rules 22.
    #[n(18)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requires: Option<Box<Requirements>>,
    /// The URL that receives the app's events. Cells below rules 22 drop it.
    #[n(19)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook: Option<String>,
}

/// A replicated directory.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Volume {
    #[n(0)]
    pub name: String,
    /// In a release, 0 removes the volume.
    #[n(1)]
    pub size_bytes: u64,
    /// Daily snapshots to keep.
    #[n(2)]
    pub snapshots: u32,
}

/// How many instances run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Scale {
    /// At least this many run at home. With 0, an idle app keeps one parked lease.
    #[n(0)]
    pub min: u32,
    /// At most so many.
    #[n(1)]
    pub max: u32,
    /// Requests in flight that one instance should have.
    #[n(2)]
    pub target_concurrency: u32,
}

/// What away instances answer while cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AwayInCut {
    /// What they last knew, with its `Age`.
    #[n(0)]
    Stale,
    /// Nothing.
    #[n(1)]
    Stop,
}

/// What holds when parts of the mesh cannot talk.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct CutContract {
    /// What away does.
    #[n(0)]
    pub away: AwayInCut,
    /// No longer than this.
    #[cbor(n(1), with = "codec::duration_ms")]
    pub stale_for_max: Duration,
    /// Which home side keeps the quorum; `None`: whichever has the majority.
    #[n(2)]
    pub home_cut: Option<Jurisdiction>,
    /// After this a silent instance's lease ends for good.
    #[cbor(n(3), with = "codec::duration_ms")]
    pub lost_after: Duration,
    /// A host stops an instance whose lease it has been unable to renew for this long.
    #[cbor(n(4), with = "codec::duration_ms")]
    pub hold_for: Duration,
}

/// Who must agree to raise the line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Recovery {
    /// The operators.
    #[n(0)]
    pub operators: Vec<OperatorId>,
    /// How many of them.
    #[n(1)]
    pub threshold: u32,
}

/// What a cell survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Grade {
    /// Not the loss of one node.
    #[n(0)]
    Nothing,
    /// The loss of any one operator.
    #[n(1)]
    Operator,
    /// The loss of any one operator or site.
    #[n(2)]
    Site,
    /// The loss of any one operator, site or jurisdiction.
    #[n(3)]
    Jurisdiction,
}

impl Scale {
    /// Whether the last instance stops when the app is idle, and starts on a request.
    #[must_use]
    pub const fn parks(&self) -> bool {
        self.min == 0 && self.max > 0
    }
}

impl Policy {
    /// How long load must stay low before an instance is retired or parked.
    #[must_use]
    pub fn cooldown(&self) -> Duration {
        Duration::from_millis(self.cooldown_ms.unwrap_or(30_000).clamp(1_000, 24 * 3_600_000))
    }

    /// What a node must support to run an instance.
    #[must_use]
    pub fn instance_needs(&self) -> Capabilities {
        self.needs.unwrap_or(Capabilities::COMPONENT) | Capabilities::OUTBOUND.when(!self.outbound.is_empty())
    }

    /// What a node must support to hold a replica. With volumes, any replica may have to run the instance.
    #[must_use]
    pub fn replica_needs(&self) -> Capabilities {
        if self.has_volumes() || self.is_bucket() || self.needs == Some(Capabilities::REMOTE_CACHE) {
            self.instance_needs()
        } else {
            Capabilities::BLOBS.when(self.uses_blobs())
        }
    }

    /// Whether the app is a bucket: its replicas store objects, and its instances are S3 gateways.
    #[must_use]
    pub fn is_bucket(&self) -> bool {
        self.instance_needs().contains(Capabilities::BUCKET)
    }

    /// Whether the app is a site or runs containers.
    #[must_use]
    pub fn uses_blobs(&self) -> bool {
        self.instance_needs().contains(Capabilities::BLOBS)
    }

    /// Whether the app has, or has had, volumes. It then runs one instance, on a voter.
    #[must_use]
    pub fn has_volumes(&self) -> bool {
        self.instance_needs().contains(Capabilities::VOLUME)
    }

    /// Adds or resizes a volume, and reserves its space on each replica.
    pub fn set_volume(&mut self, volume: Volume) {
        let before = self.volumes.iter().find(|it| it.name == volume.name).map_or(0, |it| it.size_bytes);
        self.replica.disk_bytes = self.replica.disk_bytes.saturating_sub(before).saturating_add(volume.size_bytes);
        self.volumes.retain(|it| it.name != volume.name);
        self.volumes.push(volume);
        self.volumes.sort_by(|a, b| a.name.cmp(&b.name));
        self.need_volumes();
    }

    /// The policy that is in force when this one follows `before`: no volume shrinks, or is lost by omission.
    #[must_use]
    pub fn keeping_volumes_of(mut self, before: &Self) -> Self {
        if before.has_volumes() {
            self.need_volumes();
        }
        for old in &before.volumes {
            match self.volumes.iter().find(|new| new.name == old.name) {
                Some(new) if new.size_bytes == 0 || new.size_bytes >= old.size_bytes => {}
                new => self.set_volume(Volume { size_bytes: old.size_bytes, ..new.unwrap_or(old).clone() }),
            }
        }
        self.volumes.retain(|volume| volume.size_bytes > 0);
        self
    }

    fn need_volumes(&mut self) {
        self.needs = Some(self.needs.unwrap_or(Capabilities::BLOBS) | Capabilities::VOLUME);
        self.scale.min = self.scale.min.min(1);
        self.scale.max = self.scale.max.min(1);
        self.away.clear();
    }

    /// Whether the quorum may stand under that law. An empty home is everywhere but away.
    #[must_use]
    pub fn is_home(&self, law: Jurisdiction) -> bool {
        if self.home.is_empty() { !self.away.contains(&law) } else { self.home.contains(&law) }
    }

    /// Whether this store converges.
    #[must_use]
    pub fn converges(&self, store: &str) -> bool {
        self.converging.iter().any(|it| it == store)
    }

    /// Whether only copies and instances stand under that law.
    #[must_use]
    pub fn is_away(&self, law: Jurisdiction) -> bool {
        self.away.contains(&law) && !self.home.contains(&law)
    }

    /// Whether anything of the app may stand under that law: it is home, or away.
    #[must_use]
    pub fn allows(&self, law: Jurisdiction) -> bool {
        self.is_home(law) || self.is_away(law)
    }
}

impl Default for Policy {
    /// Three voters anywhere, one to twenty instances; what the manifest leaves out.
    fn default() -> Self {
        Self {
            home: Vec::new(),
            away: Vec::new(),
            voters: 3,
            max_price: None,
            allow_degraded: false,
            replica: Resources { cpu_millis: 20, memory_bytes: 16 << 20, disk_bytes: 256 << 20 },
            instance: Resources { cpu_millis: 100, memory_bytes: 64 << 20, disk_bytes: 0 },
            scale: Scale { min: 1, max: 20, target_concurrency: 50 },
            cut: CutContract {
                away: AwayInCut::Stop,
                stale_for_max: Duration::from_hours(24),
                home_cut: None,
                lost_after: Duration::from_mins(10),
                hold_for: Duration::from_hours(7 * 24),
            },
            max_staleness: Duration::from_mins(1),
            recovery: Recovery::default(),
            outbound: Vec::new(),
            converging: Vec::new(),
            http: None,
            needs: None,
            volumes: Vec::new(),
            cooldown_ms: None,
            cron: Vec::new(),
            webhook: None,
            requires: None,
        }
    }
}

/// Stores of one app that converge.
pub const STORES_MAX: usize = 16;
