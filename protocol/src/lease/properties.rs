//! What must be true of the leases.
use super::{Asked, Due, Leases, held::Phase};
use crate::{
    id::CellId,
    property::{Properties, Rare, Witness},
};

impl Properties for Leases {
    fn properties(&self, witness: &mut dyn Witness) {
        for (instance, held) in &self.held {
            let seen = self.cells.get(&instance.cell);
            witness.always("the cell of a lease is known", instance, seen.is_some());
            let is_renewed = self.sleeps(instance.cell) || self.agenda.has(&Due::Instance(*instance));
            witness.always("a lease is renewed unless its cell sleeps", instance, is_renewed);
            let looks = |asked: &Asked| matches!(asked, Asked::Look(cell) if *cell == instance.cell);
            let is_looked_at = seen.is_none_or(|seen| !seen.looking) || self.asked.values().any(looks);
            witness.always("who waits for a look at a cell has asked for one", instance, is_looked_at);
            witness.sometimes(Rare::InstanceLocked, matches!(held.phase, Phase::Locked));
            witness.sometimes(Rare::InstanceLetsGo, held.lets_go);
        }
        let is_watched = |cell: &CellId| self.cells.contains_key(cell) && self.agenda.has(&Due::Founders(*cell));
        witness.always_each("the founders of a cell that has not begun will be asked", self.unborn.keys(), is_watched);
        witness.always_each("waiting writes have a timer", self.writes.waiting.keys(), |it| {
            self.agenda.has(&Due::Writes(*it))
        });
        witness.eventually("what is asked for a lease is answered", &self.asked);
    }
}
