//! What all sectors of a crowd read and none of them changes: who is there, where, and what was said to all.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bocage_protocol::{
    birth::Sponsor,
    capacity::{Market, Offer},
    command::Terms,
    id::{DiskId, MeshId, NodeId},
    identity::{Certified, NodeIdentity},
    membership::{Config, Membership},
    placement::Placing,
    random::{Rng, Seed},
    record::{Kind, Subject},
    resources::Jurisdiction,
};
use rayon::prelude::*;
use rustc_hash::FxHashMap;

use super::{
    machines::Machines,
    member::{Disk, Member},
};
use crate::{clock::Clock, population::Population, scenario::Scenario, seating::Place};

/// See the module. The first nodes are numbered in the order in which they start; those that replace others follow.
pub(super) struct Roster {
    mesh: MeshId,
    config: Config,
    placement: Option<Arc<dyn Placing>>,
    /// Nodes say nothing of themselves, and none starts a second time.
    pub(super) anonymous: bool,
    seed: Seed,
    /// How many nodes each sector has.
    pub(super) members: Vec<u32>,
    seats: Vec<Seat>,
    identities: Vec<NodeIdentity>,
    terms: Vec<Terms>,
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
    /// How often it was started or stopped.
    pub(super) life: u32,
}

impl Seat {
    pub(super) fn sector(self) -> usize {
        self.sector.into()
    }

    pub(super) const fn runs(self) -> bool {
        self.life % 2 == 1
    }
}

/// To which of so many sectors each of these places belongs. Nodes of one jurisdiction know the same and talk mostly to each other: they
/// stay together, if that leaves work for each sector.
pub(super) fn dealt(places: &[Place], sectors: usize) -> impl Fn(&Place) -> usize {
    let laws: BTreeSet<_> = places.iter().map(|place| place.jurisdiction).collect();
    let laws: BTreeMap<_, _> = laws.into_iter().zip(0..).collect();
    move |place| if laws.len() >= sectors { laws[&place.jurisdiction] % sectors } else { place.site as usize % sectors }
}

impl Roster {
    /// Of nodes at these places, in so many sectors.
    pub(super) fn new(
        scenario: &Scenario,
        population: &Population,
        places: &[Place],
        sectors: usize,
        seed: Seed,
    ) -> Self {
        let mut members = vec![0; sectors];
        let sector_of = dealt(places, sectors);
        let seat = |place: &Place| {
            let sector = sector_of(place);
            members[sector] += 1;
            Seat { sector: u8::try_from(sector).expect("sectors are few"), member: members[sector] - 1, life: 0 }
        };
        let certify = |(node, place): (u32, &Place)| population.identity(node, place);
        let identities: Vec<_> = (0..u32::MAX).into_par_iter().zip(places).map(certify).collect();
        Self {
            mesh: population.mesh,
            config: population.membership(),
            placement: population.placement(),
            anonymous: scenario.broadcast.is_some(),
            seed,
            seats: places.iter().map(seat).collect(),
            members,
            numbers: identities.iter().map(NodeIdentity::node).zip(0..).collect(),
            identities,
            terms: places.iter().map(|place| population.seating.terms(place)).collect(),
            said: BTreeMap::new(),
        }
    }

    /// How many nodes there ever are.
    pub(super) const fn len(&self) -> usize {
        self.seats.len()
    }

    /// How often drivers look whether peers live, in nanoseconds.
    pub(super) fn look_every(&self) -> u64 {
        u64::try_from(self.config.probe.as_nanos()).expect("a probe is minutes at most")
    }

    pub(super) fn any_that_runs(&self, rng: &mut Rng) -> Option<u32> {
        let running = || (0..).zip(&self.seats).filter(|(_, seat)| seat.runs()).map(|(node, _)| node);
        running().nth(rng.index(running().count())?)
    }

    pub(super) fn seat(&self, node: u32) -> Seat {
        self.seats[node as usize]
    }

    pub(super) fn number(&self, id: NodeId) -> Option<u32> {
        self.numbers.get(&id).copied()
    }

    pub(super) fn certificate(&self, node: u32) -> &Arc<Certified> {
        self.identities[node as usize].certified()
    }

    pub(super) fn id(&self, node: u32) -> NodeId {
        self.certificate(node).certificate.node
    }

    pub(super) fn terms(&self, node: u32) -> Terms {
        self.terms[node as usize]
    }

    pub(super) fn law(&self, node: u32) -> Jurisdiction {
        self.certificate(node).certificate.jurisdiction
    }

    /// A node that starts then, from this disk, and offers this.
    pub(super) fn open(&self, node: u32, at: u64, disk: Disk, terms: Option<Terms>) -> Member {
        let mut clock = Clock::default();
        clock.start(at);
        let (now, boots) = (clock.now(at), u64::from(self.seat(node).life.div_ceil(2)));
        let identity = || self.identities[node as usize].clone();
        let seed = self.seed.split_for("node", &node.to_be_bytes()).split_for("boot", &boots.to_be_bytes());
        let (config, disk_id) = (self.config.clone(), DiskId::of(&node.to_be_bytes()));
        let mut membership = Membership::open(config, seed, identity(), self.mesh, &disk.0, disk_id, boots, now);
        membership.take_for_renewals(Kind::OFFER, Offer::is_like);
        if self.anonymous {
            membership.stay_anonymous();
        }
        let market = (!self.anonymous).then(|| Box::new(Market::open(seed, identity(), self.mesh, terms, now)));
        Member::new(node, Machines::new(membership, market), clock, disk)
    }

    /// The sponsor of a node. It founds nothing, so it needs no zone.
    pub(super) fn sponsor(&self, node: u32) -> Sponsor {
        Sponsor::new(self.identities[node as usize].clone(), self.mesh, String::new(), self.placement.clone())
    }

    /// A node that did not run does, or the other way round.
    pub(super) fn turn(&mut self, node: u32) {
        self.seats[node as usize].life += 1;
    }
}
