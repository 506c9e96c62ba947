//! Whether the node can serve apps. One broken app does not make it unready.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use bocage_protocol::{app::Kind, cell::Description, command::NodeStatus, reach::CLOCK_OFF_MAX, refusal::Refusal};

use super::{Hoster, operators, usage};
use crate::settings::wall;

/// After a start, the node is unready until its components run, but for no longer than this.
const WARM_UP_MAX: Duration = Duration::from_secs(30);

impl Hoster {
    /// Why the node cannot serve. Empty if it can.
    pub(crate) async fn obstacles(&self) -> Vec<String> {
        self.find_obstacles().await.unwrap_or_else(|refusal| vec![refusal.detail])
    }

    /// The obstacles that the state machine's status shows by itself.
    pub(crate) fn faults(status: &NodeStatus) -> Vec<String> {
        let is_clock_off = Duration::from_millis(status.clock_off_ms.unsigned_abs()) > CLOCK_OFF_MAX;
        let faults = [
            status.disk.as_ref().map(|fault| format!("{fault}: restart the node once it is repaired")),
            is_clock_off.then(|| format!("this clock is {} ms off its peers' median", status.clock_off_ms)),
            (status.keys.certificate_expires <= wall()).then(|| "the node's certificate has expired".into()),
            status.keys.void.as_ref().map(|why| format!("the node's certificate is no longer valid: {why}")),
        ];
        faults.into_iter().flatten().collect()
    }

    async fn find_obstacles(&self) -> Result<Vec<String>, Refusal> {
        let status = self.status().await?;
        let mut found = Self::faults(&status);
        if self.leaving.is_parting() {
            found.push("the node is shutting down".into());
        }
        if !self.is_member().await? {
            found.push("the node's operator is not a member of the mesh".into());
        }
        if status.peers.is_empty()
            && self.expects_peers().await?
            && !self.descriptions().await?.iter().any(|app| self.is_only_voter(app))
        {
            found.push("no peer is connected, so no app has a quorum here".into());
        }
        if self.is_warming_up().await? {
            found.push("instances are starting".into());
        }
        Ok(found)
    }

    pub(crate) async fn is_member(&self) -> Result<bool, Refusal> {
        Ok(self.roll().await?.counts)
    }

    /// False for a founder whom nobody has joined.
    pub(crate) async fn expects_peers(&self) -> Result<bool, Refusal> {
        Ok(self.has_bootstrap
            || operators(&*self.roll().await?) > 1
            || !self.descriptions().await?.iter().all(|app| self.is_only_voter(app)))
    }

    fn is_only_voter(&self, app: &Description) -> bool {
        app.voters().all(|voter| voter == self.host.apps.me)
    }

    async fn is_warming_up(&self) -> Result<bool, Refusal> {
        if self.has_warmed_up.load(Relaxed) || self.started.elapsed() > WARM_UP_MAX {
            return Ok(false);
        }
        let apps = self.descriptions().await?;
        let is_starting = (apps.iter().filter(|app| Kind::of_app(app) == Kind::Component))
            .flat_map(|app| self.leases(app))
            .any(|lease| matches!(usage::state(lease), "starting" | "running") && !self.wasm.runs(lease.instance));
        self.has_warmed_up.fetch_or(!is_starting, Relaxed);
        Ok(is_starting)
    }
}
