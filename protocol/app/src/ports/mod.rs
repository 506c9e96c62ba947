//! Gives an app the public TCP ports that are its own. See `docs/design/ports.md`.
//!
//! One of the app's nodes takes a port from its own range, persists that in its [`Ledger`], and then commits it to the
//! app's cell. Ranges are disjoint, so no agreement between cells is needed.

pub(crate) mod ledger;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::Duration,
};

use bocage_base::{
    id::{CellId, TenantId},
    time::{Instant, Timestamp},
};
use bocage_cell::{
    cell::Description,
    network::{Network, PORTS_KEY, TCP_PORTS_MAX, Tls},
};
use minicbor::{Decode, Encode};

pub use self::ledger::{Claim, Ledger, QUARANTINE};
use crate::{Action, Controller, Record as _, View, record::record};

/// All nodes' ranges lie within this one, which ends below Linux's ephemeral ports.
pub const RANGE: RangeInclusive<u16> = 20_000..=32_767;
/// An app keeps a port for this long after a release drops it, so that a rollback gets it back.
pub const RETENTION: Duration = Duration::from_hours(7 * 24);
/// Each node's head start over the next. A port that loses the race is wasted until its quarantine ends.
const TURN: Duration = Duration::from_secs(3);
/// The pause after a node had no port to give.
const EXHAUSTED_PAUSE: Duration = Duration::from_secs(20);

/// An app's own ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Ports {
    /// A copy of the app's state in another cell has no right to them.
    #[n(0)]
    cell: CellId,
    #[n(1)]
    held: BTreeMap<u16, Held>,
}

record!(Ports, PORTS_KEY, cbor);

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
struct Held {
    /// The endpoint, as it is displayed.
    #[n(0)]
    target: String,
    #[n(1)]
    dropped: Option<Timestamp>,
}

/// One node's part in one app's ports.
#[derive(Debug, Default)]
pub struct Allotter {
    stage: Stage,
}

/// The numbers are the version of the record that the ports may be added to.
#[derive(Debug, Default)]
enum Stage {
    #[default]
    Watching,
    Yielding(Instant),
    Allotting(u64),
    Allotted(u64, Vec<u16>),
}

#[derive(Clone, Debug)]
pub struct Facts {
    targets: Vec<String>,
    retention: Duration,
}

/// Pass it to [`Ledger::allot`], and persist the ledger before reporting the ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    cell: CellId,
    tenant: TenantId,
    version: u64,
    held: BTreeSet<u16>,
    count: usize,
}

impl Controller for Allotter {
    type Facts = Facts;
    type Task = Request;
    type Outcome = Vec<u16>;

    fn step(&mut self, view: &View<'_>, facts: &Facts) -> Action<Request> {
        let (app, now, stored) = (view.app, view.now.instant, Ports::of(view.app));
        if matches!(self.stage, Stage::Allotting(_)) {
            return Action::Wait(EXHAUSTED_PAUSE);
        }
        if !app.has_begun() || app.removed.is_some() || !app.is_hosted_by(view.me) {
            return Action::Idle;
        }
        let mut next = stored.clone();
        let lacking = next.follow(facts, view.now.wall);
        if lacking.is_empty() && next == stored {
            self.stage = Stage::Watching;
            let dropped = stored.held.values().filter_map(|it| it.dropped).min();
            return dropped.map_or(Action::Idle, |at| Action::Wait((at + facts.retention).since(view.now.wall)));
        }
        match &self.stage {
            Stage::Watching if !view.is_leader() => self.pause(now, TURN * turn(view)),
            Stage::Yielding(until) if now < *until => Action::Wait(until.since(now)),
            _ if !view.is_current => Action::Read,
            _ if next != stored => Action::Write(next.replacing(app)),
            Stage::Allotted(_, ports) if ports.is_empty() => self.pause(now, EXHAUSTED_PAUSE),
            Stage::Allotted(of, ports) if *of == version(app) => {
                next.held.extend(ports.iter().copied().zip(lacking));
                Action::Write(next.replacing(app))
            }
            Stage::Watching | Stage::Yielding(_) | Stage::Allotting(_) | Stage::Allotted(..) => {
                let (version, held) = (version(app), stored.numbers().collect());
                self.stage = Stage::Allotting(version);
                Action::Run(Request { cell: app.cell, tenant: app.tenant, version, held, count: lacking.len() })
            }
        }
    }

    fn finished(&mut self, ports: Vec<u16>) {
        if let Stage::Allotting(version) = self.stage {
            self.stage = Stage::Allotted(version, ports);
        }
    }
}

impl Allotter {
    fn pause(&mut self, now: Instant, time: Duration) -> Action<Request> {
        self.stage = Stage::Yielding(now + time);
        Action::Wait(time)
    }
}

/// From 1. Lease holders without a replica come last.
fn turn(view: &View<'_>) -> u32 {
    let before = view.app.members.iter().take_while(|it| it.node != view.me);
    1 + before.map(|it| u32::from(Some(it.node) != view.app.leader)).sum::<u32>()
}

/// The endpoints that need a port, in the order in which [`Allotter`] takes the ports for them.
pub(crate) fn lacking_targets(app: &Description) -> Vec<String> {
    Ports::of(app).follow(&Facts::of(app), app.time).into_iter().map(|held| held.target).collect()
}

fn version(app: &Description) -> u64 {
    app.annotation(Ports::KEY).map_or(0, |it| it.version)
}

impl Facts {
    /// What the current release asks for.
    #[must_use]
    pub fn of(app: &Description) -> Self {
        let own = Network::of(&app.env).tcp.into_iter().filter(|it| it.tls == Tls::None);
        Self::new(own.map(|it| it.to.to_string()), RETENTION)
    }

    #[must_use]
    pub fn new(targets: impl IntoIterator<Item = String>, retention: Duration) -> Self {
        Self { targets: BTreeSet::from_iter(targets).into_iter().take(TCP_PORTS_MAX).collect(), retention }
    }

    /// The first target that has no port.
    #[must_use]
    pub fn unallotted(self, app: &Description) -> Option<String> {
        self.targets.into_iter().find(|it| Ports::of(app).find(it).is_none())
    }
}

impl Ports {
    /// Any of the app's nodes can write the record, so one that is out of bounds counts as absent.
    #[must_use]
    pub fn of(app: &Description) -> Self {
        let is_valid = |it: &Self| {
            it.cell == app.cell && it.held.len() <= TCP_PORTS_MAX && it.numbers().all(|port| RANGE.contains(&port))
        };
        Self::read(app).filter(is_valid).unwrap_or(Self { cell: app.cell, held: BTreeMap::new() })
    }

    /// The port that leads to an endpoint, given as it is displayed.
    #[must_use]
    pub fn find(&self, target: &str) -> Option<u16> {
        self.held.iter().find(|(_, it)| it.target == target).map(|(port, _)| *port)
    }

    /// Including those that are only retained.
    pub fn numbers(&self) -> impl Iterator<Item = u16> {
        self.held.keys().copied()
    }

    /// Returns the targets that need a new port. A retained port is used first, so a renamed service keeps its own.
    fn follow(&mut self, facts: &Facts, now: Timestamp) -> Vec<Held> {
        let mut lacking = facts.targets.clone();
        for held in self.held.values_mut() {
            held.dropped = if lacking.contains(&held.target) { None } else { held.dropped.or(Some(now)) };
            lacking.retain(|it| *it != held.target);
        }
        let mut lacking = lacking.into_iter().map(|target| Held { target, dropped: None });
        let mut spare: Vec<_> = self.held.values_mut().filter(|it| it.dropped.is_some()).collect();
        spare.sort_by_key(|it| it.dropped);
        for (held, new) in spare.into_iter().rev().zip(&mut lacking) {
            *held = new;
        }
        self.held.retain(|_, it| it.dropped.is_none_or(|at| now < at + facts.retention));
        lacking.collect()
    }
}
