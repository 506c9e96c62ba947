//! Releases after the first: a bad one, which does not start on some nodes, and later a good one; or one that [moves](super::moves) its app.
use bocage_protocol::{
    cell::{self, Outcome, TenantAction, TenantCommand},
    command::{Command, Reply},
    id::{OpId, SessionId},
    identity::Signed,
    io::Start,
    refusal::Refusal,
};

use super::{Beat, Bug, Event, SECOND, WORLD, Waiting, World, watch::ASK_MAX};
use crate::{host::Daemon, scenario::What};

/// What a bad release has in its environment.
const BAD: &str = "BAD";
/// A tenant whose release was refused, or who heard nothing, tries again after this.
const AGAIN: u64 = SECOND;

impl<D: Daemon> World<D> {
    /// All tenants deploy: while a bad release is out that one, else one that starts.
    pub(super) fn release_all(&mut self) {
        for app in 0..u32::try_from(self.apps.len()).expect("apps are fewer than numbers") {
            self.release(app, 0);
        }
    }

    /// A tenant deploys at some node, another one each time.
    pub(super) fn release(&mut self, app: u32, tries: u32) {
        let (members, wall) = (self.members(), self.wall());
        let this = &self.apps[app as usize];
        let node = members.get((app.wrapping_mul(7).wrapping_add(tries)) as usize % members.len().max(1)).copied();
        let Some(cell) = this.cell else { return };
        let Some(node) = node else { return self.release_later(app, tries) };
        let residence = if self.bug == Some(Bug::ForgottenMove) { &this.residences[0] } else { this.residence() };
        let (mut release, moves) = (this.release(residence), this.residences.len());
        release.env.extend(self.lasting(What::BadRelease).next().map(|_| (BAD.to_owned(), "1".to_owned())));
        let (_, tenant) = self.population.tenant(&this.name);
        let op = OpId { session: SessionId::of(format!("release {} {}", this.name, self.at).as_bytes()), seq: 1 };
        let statement = TenantCommand {
            tenant: tenant.open().expect("made by this world").tenant(),
            cell: Some(cell),
            op,
            issued: wall,
            action: TenantAction::Release(Box::new(release)),
        };
        let signed = Signed::seal(this.keys(), &statement);
        let (hash, bytes) = (this.component.0, this.component.1.clone());
        self.host(node).content.insert(hash, bytes);
        let command = Box::new(cell::Command::Tenant { signed, receipts: Vec::new() });
        self.ask_in_time(
            node,
            Waiting::Released { app, tries, moves },
            Some(op),
            Command::Submit { cell, command },
            ASK_MAX,
        );
    }

    fn release_later(&mut self, app: u32, tries: u32) {
        self.queue.push(self.at + AGAIN, WORLD, Event::Beat(Beat::Release { app, tries: tries + 1 }));
    }

    /// `moves`: so many residences the app had when it was asked for.
    pub(super) fn released(&mut self, app: u32, tries: u32, moves: usize, result: &Result<Reply, Refusal>) {
        let is_taken = matches!(result, Ok(Reply::Applied(applied)) if matches!(applied.outcome, Outcome::Released(_)));
        self.tally.count(if is_taken { "releases" } else { "releases_refused" });
        // It may have been taken after a later one.
        if !is_taken || moves != self.apps[app as usize].residences.len() {
            self.release_later(app, tries);
        }
    }

    /// Whether an instance cannot start on this node because its release is bad.
    pub(super) fn is_bad_here(&mut self, node: u32, start: &Start) -> bool {
        start.env.iter().any(|(name, _)| name == BAD) && self.touch(What::BadRelease, node)
    }
}
