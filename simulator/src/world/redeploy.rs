//! Tenants deploy again as `bocage deploy` does: they ask a node whether it knows their app, upload, and then bring a release to that cell or have
//! one founded. A node that has just started knows no app, and a second cell would take the host from the first, with nothing in its stores.
use bocage_protocol::{
    command::{Command, Reply},
    refusal::Refusal,
};

use super::{Beat, Event, MILLI, SECOND, WORLD, Waiting, World, watch::ASK_MAX, wishes::Wish};
use crate::report::Property;

/// A script that was refused, or reached nobody, begins again after this.
const AGAIN: u64 = 100 * MILLI;
/// Between its look and its deploy.
const UPLOAD: u64 = SECOND;

/// A tenant's script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Redeploy {
    app: u32,
    /// The one that it asks.
    node: u32,
    /// It was told that there is no such app.
    founds: bool,
}

impl World {
    /// Each tenant begins at one of these nodes; how many do.
    pub(super) fn redeploy_all(&mut self, nodes: &[u32]) -> u64 {
        let apps = u32::try_from(self.apps.len()).expect("apps are fewer than numbers");
        for (app, node) in (0..apps).zip(nodes.iter().copied().cycle()) {
            self.redeploy(Redeploy { app, node, founds: false });
        }
        if nodes.is_empty() { 0 } else { self.founded() }
    }

    pub(super) fn redeploy(&mut self, script: Redeploy) {
        let Redeploy { app, node, founds } = script;
        let this = &self.apps[app as usize];
        if this.cell.is_none() || !this.is_wanted() {
            return;
        }
        if !self.runs(node) {
            return self.redeploy_later(Redeploy { founds: false, ..script }, AGAIN);
        }
        if founds {
            return self.have_founded(app, node, Waiting::Redeployed(script));
        }
        let command = Command::Apps { tenant: this.tenant.id, app: Some(this.name.clone()) };
        self.ask_in_time(node, Waiting::Redeployed(script), None, command, ASK_MAX);
    }

    fn redeploy_later(&mut self, script: Redeploy, after: u64) {
        self.queue.push(self.at + after, WORLD, Event::Beat(Beat::Redeploy(script)));
    }

    pub(super) fn redeployed(&mut self, script: Redeploy, result: Result<Reply, Refusal>) {
        match result {
            Ok(Reply::Apps(apps)) if apps.is_empty() => {
                self.redeploy_later(Redeploy { founds: true, ..script }, UPLOAD);
            }
            Ok(Reply::Apps(_)) => self.wish(script.app, Wish::Release),
            Ok(_) => {
                let what = format!("app {} was founded a second time", self.apps[script.app as usize].name);
                self.violated(Property::Founding, Some(script.node), what);
            }
            Err(refusal) => {
                self.tally.refused(&refusal);
                self.redeploy_later(Redeploy { founds: false, ..script }, AGAIN);
            }
        }
    }
}
