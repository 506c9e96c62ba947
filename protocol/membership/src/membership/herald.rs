//! An experiment may begin with a mesh that stood long before. Until it stands there is no gossip: each node tells a herald, its driver,
//! what it signs, and he tells all others.
use bocage_base::time::Now;

use super::{
    Membership,
    broadcast::How,
    draw::Lot,
    io::{Output, Presence},
    wire::Message,
};
use crate::record::{Kind, Shared, Tier};

impl Membership {
    /// The herald brings what others said. If he comes no more, this node gossips from now on.
    pub(super) fn on_herald(&mut self, now: Now, message: Message, among: Option<u32>) {
        self.heralded = among;
        let Message::Found(parcels) = message else { return };
        self.take(now, self.me, parcels, How::Heralded);
    }

    /// Knows from now on what a fellow of its jurisdiction knows, to whom the herald has told all that either said: what comes of hearing it
    /// too, at a cost that hardly grows with the records. Nothing is put out, so whoever listens to this membership has to do likewise.
    ///
    /// # Panics
    /// If one of them has a link or gossips, or they are of different jurisdictions.
    pub fn know_as(&mut self, now: Now, fellow: &Self) {
        let waits = |it: &Self| it.heralded.is_some() && it.links.is_empty();
        assert!(waits(self) && waits(fellow) && self.home == fellow.home, "both know only what a herald told them");
        self.set = fellow.set.clone();
        self.gates = fellow.gates.clone();
        self.take_presences_over(fellow);
        self.redraw_abroad_soon(now);
        self.schedule_expiry(now);
    }

    /// The same for presences and offers of this jurisdiction, or for one kind of mesh-wide records; both may have links. False, and nothing
    /// has changed, if this node has to hear them itself.
    pub fn take_over(&mut self, now: Now, kind: Kind, fellow: &Self) -> bool {
        let may = self.heralded.is_some() && (kind != Kind::PRESENCE || (self.is_plain() && fellow.is_plain()));
        let tier = if [Kind::PRESENCE, Kind::OFFER].contains(&kind) { Tier::Home } else { Tier::Mesh };
        if !may || !self.set.take_over(tier, kind, &fellow.set) {
            return false;
        }
        if kind == Kind::PRESENCE {
            self.fill_if_small(now);
            self.redraw_soon(now);
            self.take_presences_over(fellow);
        }
        self.schedule_expiry(now);
        true
    }

    /// Whether presences mean no more here than who is there, and where: nobody is judged yet or known from abroad, relays or drains.
    fn is_plain(&self) -> bool {
        let mut said = self.set.of_kind(Tier::Home, Kind::PRESENCE).filter_map(|it| it.says::<Presence>());
        self.detector.is_none()
            && self.tally.down() == 0
            && self.present.len() == self.field.len()
            && said.all(|it| it.relays.is_none() && it.draining.is_none())
    }

    fn take_presences_over(&mut self, fellow: &Self) {
        self.present = fellow.present.clone();
        self.field = fellow.field.clone();
        self.watch.lot = Lot::default();
    }

    /// Whether others hear of a record without this node. The herald hears of its own.
    pub(super) fn leaves_to_herald(&mut self, record: &Shared, how: How) -> bool {
        if self.heralded.is_some() && how == How::Own {
            self.outbox.push(Output::Herald(record.clone()));
        }
        self.heralded.is_some() || how == How::Heralded
    }
}
