//! Tenants who keep deploying and setting secrets, mostly broken ones, and who never wait for the result.

use std::{collections::BTreeMap, time::Duration};

use bocage_protocol::{
    cell::{
        self, TenantAction, TenantCommand,
        rollout::{Intent, Observation, Revision},
    },
    codec,
    command::Command,
    id::{CellId, ContentHash},
    io::Start,
};

use super::{ASK_MAX, Step, Waiting, World};
use crate::{
    Property,
    check::rollouts::{self, label},
    seals,
    tenant::operation,
    world::WORLD,
};

/// The longest pause between two changes. Many come before the previous one has ended.
const PAUSE_MS_MAX: u64 = 12_000;

/// By node and app.
pub(super) type Starts = BTreeMap<(u32, CellId), Started>;

#[derive(Default)]
pub(super) struct Started {
    ordered: Revision,
    is_broken: bool,
    pub(super) seen: Observation,
}

impl World {
    pub(crate) fn add_rollouts(&mut self) {
        self.control().has_rollouts = true;
        self.control_later(WORLD, Duration::from_secs(1), Step::Change);
    }

    pub(in crate::world) fn has_rollouts(&self) -> bool {
        self.control.as_ref().is_some_and(|it| it.has_rollouts)
    }

    pub(super) fn change_apps(&mut self) {
        if self.healed.is_some() {
            return;
        }
        for app in 0..self.apps.len() {
            self.change_app(app);
        }
        let pause = Duration::from_millis(self.control().rng.below(PAUSE_MS_MAX));
        self.control_later(WORLD, pause, Step::Change);
    }

    fn change_app(&mut self, app: usize) {
        let [is_deploy, breaks_release, breaks_secret] = [4, 3, 2].map(|sixths| self.control().rng.below(6) < sixths);
        let this = &self.apps[app];
        let Some((_, now)) = this.newest().filter(|(_, it)| it.rollout().is_some_and(|it| !it.is_first)) else {
            return;
        };
        let pair = if is_deploy { self.at.to_string() } else { rollouts::pair(&now.env).to_owned() };
        let (generation, name) = (now.secrets.key_generation + 1, label(&pair, breaks_secret));
        let secrets = seals::set(generation, this.tenant.keys.public(), now.holders(), (&name, &self.at.to_string()));
        let (mut of_secrets, mut of_release) = (Intent::default(), Intent::default());
        (of_secrets.stages, of_release.secrets) = (is_deploy, Some(ContentHash::of(&codec::encode(&secrets))));
        let mut release = this.release(this.residence());
        release.env = vec![(label(&pair, breaks_release), String::new())];
        self.send_change(app, of_secrets, TenantAction::Secrets(secrets));
        if is_deploy {
            let step = Step::Release(app, Box::new((of_release, TenantAction::Release(Box::new(release)))));
            self.control_later(WORLD, Duration::from_millis(500), step);
        }
    }

    pub(super) fn send_change(&mut self, app: usize, intent: Intent, action: TenantAction) {
        let members = self.members();
        let (index, this) = (self.control().rng.index(members.len()), &self.apps[app]);
        let (Some(index), Some(cell)) = (index, this.cell) else { return };
        let (op, issued) = (operation(&format!("change {} {}", this.name, self.at)), self.wall());
        let command = TenantCommand { tenant: this.tenant.id, cell: Some(cell), op, issued, action };
        let command = cell::Command::Tenant { signed: intent.sign(&this.tenant.keys, command), receipts: Vec::new() };
        self.ask(
            members[index],
            Waiting::Offered,
            Some(op),
            Command::Submit { cell, command: Box::new(command) },
            ASK_MAX,
        );
    }

    pub(super) fn begin_start(&mut self, node: u32, start: &Start) {
        if self.has_rollouts() {
            self.note(Property::Always, Some(node), rollouts::is_whole(start));
        }
        let started = self.control().starts.entry((node, start.instance.cell)).or_default();
        started.ordered = Revision::new(start.release, start.secrets.key_generation);
        started.is_broken = rollouts::is_broken(&start.env, &start.secrets);
    }

    /// Returns whether the start fails. As in the daemon, a later order cancels it.
    pub(in crate::world) fn end_start(&mut self, node: u32, cell: CellId, release: u64, is_bad: bool) -> bool {
        let Some(started) = self.control.as_mut().and_then(|it| it.starts.get_mut(&(node, cell))) else {
            return is_bad;
        };
        if is_bad || started.is_broken || started.ordered.release != release {
            return true;
        }
        started.seen.started = Some(started.ordered);
        self.reconcile(node, cell);
        false
    }
}
