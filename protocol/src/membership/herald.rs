//! An experiment may begin with a mesh that stood long before. Until it stands there is no gossip: each node tells a herald, its driver,
//! what it signs, and he tells all others.
use super::{Membership, broadcast::How, draw::Lot, io::Output, wire::Message};
use crate::{
    record::{Kind, Shared},
    time::Now,
};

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
        self.present = fellow.present.clone();
        self.field = fellow.field.clone();
        self.gates = fellow.gates.clone();
        self.watch.lot = Lot::default();
        self.redraw_abroad_soon(now);
        self.schedule_expiry(now);
    }

    /// The same for one kind of mesh-wide records, which mean nothing to membership itself; both may have links. False, and nothing has
    /// changed, if this node has to hear them itself.
    pub fn take_over(&mut self, now: Now, kind: Kind, fellow: &Self) -> bool {
        let taken = self.heralded.is_some() && self.set.take_over(kind, &fellow.set);
        self.schedule_expiry(now);
        taken
    }

    /// Whether others hear of a record without this node. The herald hears of its own.
    pub(super) fn leaves_to_herald(&mut self, record: &Shared, how: How) -> bool {
        if self.heralded.is_some() && how == How::Own {
            self.outbox.push(Output::Herald(record.clone()));
        }
        self.heralded.is_some() || how == How::Heralded
    }
}
