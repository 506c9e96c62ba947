//! Shows the [checker](crate::check::reserves) how booked each node is, and measures that.

use bocage_protocol::{
    cell::{Description, Objection},
    id::CellId,
    internal::{FOR_RESERVES, Successor},
    resources::{Resources, VoterPlace},
};

use crate::{
    Property,
    measure::{Measures, ratio},
    world::{SECOND, World},
};

/// An objection commits within this time. Another voter's promise can overtake it.
const OBJECTION_MAX: u64 = 2 * SECOND;

impl World {
    /// The newest description of each app with a volume.
    pub(super) fn volume_views(&self) -> impl Iterator<Item = (u32, &Description)> {
        self.volumes.apps.iter().filter_map(|(app, volume)| Some((*app, volume.newest.as_deref()?)))
    }

    fn booked_on(&self, node: u32) -> Resources {
        let id = self.hosts[node as usize].id;
        self.volume_views().fold(Resources::default(), |sum, (_, view)| sum.plus(&view.reserved_on(id)))
    }

    /// Whether the node has this much memory and disk left, counting its reserve.
    pub(super) fn has_room(&self, node: u32, need: &Resources) -> bool {
        self.terms(node).total.less(&self.booked_on(node)).covers(&Resources { cpu_millis: 0, ..*need })
    }

    /// Whether the app runs on this voter, or would fit there.
    pub(super) fn could_run_on(&self, view: &Description, node: u32) -> bool {
        let id = self.hosts[node as usize].id;
        view.leases.iter().any(|lease| lease.node == id) || self.has_room(node, &view.policy.instance)
    }

    fn standing(&self, node: u32) -> VoterPlace {
        self.hosts[node as usize].identity.certified().standing.clone()
    }

    /// The successor that `status` would name: it promises nothing while a copy is out of service.
    fn promised_successor(&self, app: u32) -> Option<u32> {
        let view = self.volume(app).newest.as_ref()?;
        let is_whole = self.serving_voters(app, view).count() == view.voters().count();
        Successor::dependable(view).filter(|_| is_whole).map(|successor| self.numbers[&successor.node])
    }

    pub(super) fn watch_failover(&mut self, app: u32, has_written: bool) {
        let (at, mut failover) = (self.at, std::mem::take(&mut self.watch(app).failover));
        if has_written {
            if failover.is_under_way(at) {
                self.tally.count("volume_promises_kept");
            }
            failover.wrote(at, self.promised_successor(app));
        }
        let found = failover.check(at, |successor| self.is_one_failure(app, successor));
        self.watch(app).failover = failover;
        self.note_volume(app, Property::Availability, found);
    }

    /// Whether all that is wrong is the loss of one operator or site, which leaves the successor and a quorum.
    fn is_one_failure(&self, app: u32, successor: u32) -> bool {
        let Some(view) = self.volume(app).newest.as_ref() else { return false };
        let nodes = 0..u32::try_from(self.hosts.len()).expect("nodes are fewer than numbers");
        let is_faulty = |node: &u32| !self.is_responsive(*node) || self.runner_fault(*node).is_some();
        let lost: Vec<_> = nodes.filter(is_faulty).map(|node| self.standing(node)).collect();
        let is_one = lost.iter().all(|place| place.operator == lost[0].operator)
            || lost.iter().all(|place| (place.jurisdiction, &place.site) == (lost[0].jurisdiction, &lost[0].site));
        let is_sound = |voter: &u32| !is_faulty(voter) && self.version(app, *voter).is_some();
        let sound: Vec<_> = self.numbered(view.voters()).into_iter().filter(is_sound).collect();
        is_one
            && !lost.is_empty()
            && self.network.is_whole()
            && self.network.is_calm()
            && sound.len() > view.voters().count() / 2
            && sound.contains(&successor)
            && self.is_willing(app, successor)
    }

    /// Whether the node has asked to leave an app that really had no successor.
    pub(in crate::world) fn makes_room(&self, cell: CellId, node: u32) -> bool {
        self.volume_app(cell).is_some_and(|app| self.volume(app).watch.makes_room.contains(&node))
    }

    /// Notes the standbys that give up their replica so that the app can have a successor.
    pub(super) fn watch_moves(&mut self, app: u32, view: &Description) {
        let is_for_reserves = |objection: &Objection| objection.reason == FOR_RESERVES;
        let leavers = self.numbered(view.moves().filter(|(it, _)| is_for_reserves(it)).map(|(_, node)| node));
        if !leavers.is_empty() {
            self.volumes.made_room = Some(self.at);
        }
        let is_vacant = Successor::of(view).is_none_or(|successor| !self.is_responsive(self.numbers[&successor.node]));
        let (at, watch) = (self.at, self.watch(app));
        if std::mem::replace(&mut watch.is_vacant, is_vacant) || is_vacant {
            watch.was_vacant = at;
        }
        if at <= watch.was_vacant + OBJECTION_MAX {
            watch.makes_room.extend(leavers);
        }
    }

    /// Called once a second.
    pub(super) fn watch_backing(&mut self) {
        if !self.network.is_whole() || !self.network.is_calm() {
            return;
        }
        for node in self.members().into_iter().filter(|node| self.is_responsive(*node)).collect::<Vec<_>>() {
            let promise = |(app, view): (u32, &Description)| {
                let successor = Successor::dependable(view).filter(|it| self.numbers[&it.node] == node)?;
                // Without a quorum it could not be withdrawn.
                let has_quorum = self.serving_voters(app, view).count() > view.voters().count() / 2;
                let size = Resources { cpu_millis: 0, ..view.policy.instance };
                has_quorum.then(|| (self.standing(self.numbers[&successor.promise.writer]), size))
            };
            let promises: Vec<_> = self.volume_views().filter_map(promise).collect();
            let free = self.terms(node).total.less(&self.booked_on(node));
            let found = self.volumes.backing.check(self.at, node, free, &promises);
            self.note(Property::Always, Some(node), found);
        }
    }

    /// Keeps the share of the memory that is booked when the faults begin.
    pub(super) fn note_booking(&mut self) {
        let memory = |of: &dyn Fn(u32) -> Resources| self.members().into_iter().map(|node| of(node).memory_bytes).sum();
        let booked = ratio(memory(&|node| self.booked_on(node)), memory(&|node| self.terms(node).total));
        self.volumes.booked = booked;
    }

    pub(super) fn measure_reserves(&self, measures: &mut Measures) {
        let apps = self.volume_apps();
        let reserved = apps.iter().filter(|app| self.promised_successor(**app).is_some()).count();
        measures.note("volume_apps", ratio(apps.len() as u64, u64::from(!apps.is_empty())));
        measures.note("volume_memory_booked", self.volumes.booked);
        measures.note("volume_reserved", ratio(reserved as u64, apps.len() as u64));
    }
}
