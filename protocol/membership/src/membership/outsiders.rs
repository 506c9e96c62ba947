//! What passes between members of the mesh and those whose operator is not admitted: only what makes an outsider a member,
//! and in bounds. An outsider is no neighbour, watches nobody, is watched by nobody, and nothing that it says is kept but
//! its own request to be admitted. So a thousand keys made on the spot weigh nothing.
use std::time::Duration;

use bocage_base::{id::NodeId, time::Now};

use super::{
    Link, Membership, Timer,
    broadcast::GIVEN_MAX,
    wire::{Message, Parcel},
};
use crate::{
    identity::Admitted,
    record::{Header, Kind, Settled, Shared, Standing, Tier},
};

impl Membership {
    /// Who counts is another set from now on.
    pub(super) fn on_counted(&mut self, now: Now, admitted: Admitted) {
        let was_outside = self.is_outside();
        let gone = self.set.count_only(admitted);
        self.own.outside = self.is_outside();
        for record in gone {
            self.ended(now, record);
        }
        let strangers: Vec<NodeId> =
            self.overlay.active.keys().copied().filter(|node| self.set.is_outsider(node)).collect();
        for node in strangers {
            self.send(node, Message::Part);
            self.drop_neighbour(node);
        }
        if was_outside && !self.is_outside() {
            self.overlay.failed.clear();
            self.publish_presence(now);
        }
        // Not at once: a node that just started has not said yet where it is, and says nothing else before that.
        self.wake(Timer::Renew, now.instant, "who counts has changed");
        self.fill_now(now);
    }

    /// Whether this node's own operator is not admitted.
    pub(super) fn is_outside(&self) -> bool {
        !self.set.admitted().counts(&self.operator)
    }

    /// Links to members. Whoever picks among links picks among these: anybody can make many of the others, under any law.
    pub(super) fn member_links(&self) -> impl Iterator<Item = (&NodeId, &Link)> {
        self.links.iter().filter(|(node, link)| !link.was_outside || !self.set.is_outsider(node))
    }

    fn is_between(&self, node: NodeId) -> bool {
        self.is_outside() || self.set.is_outsider(&node) || self.links.get(&node).is_some_and(|link| link.was_outside)
    }

    /// A node asks for a neighbour: so it knows that it is a member.
    pub(super) fn has_come_in(&mut self, node: NodeId) {
        if let Some(link) = self.links.get_mut(&node) {
            link.was_outside = false;
        }
    }

    /// A link between a member and an outsider: each tells the other what it knows of the charter. A member who counts this node
    /// already sees no need to; but he answers a comparison.
    pub(super) fn greet_outsider(&mut self, now: Now, node: NodeId) {
        if self.is_outside() {
            self.compare(node, Settled::with_young(now.wall));
        }
        // What it says with a wrong clock would be believed by some and not by others.
        if self.is_between(node) && !self.own.clock_off {
            // Admissions are judged by the charter.
            let told = self.set.of_kind(Tier::Mesh, Kind::CHARTER).chain(self.set.of_kind(Tier::Mesh, Kind::OPERATOR));
            let parcels = told.take(GIVEN_MAX).map(|known| Parcel(known.clone())).collect();
            self.send_found(node, parcels);
        }
    }

    /// An outsider says its request again: it may have been lost, refused for a clock, or held back.
    pub(super) fn ask_again(&mut self, to: NodeId) {
        if self.is_outside() && !self.own.clock_off {
            let own = self.set.of_kind(Tier::Mesh, Kind::OPERATOR).filter(|known| known.signer().0 == self.me.0);
            self.send_found(to, own.map(|known| Parcel(known.clone())).collect());
        }
    }

    /// A member has given papers in a record that is refused here. There it outranks the one that is in force here, so repair would never
    /// bring him that: and whoever is voted out could hide it, by saying the motion anew without its ballots.
    pub(super) fn show_papers_in_force(&mut self, now: Now, to: NodeId, refused: &Shared) {
        if !refused.body.kind.carries_statements() || self.set.is_outsider(&to) {
            return;
        }
        let Some(ours) = self.set.find(Tier::Mesh, refused.body.kind, refused.body.subject).cloned() else { return };
        let has_time = self.links.get_mut(&to).is_some_and(|link| link.answers.admits(now.instant, Duration::ZERO));
        if has_time && ours.body.content != refused.body.content {
            self.send_found(to, vec![Parcel(ours)]);
        }
    }

    /// The trees do not reach outsiders, nor do they begin at one.
    pub(super) fn tell_outsiders(&mut self, record: &Shared, from: Option<NodeId>) {
        if !record.body.kind.carries_statements() || self.set.tier(record.body.scope) != Tier::Mesh {
            return;
        }
        let to: Vec<NodeId> =
            self.links.keys().copied().filter(|node| Some(*node) != from && self.is_between(*node)).collect();
        for node in to {
            self.send(node, Message::Found(vec![Parcel(record.clone())]));
        }
    }

    /// Any linked node, if none is a member as far as this one knows. They may all be, under a charter that it has missed: then they
    /// count this node, tell it nothing unasked, and answer a comparison.
    pub(super) fn anybody_if_alone(&mut self) -> Option<NodeId> {
        if self.member_links().next().is_some() {
            return None;
        }
        self.links.keys().nth(self.rng.index(self.links.len())?).copied()
    }

    /// Of what such a one holds only papers are of use: they prove themselves.
    pub(super) fn fetch_papers(&mut self, from: NodeId, headers: &[Header]) {
        let is_wanted = |it: &&Header| it.kind.carries_statements() && self.set.standing(it) == Standing::Lacking;
        let wanted: Vec<Header> = headers.iter().filter(is_wanted).copied().collect();
        if !wanted.is_empty() {
            self.send(from, Message::Fetch(wanted));
        }
    }

    /// What an outsider may say here.
    pub(super) fn hears_from_outsider(&self, from: NodeId, message: &Message) -> bool {
        let was_asked = matches!(message, Message::Have { .. }) && self.compared_stranger == Some(from);
        was_asked || matches!(message, Message::Records(_) | Message::Found(_) | Message::Ping(_) | Message::Ack(_))
    }
}
