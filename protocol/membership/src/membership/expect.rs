//! What a step is going to read, for a driver of many nodes: see [`bocage_base::prefetch`]. What is left out here is merely waited for.
use bocage_base::prefetch::prefetch;

use super::{Membership, Timer, tree::Tree, wire::Message};

impl Membership {
    /// This message comes soon; without one, the timeout. It reads the membership itself, which had better be fetched already.
    pub fn prefetch(&self, coming: Option<&Message>) {
        self.links.prefetch();
        self.overlay.active.prefetch();
        match (coming, self.agenda.first_key()) {
            (Some(Message::Beat { tier, .. } | Message::Graft(tier) | Message::Prune(tier)), _) => {
                self.trees.eager.prefetch();
                self.shape[*tier as usize].prefetch();
            }
            (Some(Message::Records(parcels) | Message::Found(parcels)), _) => {
                prefetch(parcels.as_slice());
                self.set.prefetch_for_records();
                self.trees.prefetch();
                self.watch.drawn.prefetch();
                self.shape.iter().for_each(Tree::prefetch);
            }
            (Some(Message::Announce(headers)), _) => {
                prefetch(headers.as_slice());
                self.set.prefetch_for_headers();
            }
            (Some(Message::Digest { sums, .. }), _) => {
                prefetch(sums.as_slice());
                self.set.prefetch_for_digest();
            }
            (None, Some(Timer::Repair)) => {
                self.watch.drawn.prefetch();
                self.set.prefetch_for_digest();
            }
            (
                Some(
                    Message::Neighbour { contacts, .. }
                    | Message::Welcome { contacts, .. }
                    | Message::Shuffle { contacts, .. },
                ),
                _,
            ) => {
                prefetch(contacts.as_slice());
                self.overlay.contacts.prefetch();
            }
            (None, Some(Timer::Fill | Timer::Shuffle | Timer::Cache)) => self.overlay.contacts.prefetch(),
            _ => {}
        }
    }
}
