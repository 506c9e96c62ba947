//! What all sectors of a crowd read and none of them changes: who is there, where, and what was said to all.
use std::{collections::BTreeMap, sync::Arc};

use bocage_protocol::{
    id::{DiskId, MeshId, NodeId},
    identity::{Certified, NodeIdentity},
    membership::{Config, Membership},
    random::Seed,
    record::Subject,
    time::Now,
};
use rayon::prelude::*;
use rustc_hash::FxHashMap;

use crate::population::{Place, Population};

/// See the module. Nodes are numbered in the order in which they start.
pub(super) struct Roster {
    mesh: MeshId,
    config: Config,
    seed: Seed,
    /// How many nodes each sector has.
    pub(super) members: Vec<u32>,
    seats: Vec<Seat>,
    papers: Vec<(NodeIdentity, Arc<Certified>)>,
    numbers: FxHashMap<NodeId, u32>,
    /// What all are told: its number, and when it was said.
    pub(super) said: BTreeMap<Subject, (u32, u64)>,
}

/// Where a node is kept. Small, for every event asks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seat {
    sector: u8,
    /// Among the members of its sector.
    pub(super) member: u32,
    /// It has no power any more.
    pub(super) dark: bool,
}

impl Seat {
    pub(super) fn sector(self) -> usize {
        self.sector.into()
    }
}

impl Roster {
    /// Of nodes at these places, in so many sectors.
    pub(super) fn new(population: &Population, places: &[Place], sectors: usize, seed: Seed) -> Self {
        let mut members = vec![0; sectors];
        let seat = |place: &Place| {
            let sector = place.site as usize % sectors;
            members[sector] += 1;
            Seat { sector: u8::try_from(sector).expect("sectors are few"), member: members[sector] - 1, dark: false }
        };
        let certify = |(node, place): (u32, &Place)| {
            let identity = population.identity(node, place);
            let certified = Certified::read(identity.signed_certificate().clone()).expect("this world made it");
            (identity, Arc::new(certified))
        };
        let papers: Vec<_> = (0..u32::MAX).into_par_iter().zip(places).map(certify).collect();
        Self {
            mesh: population.mesh,
            config: population.membership(),
            seed,
            seats: places.iter().map(seat).collect(),
            members,
            numbers: papers.iter().map(|(identity, _)| identity.node()).zip(0..).collect(),
            papers,
            said: BTreeMap::new(),
        }
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = u32> {
        (0..).take(self.seats.len())
    }

    pub(super) fn seat(&self, node: u32) -> Seat {
        self.seats[node as usize]
    }

    pub(super) fn number(&self, id: NodeId) -> Option<u32> {
        self.numbers.get(&id).copied()
    }

    pub(super) fn certificate(&self, node: u32) -> &Arc<Certified> {
        &self.papers[node as usize].1
    }

    /// The membership of a node that starts.
    pub(super) fn open(&self, node: u32, now: Now) -> Membership {
        let identity = self.papers[node as usize].0.clone();
        let (seed, disk) = (self.seed.split_for("node", &node.to_be_bytes()), DiskId::of(&node.to_be_bytes()));
        let mut membership =
            Membership::open(self.config.clone(), seed, identity, self.mesh, &BTreeMap::new(), disk, 1, now);
        membership.stay_anonymous();
        membership
    }

    /// Takes the power of each node of which this says so.
    pub(super) fn darken(&mut self, mut loses_it: impl FnMut() -> bool) {
        self.seats.iter_mut().for_each(|seat| seat.dark |= loses_it());
    }
}
