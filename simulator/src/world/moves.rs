//! Tenants move their apps under other laws; in the end all stands there, and no replica or instance is left behind.
use std::collections::BTreeSet;

use bocage_protocol::{
    command::{Command, Reply},
    refusal::Refusal,
    resources::Jurisdiction,
};

use super::{Beat, Event, SECOND, WORLD, Waiting, World, found::App, watch::ASK_MAX, wishes::Wish};
use crate::{check::residence, report::Property, scenario::Residence};

impl World {
    /// All tenants deploy what is to stand there; how many they are.
    pub(super) fn move_all(&mut self, to: &Residence) -> u64 {
        let over = self.stood.unwrap_or(0) + (self.scenario.duration_s + self.scenario.settle_s) * SECOND;
        for (app, this) in (0..).zip(&mut self.apps) {
            if this.residences.len() == 1 && self.scenario.check.residence {
                self.queue.push(over.saturating_sub(SECOND).max(self.at), WORLD, Event::Beat(Beat::Search { app }));
            }
            this.residences.push(to.clone());
            this.wishes += 1;
        }
        self.wish_all(Wish::Release);
        self.founded()
    }

    /// Asks the nodes that an app has no business on, and that its cell does not count on for want of others.
    pub(super) fn search(&mut self, app: u32) {
        let this = &self.apps[app as usize];
        let Some((_, newest)) = this.newest().filter(|_| !self.checks.convergence.is_excused(&this.name)) else {
            return;
        };
        let (cell, holders) = (newest.cell, newest.holders());
        let is_left = |node: &u32| {
            let law = self.network.place(*node).jurisdiction;
            !this.residence().allows(law) && !holders.contains_key(&self.hosts[*node as usize].id)
        };
        for node in self.honest().into_iter().filter(is_left).collect::<Vec<_>>() {
            self.ask(node, Waiting::Searched { app }, None, Command::Cells(Some(cell)), ASK_MAX);
        }
    }

    pub(super) fn searched(&mut self, node: u32, app: u32, result: &Result<Reply, Refusal>) {
        let this = &self.apps[app as usize];
        let runs = self.hosts[node as usize].instances.keys().any(|instance| Some(instance.cell) == this.cell);
        if runs || matches!(result, Ok(Reply::Cells(held)) if !held.is_empty()) {
            let law = self.network.place(node).jurisdiction;
            let what = format!("it still holds a part of app {}, which has left {law}", this.name);
            self.violated(Property::Residence, Some(node), what);
        }
    }

    pub(super) fn end_residence(&mut self) {
        let honest = self.honest();
        let operators = |picks: &dyn Fn(Jurisdiction) -> bool| {
            let nodes = honest.iter().map(|node| self.network.place(*node));
            let able = nodes.filter(|place| picks(place.jurisdiction));
            able.map(|place| place.operator).collect::<BTreeSet<_>>().len()
        };
        let owes = |app: &&App| {
            let is_asked = app.residences.len() > 1 || app.residence().home_cut.is_some();
            is_asked && self.scenario.check.residence && !self.checks.convergence.is_excused(&app.name)
        };
        let judged = |app: &App| residence::ended(&app.newest()?.1, app.residence(), operators).err();
        for what in self.apps.iter().filter(owes).filter_map(judged).collect::<Vec<_>>() {
            self.violated(Property::Residence, None, what);
        }
    }

    /// Whether an app may want the vote of a node elsewhere, however well that is: as one of its releases did, while it lasted.
    pub(super) fn may_move_from(&self, app: &App, node: u32) -> bool {
        let law = self.network.place(node).jurisdiction;
        // Without a move the checker knows by itself what `home_cut` asks for.
        let has_moved = app.residences.len() > 1;
        let is_beyond = |it: &Residence| has_moved && it.home_cut.is_some_and(|side| side != law);
        app.residences.iter().any(|it| !it.is_home(law) || is_beyond(it))
    }
}
