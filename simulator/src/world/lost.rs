//! Apps that nothing can bring back: the faults destroyed a majority of a cell's disks, and whoever ran there never returns.
//! Only recovery could help, which the protocol does not know yet; so no run is held to account for them, and the report
//! counts them.
use bocage_protocol::id::NodeId;

use super::{World, found::App, watch::DESCRIBE_EVERY};
use crate::host::{Daemon, State};

impl<D: Daemon> World<D> {
    pub(super) fn excuse_lost_apps(&mut self) {
        let lost: Vec<String> = self.apps.iter().filter(|app| self.is_lost(app)).map(|app| app.name.clone()).collect();
        for app in lost {
            self.checks.convergence.excuse(&app);
        }
    }

    /// Whether most voters of its cell are gone for ever, by the newest that was heard of it. Whoever survives was asked
    /// again since the last fault, so that what is held against the app is not an old list.
    fn is_lost(&self, app: &App) -> bool {
        let Some(((_, newest), healed)) = app.newest().zip(self.healed) else { return false };
        let number = |node| self.numbers.get(&node).copied();
        let is_gone = |node: &NodeId| number(*node).is_some_and(|it| self.hosts[it as usize].state == State::Gone);
        let (gone, survivors): (Vec<_>, Vec<_>) = newest.voters().partition(is_gone);
        // The newest word itself may be of one who is gone.
        let said_at = |node: &NodeId| Some(app.described.get(&number(*node)?)?.0);
        let was_asked =
            survivors.is_empty() || survivors.iter().filter_map(said_at).any(|at| at >= healed + DESCRIBE_EVERY);
        survivors.len() <= gone.len() && was_asked
    }
}
