//! Apps that nothing can bring back: the faults destroyed a majority of a cell's disks or keys, and whoever ran there never returns.
//! Only a recovery could help, and that is their tenants' to ask for; so no run is held to account for them. The report counts them, and
//! says when their voters went.
use bocage_protocol::id::NodeId;

use super::{SECOND, World, found::App, watch::DESCRIBE_EVERY};

impl World {
    pub(super) fn excuse_lost_apps(&mut self) {
        let lost = self.apps.iter().filter(|app| self.checks.convergence.is_silent(&app.name) && self.is_lost(app));
        let lost: Vec<(String, String)> = lost.map(|app| (app.name.clone(), self.obituary(app))).collect();
        for (app, obituary) in lost {
            self.checks.convergence.excuse(&app);
            self.tally.remark_as_it_is(obituary);
        }
    }

    /// In seconds since the mesh stood, as a scenario says them.
    fn obituary(&self, app: &App) -> String {
        let voters: Vec<NodeId> = app.newest().iter().flat_map(|(_, newest)| newest.voters()).collect();
        let died_at = |node: &u32| self.deaths.of_nodes.get(node).copied().or_else(|| self.detection.died_at(*node));
        let died = voters.iter().filter_map(|node| died_at(self.numbers.get(node)?));
        let mut died: Vec<u64> = died.map(|at| at.saturating_sub(self.stood.unwrap_or(0)) / SECOND).collect();
        died.sort_unstable();
        let died: Vec<String> = died.iter().map(|second| format!("one at {second} s")).collect();
        format!("app lost: of the {} voters of {} went {}", voters.len(), app.name, died.join(", "))
    }

    /// Whether most voters of its cell are gone for ever, by the newest that was heard of it. Whoever survives was asked
    /// again since the last fault, so that what is held against the app is not an old list.
    pub(super) fn is_lost(&self, app: &App) -> bool {
        let Some(((_, newest), healed)) = app.newest().zip(self.healed) else { return false };
        let number = |node| self.numbers.get(&node).copied();
        let is_gone = |node: &NodeId| number(*node).is_some_and(|node| self.is_out(node));
        let (gone, survivors): (Vec<_>, Vec<_>) = newest.voters().partition(is_gone);
        // The newest word itself may be of one who is gone.
        let said_at = |node: &NodeId| Some(app.described.get(&number(*node)?)?.0);
        let was_asked =
            survivors.is_empty() || survivors.iter().filter_map(said_at).any(|at| at >= healed + DESCRIBE_EVERY);
        survivors.len() <= gone.len() && was_asked
    }
}
