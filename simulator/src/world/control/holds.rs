//! A billing hoster that keeps holding and releasing every app. Each directive reaches only some of the nodes.

use std::{collections::BTreeMap, time::Duration};

use bocage_protocol::{
    app::contract::Facts,
    cell::{
        self, Description, HostAction, HostReport,
        billing::{Acceptance, Action, Clauses, Invitation, Mandate, Sponsorship, Terms},
        contract::{Directive, Takedown},
    },
    command::Command,
    id::CellId,
    identity::{Lineage, Signed},
};

use super::{ASK_MAX, Step, Waiting, World};
use crate::{Property, world::WORLD};

const HOSTER: usize = 0;
/// The longest pause between two directives.
const DIRECTIVE_PAUSE_MS_MAX: u64 = 8_000;

#[derive(Default)]
pub(super) struct Holds {
    /// Of the newest directive. Those with an odd one hold the app.
    serial: u64,
    /// By node and app. They survive a crash, as on the daemon's disk.
    received: BTreeMap<(u32, CellId), Signed<Directive>>,
}

impl Holds {
    pub(super) fn facts(&self, node: u32, cell: CellId) -> Facts {
        let mut facts = Facts::default();
        facts.directive = self.received.get(&(node, cell)).cloned();
        facts
    }

    pub(super) fn undelivered(&self, app: &Description) -> Option<String> {
        let applied = app.contract()?.serial;
        (applied != self.serial).then(|| format!("{} is at directive {applied} of {}", app.app, self.serial))
    }
}

impl World {
    pub(crate) fn add_holds(&mut self) {
        self.control().holds = Some(Holds::default());
        self.control_later(WORLD, Duration::from_secs(1), Step::Direct);
    }

    /// The last directive releases the apps, and reaches every node.
    pub(super) fn direct_apps(&mut self) {
        let (is_last, holds) = (self.healed.is_some(), self.control().holds.get_or_insert_default());
        holds.serial = (holds.serial + 1).next_multiple_of(if is_last { 2 } else { 1 });
        let serial = holds.serial;
        for index in 0..self.apps.len() {
            let Some(app) = self.apps[index].newest().map(|(_, it)| Description::clone(it)) else { continue };
            self.name_hoster(index, &app);
            let (hoster, mut directive) = (&self.hosts[HOSTER].identity, Directive::default());
            let hold = hoster.seal(&Takedown::hold(app.tenant, None, "abuse".into(), self.wall()));
            (directive.tenant, directive.serial) = (app.tenant, serial);
            directive.holds.extend((serial % 2 == 1).then_some(hold));
            let directive = hoster.seal(&directive);
            for node in self.members() {
                if self.runs(node) && (is_last || self.control().rng.below(2) == 0) {
                    self.control().holds.get_or_insert_default().received.insert((node, app.cell), directive.clone());
                    self.reconcile(node, app.cell);
                }
            }
        }
        if !is_last {
            let pause = Duration::from_millis(self.control().rng.below(DIRECTIVE_PAUSE_MS_MAX));
            self.control_later(WORLD, pause, Step::Direct);
        }
    }

    /// An app is stopped exactly while the last directive that it applied holds it.
    pub(super) fn check_hold(&mut self, node: u32, app: &Description) {
        let Some(serial) = app.contract().map(|it| it.serial).filter(|it| *it > 0) else { return };
        let (is_held, max) = (serial % 2 == 1, app.policy.scale.max);
        if is_held {
            self.tally.count("holds_seen");
        }
        let found = (is_held != (max == 0)).then(|| format!("{} has max = {max} at directive {serial}", app.app));
        self.note(Property::Always, Some(node), found.map_or(Ok(()), Err));
    }

    fn name_hoster(&mut self, index: usize, app: &Description) {
        let leader = app.leader.and_then(|it| self.numbers.get(&it).copied());
        let Some(node) = leader.filter(|it| self.runs(*it) && app.account().is_none()) else { return };
        let (hoster, tenant, mut clauses) =
            (&self.hosts[HOSTER].identity, &self.apps[index].tenant, Clauses::default());
        clauses.may_hold = true;
        let invitation = Invitation { key: tenant.keys.public(), notice: Duration::ZERO, issued: self.wall() };
        let sponsorship = Some(Sponsorship {
            certificate: hoster.signed_certificate().clone(),
            invitation: clauses.seal(hoster, &invitation),
            acceptance: Signed::seal(&tenant.keys, &Acceptance { tenant: tenant.id }),
        });
        let terms = Terms { cell: app.cell, serial: 1, voters: Vec::new(), budget: None, sponsorship };
        let lineage = Lineage::first(tenant.genesis.open().expect("the simulator signed it"));
        let agree = Action::Agree(Mandate { tenant: lineage, terms: Signed::seal(&tenant.keys, &terms) });
        let report = HostReport { cell: app.cell, line: app.line, action: HostAction::Billing(Box::new(agree)) };
        let command = Box::new(cell::Command::Report(self.hosts[node as usize].identity.seal(&report)));
        self.ask(node, Waiting::Offered, None, Command::Submit { cell: app.cell, command }, ASK_MAX);
    }
}
