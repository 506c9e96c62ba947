//! Secrets: tenants set them again and again while nodes come and go, holders seal them for others, and no instance starts
//! without those that its release has.
use bocage_protocol::{
    cell::{Answer, Answered, Barrier, Outcome, Query, TenantAction},
    command::{Command, Reply},
    id::CellId,
    io::{Input, Seal, Start},
    refusal::Refusal,
};

use super::{Beat, Event, MILLI, SECOND, WORLD, Waiting, World, sizes::End, watch::ASK_MAX};
use crate::{report::Property, seals, tenant::operation};

/// What a guest finds it under.
const NAME: &str = "TOKEN";
/// A tenant sets it anew so often.
const EVERY: u64 = 15 * SECOND;
/// Or tries again after this.
const AGAIN: u64 = SECOND;
/// Sealing takes so long.
const SEAL: u64 = MILLI;

/// The value that a tenant sets with its word of this number.
fn value(cell: CellId, generation: u64) -> String {
    format!("word {generation} on {cell}")
}

impl World {
    pub(super) fn secret_later(&mut self, app: u32, after: u64) {
        let this = &self.apps[app as usize];
        if this.has_secrets() && this.end == End::Not && self.healed.is_none() {
            self.queue.push(self.at + after, WORLD, Event::Beat(Beat::Secret { app }));
        }
    }

    /// A tenant looks at who holds its app.
    pub(super) fn secret(&mut self, app: u32) {
        let running = self.members();
        let Some(cell) = self.apps[app as usize].cell else { return };
        let Some(index) = self.streams.runtime.index(running.len()) else { return self.secret_later(app, AGAIN) };
        self.read_holders(running[index], app, cell);
    }

    fn read_holders(&mut self, node: u32, app: u32, cell: CellId) {
        let command = Command::Read { cell, barrier: Barrier::Linear, queries: vec![Query::Describe] };
        self.ask(node, Waiting::Holders { app }, None, command, ASK_MAX);
    }

    /// And seals a new value to them.
    pub(super) fn holders(&mut self, node: u32, app: u32, result: Result<Reply, Refusal>) {
        let Ok(Reply::Answered(Answered { answers, .. })) = result else { return self.secret_later(app, AGAIN) };
        let Some(Answer::Description(description)) = answers.into_iter().next() else { return };
        if !description.is_readable_by(self.hosts[node as usize].id) {
            // The daemon forwards the tenant's request to the leader.
            let leads = |node: &u32| Some(self.hosts[*node as usize].id) == description.leader;
            let leader = self.members().into_iter().filter(|other| *other != node).find(leads);
            let Some(leader) = leader else { return self.secret_later(app, AGAIN) };
            return self.read_holders(leader, app, description.cell);
        }
        let (this, wall) = (&self.apps[app as usize], self.wall());
        let (cell, generation) = (description.cell, description.secrets.key_generation + 1);
        let value = value(cell, generation);
        let secrets = seals::set(generation, this.tenant.keys.public(), description.holders(), (NAME, &value));
        let op = operation(&format!("secret {} {}", this.name, self.at));
        let command = this.tenant.tells(cell, op, wall, TenantAction::Secrets(secrets));
        self.ask(node, Waiting::SecretSet { app }, Some(op), command, ASK_MAX);
    }

    pub(super) fn secret_set(&mut self, app: u32, result: &Result<Reply, Refusal>) {
        let done = matches!(result, Ok(Reply::Applied(applied)) if applied.outcome == Outcome::Done);
        self.tally.count(if done { "secrets_set" } else { "secrets_refused" });
        self.secret_later(app, if done { EVERY } else { AGAIN });
    }

    /// A holder seals for others.
    pub(super) fn seal(&mut self, node: u32, order: &Seal) {
        let identity = &self.hosts[node as usize].identity;
        let Some(wrapping) = seals::care(order, identity.node(), identity.certificate().sealing) else { return };
        self.tally.count(if order.care.rotate { "data_keys_rotated" } else { "data_keys_wrapped" });
        self.later(node, SEAL, Input::Sealed { cell: order.cell, key: order.secrets.key(), wrapping });
    }

    /// An instance starts: it reads what its tenant set.
    pub(super) fn starts_with_secrets(&mut self, node: u32, start: &Start) {
        // Those of a run with rollouts have a check of their own.
        if start.secrets.values.is_empty() || self.has_rollouts() {
            return;
        }
        let identity = &self.hosts[node as usize].identity;
        let (cell, generation) = (start.instance.cell, start.secrets.key_generation);
        let value = value(cell, generation);
        let read = seals::opened(&start.secrets, identity.node(), identity.certificate().sealing);
        if read.is_none_or(|read| read != [(NAME, value.as_bytes())]) {
            let what = format!("an instance of {cell:?} started without what its tenant set by word {generation}");
            self.violated(Property::Secrets, Some(node), what);
        }
        self.tally.count("starts_with_secrets");
    }

    /// In the end all who hold an app open its secrets, and nobody else does.
    pub(super) fn end_secrets(&mut self) {
        let mut wrong = Vec::new();
        for app in self.apps.iter().filter(|app| app.has_secrets()) {
            let Some((_, newest)) = app.newest().filter(|_| !self.checks.convergence.is_excused(&app.name)) else {
                continue;
            };
            if newest.secrets.values.is_empty() {
                continue;
            }
            let holders = newest.holders();
            for (node, host) in self.hosts.iter().enumerate() {
                let (id, key) = (host.identity.node(), host.identity.certificate().sealing);
                let (opens, holds) = (seals::opened(&newest.secrets, id, key).is_some(), holders.contains_key(&id));
                if opens != holds {
                    let app = &app.name;
                    wrong.push(format!("app {app}: node {node} holds it: {holds}; it opens its secrets: {opens}"));
                }
            }
        }
        for what in wrong {
            self.violated(Property::Secrets, None, what);
        }
    }
}
