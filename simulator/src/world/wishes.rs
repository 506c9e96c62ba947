//! What tenants wish after their first release, and say until it is taken: a bad release, which does not start on some nodes, and later a good one;
//! one that [moves](super::moves) its app; [another size](super::sizes), or its end.
use bocage_protocol::{
    cell::{Outcome, TenantAction},
    command::Reply,
    io::Start,
    refusal::Refusal,
};

use super::{Beat, Bug, Event, SECOND, WORLD, Waiting, World, found::App, sizes::End, watch::ASK_MAX};
use crate::{scenario::What, tenant::operation};

/// What a bad release has in its environment.
const BAD: &str = "BAD";
/// A tenant who was refused, or heard nothing, tries again after this.
const AGAIN: u64 = SECOND;

/// What a tenant wishes. How exactly, his [`App`] says when he speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wish {
    /// While a bad release is out that one, else one that starts.
    Release,
    Scale,
    Remove,
}

/// One try to have it taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Said {
    app: u32,
    wish: Wish,
    tries: u32,
    /// [`App::wishes`] when it was said.
    as_of: u32,
}

impl World {
    /// All tenants say it.
    pub(super) fn wish_all(&mut self, wish: Wish) {
        for app in 0..u32::try_from(self.apps.len()).expect("apps are fewer than numbers") {
            self.wish(app, wish);
        }
    }

    /// One says it.
    pub(super) fn wish(&mut self, app: u32, wish: Wish) {
        self.say(Said { app, wish, tries: 0, as_of: 0 });
    }

    /// How many tenants have an app to wish anything of.
    pub(super) fn founded(&self) -> u64 {
        self.apps.iter().filter(|app| app.cell.is_some()).count() as u64
    }

    /// A tenant says it at some node, another one each time.
    pub(super) fn say(&mut self, said: Said) {
        let Said { app, wish, tries, .. } = said;
        let (members, wall) = (self.members(), self.wall());
        let this = &self.apps[app as usize];
        let node = members.get((app.wrapping_mul(7).wrapping_add(tries)) as usize % members.len().max(1)).copied();
        let is_moot = match this.end {
            End::Not => false,
            End::Asked => wish != Wish::Remove,
            End::Taken(_) => true,
        };
        let Some(cell) = this.cell.filter(|_| !is_moot) else { return };
        let Some(node) = node else { return self.say_later(said) };
        if self.bug == Some(Bug::UnspokenWish) && wish != Wish::Release {
            return self.is_granted(said);
        }
        let (word, action) = self.action(this, wish);
        let op = operation(&format!("{word} {} {}", this.name, self.at));
        let command = this.tenant.tells(cell, op, wall, action);
        let waiting = Waiting::Wished(Said { as_of: this.wishes, ..said });
        if wish == Wish::Release {
            let (hash, bytes) = (this.component.0, this.component.1.clone());
            self.host(node).content.insert(hash, bytes);
        }
        self.ask_in_time(node, waiting, Some(op), command, ASK_MAX);
    }

    /// And a word for it.
    fn action(&self, app: &App, wish: Wish) -> (&'static str, TenantAction) {
        let [min, max] = app.instances();
        match wish {
            Wish::Release => {
                let residence = if self.bug == Some(Bug::ForgottenMove) { &app.residences[0] } else { app.residence() };
                let mut release = app.release(residence);
                release.env.extend(self.lasting(What::BadRelease).next().map(|_| (BAD.to_owned(), "1".to_owned())));
                ("release", TenantAction::Release(Box::new(release)))
            }
            Wish::Scale => ("scale", TenantAction::Scale { min, max }),
            Wish::Remove => ("remove", TenantAction::Remove),
        }
    }

    fn say_later(&mut self, said: Said) {
        self.queue.push(self.at + AGAIN, WORLD, Event::Beat(Beat::Wish(Said { tries: said.tries + 1, ..said })));
    }

    pub(super) fn wished(&mut self, said: Said, result: &Result<Reply, Refusal>) {
        let this = &self.apps[said.app as usize];
        let is_done = |outcome: &Outcome| matches!(outcome, Outcome::Released(_) | Outcome::Done);
        // An app ends once: where the answer to that was lost, its tenant looks.
        let has_ended = this.newest().is_some_and(|(_, newest)| newest.removed.is_some());
        let is_taken = matches!(result, Ok(Reply::Applied(applied)) if is_done(&applied.outcome))
            || (said.wish == Wish::Remove && has_ended);
        // It may have been taken after a later one.
        let is_the_last = said.as_of == this.wishes || said.wish == Wish::Remove;
        if said.wish == Wish::Release {
            self.tally.count(if is_taken { "releases" } else { "releases_refused" });
        }
        if is_taken && is_the_last { self.is_granted(said) } else { self.say_later(said) }
    }

    fn is_granted(&mut self, said: Said) {
        match said.wish {
            Wish::Release => {}
            Wish::Scale => self.tally.count("apps_scaled"),
            Wish::Remove => {
                self.tally.count("apps_removed");
                self.apps[said.app as usize].end = End::Taken(self.at);
            }
        }
    }

    /// Whether an instance cannot start on this node because its release is bad.
    pub(super) fn is_bad_here(&mut self, node: u32, start: &Start) -> bool {
        start.env.iter().any(|(name, _)| name == BAD) && self.touch(What::BadRelease, node)
    }
}
