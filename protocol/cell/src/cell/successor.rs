//! The voter that has reserved room to take over an app's only instance. See `docs/design/reserves.md`.
//!
//! The promise is a plain annotation, so it needs no new state machine version. Any member can replace it, but apply
//! records the signer, and a promise binds only the node that signed it.

use bocage_base::{
    codec::{self, Blob},
    id::NodeId,
    resources::{Currency, Jurisdiction, Price, Resources},
};
use bocage_scheduling::{
    internal::{Domains, needs_successor, without_cpu},
    placement::Policy,
};
use minicbor::{Decode, Encode};

use super::{
    Annotation, Description, HostAction, LeaseInfo, Member,
    pause::Pauses,
    waits::{Waits, Wanted},
};

/// What a voter keeps free, and for whose failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Promise {
    /// The node of the instance. The promise ends when the instance moves.
    #[n(0)]
    pub writer: NodeId,
    #[n(1)]
    pub domains: Domains,
    #[n(2)]
    pub jurisdiction: Jurisdiction,
    /// The instance's memory and scratch disk.
    #[n(3)]
    pub size: Resources,
    /// The voter now has room for everything that it has promised to nodes in `jurisdiction`. That is not reserved,
    /// so it changes as the voter fills up.
    #[n(4)]
    pub covers_jurisdiction: bool,
    /// The instances of a paused node are using the room. It is free again when they return.
    #[cbor(n(5), default)]
    pub is_lent: bool,
}

/// A promise that is in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Successor {
    pub node: NodeId,
    pub promise: Promise,
}

/// What `max_price` leaves for an instance after the replicas. Descriptions carry it, and the state does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct InstanceBudget {
    /// In millionths of the minor unit.
    #[n(0)]
    pub per_hour: u64,
    #[n(1)]
    pub currency: Currency,
}

impl Promise {
    pub const KEY: &str = "successor/1";

    /// The promise that the app needs. `None`: it needs none, or has no instance to succeed.
    #[must_use]
    pub fn wanted_by(app: &Description) -> Option<Self> {
        let [writer] = home_leases(&app.policy, app.leases.iter())[..] else { return None };
        (needs_successor(&app.policy) && app.removed.is_none()).then(|| Self {
            writer: writer.node,
            domains: Domains::new(writer.operator, writer.jurisdiction, &writer.site),
            jurisdiction: writer.jurisdiction,
            size: without_cpu(&app.policy.instance),
            covers_jurisdiction: false,
            is_lent: false,
        })
    }

    /// Whether the record holds a promise of `node`, in force or not.
    #[must_use]
    pub fn is_signed_by(app: &Description, node: NodeId) -> bool {
        app.annotation(Self::KEY).is_some_and(|record| record.by == node && Self::read(record).is_some())
    }

    /// Makes a promise, or withdraws one, unless the record has changed since `app` was read.
    #[must_use]
    pub fn action(promise: Option<Self>, app: &Description) -> HostAction {
        let expected = app.annotation(Self::KEY).map_or(0, |record| record.version);
        HostAction::Annotate { key: Self::KEY.into(), expected, value: codec::encode(&promise) }
    }

    /// Whether the app has run since its tenant last stopped it, so that without an instance it is down and not new
    /// work. A standby writes one record or the other for every running app.
    #[must_use]
    pub fn has_been_wanted(app: &Description) -> bool {
        app.annotation(Self::KEY).is_some_and(|record| !record.value.is_empty())
            || Waits::of(app).for_a(Wanted::Successor).next().is_some()
    }

    /// The next write that makes [`Self::has_been_wanted`] false.
    #[must_use]
    pub fn forget(app: &Description) -> Option<HostAction> {
        let Some(record) = app.annotation(Self::KEY).filter(|record| !record.value.is_empty()) else {
            return Waits::update(app, Wanted::Successor, None, Vec::new());
        };
        Some(HostAction::Annotate { key: Self::KEY.into(), expected: record.version, value: Blob::default() })
    }

    fn read(record: &Annotation) -> Option<Self> {
        codec::decode::<Option<Self>>(Self::KEY, &record.value).ok()?
    }
}

impl Successor {
    /// Whether the app's promise of a failover depends on a successor: it runs containers, in at most one instance.
    #[must_use]
    pub fn is_needed_by(app: &Description) -> bool {
        needs_successor(&app.policy) && app.removed.is_none() && home_leases(&app.policy, app.leases.iter()).len() <= 1
    }

    #[must_use]
    pub fn of(app: &Description) -> Option<Self> {
        let record = app.annotation(Promise::KEY).filter(|_| app.removed.is_none());
        Self::in_force(record?, &app.policy, app.members.iter(), app.leases.iter())
    }

    /// The successor that could take over now. No promise is kept while a voter pauses.
    #[must_use]
    pub fn dependable(app: &Description) -> Option<Self> {
        Self::of(app).filter(|successor| !successor.promise.is_lent && Pauses::of(app).under_way().is_none())
    }

    /// The last promise, even if the instance has moved. After a pause it is in force again.
    #[must_use]
    pub fn recorded(app: &Description) -> Option<Self> {
        let record = app.annotation(Promise::KEY)?;
        Some(Self { node: record.by, promise: Promise::read(record)? })
    }

    /// A promise outlasts the writer's lease, because that is when it is needed.
    pub(super) fn in_force<'a>(
        record: &Annotation,
        policy: &Policy,
        mut members: impl Iterator<Item = &'a Member>,
        leases: impl Iterator<Item = &'a LeaseInfo>,
    ) -> Option<Self> {
        let promise = Promise::read(record)?;
        let is_standby = record.by != promise.writer && members.any(|member| member.votes && member.node == record.by);
        let is_for_writer = home_leases(policy, leases).iter().all(|lease| lease.node == promise.writer);
        let is_enough = promise.size.covers(&without_cpu(&policy.instance));
        (needs_successor(policy) && is_standby && is_for_writer && is_enough)
            .then_some(Self { node: record.by, promise })
    }
}

impl InstanceBudget {
    pub(super) const KEY: &str = "instance-budget/1";

    #[must_use]
    pub fn allows(&self, price: &Price, instance: &Resources) -> bool {
        price.currency == self.currency && price.per_hour(instance) <= self.per_hour
    }

    /// The most that apply accepts for an instance at home, under `max_price` or the default ceiling.
    #[must_use]
    pub fn limit_of(app: &Description) -> Option<Self> {
        if app.policy.max_price.is_some() {
            return codec::decode(Self::KEY, &app.annotation(Self::KEY)?.value).ok();
        }
        let ceiling = app.rollout()?.ceiling?;
        Some(Self { per_hour: ceiling.limit(&app.policy)?, currency: ceiling.currency })
    }
}

fn home_leases<'a>(policy: &Policy, leases: impl Iterator<Item = &'a LeaseInfo>) -> Vec<&'a LeaseInfo> {
    leases.filter(|lease| lease.retired.is_none() && !policy.is_away(lease.jurisdiction)).collect()
}
