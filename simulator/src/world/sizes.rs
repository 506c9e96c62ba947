//! Tenants ask for more instances or fewer, and end their apps. In the end as many run as they said last: what that is the world knows, no cell is asked.
use bocage_protocol::cell::{InstanceState, LeaseInfo, state::RULES_OF_RETIREMENT};

use super::{World, found::App, watch::EXPLAINED_MAX, wishes::Wish};
use crate::report::Property;

/// Whether a tenant has ended his app.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Not,
    /// He has asked for it, and no answer yet.
    Asked,
    /// He was told then that it has.
    Taken(u64),
}

impl World {
    /// All tenants ask for at least and at most so many; how many they are.
    pub(super) fn scale_all(&mut self, instances: [u32; 2]) -> u64 {
        for app in &mut self.apps {
            app.scale(instances);
            app.wishes += 1;
        }
        self.wish_all(Wish::Scale);
        self.founded()
    }

    /// All tenants end their apps; how many they are.
    pub(super) fn remove_all(&mut self) -> u64 {
        self.apps.iter_mut().filter(|app| app.end == End::Not).for_each(|app| app.end = End::Asked);
        self.wish_all(Wish::Remove);
        self.founded()
    }

    /// An app has answered an operation that began then. Once it has ended it takes no write; reads it may answer where a fault keeps the news away.
    pub(super) fn check_end(&mut self, app: u32, edge: u32, began: u64, writes: bool) {
        let app = &self.apps[app as usize];
        let is_late = matches!(app.end, End::Taken(at) if at <= began);
        if is_late && (writes || (self.is_calm_since(began) && !self.liars.are_there())) {
            let what = format!("app {} has ended, and answered a {}", app.name, if writes { "write" } else { "read" });
            self.violated(Property::Removal, Some(edge), what);
        }
    }

    /// The run is over.
    pub(super) fn end_sizes(&mut self) {
        let honest = self.honest();
        let wrong = |app: &App| match app.end {
            End::Not => Some((Property::Convergence, self.wrong_size(app, &honest)?)),
            End::Asked => Some((Property::Removal, "its tenant could not end it".to_owned())),
            End::Taken(_) => Some((Property::Removal, self.left_running(app, &honest)?)),
        };
        let explained = |app: &App| wrong(app).map(|(of, what)| (of, format!("{what}: {}", self.explain(app))));
        let able = self
            .apps
            .iter()
            .filter(|app| app.cell.is_some_and(|cell| !self.has_lost_its_volume(cell)) && !self.is_lost(app));
        for (property, what) in able.filter_map(explained).take(EXPLAINED_MAX).collect::<Vec<_>>() {
            self.violated(property, None, what);
        }
    }

    /// It has more instances than its tenant allows; or more serve at home than he asked for; or fewer, though nodes enough run there.
    fn wrong_size(&self, app: &App, honest: &[u32]) -> Option<String> {
        let ((_, newest), [min, max]) = (app.newest()?, app.instances());
        if newest.leases.len() > max as usize {
            return Some(format!("{} instances of at most {max}", newest.leases.len()));
        }
        let serves = |lease: &&LeaseInfo| {
            let node = self.numbers.get(&lease.node).copied();
            let is_away = app.residence().is_away(lease.jurisdiction);
            lease.state == InstanceState::Running && !is_away && node.is_some_and(|node| self.runs(node))
        };
        let at_home = |node: &&u32| app.residence().is_home(self.network.place(**node).jurisdiction);
        let wanted = honest.iter().filter(at_home).take(min.max(app.parks().into()) as usize).count();
        let there = newest.leases.iter().filter(serves).count();
        // What a move has left behind stays for lack of a successor. And where frames are lost at random, a host may have been missed just now.
        let home =
            newest.leases.iter().filter(serves).filter(|lease| app.residence().is_home(lease.jurisdiction)).count();
        // A long cooldown outlasts the run.
        let desired = newest.scaling.as_ref().map_or(0, |it| it.desired);
        if home > min.max(1).max(desired) as usize && newest.rules >= RULES_OF_RETIREMENT && !self.loses_at_random() {
            return Some(format!("{home} instances serve at home, where {min} would do"));
        }
        let lacks_room = app.cell.is_some_and(|cell| self.has_no_room_to_run(cell));
        (there < wanted && !lacks_room).then(|| format!("{there} of {wanted} instances serve at home"))
    }

    fn left_running(&self, app: &App, honest: &[u32]) -> Option<String> {
        let runs = |node: &&u32| self.hosts[**node as usize].instances.keys().any(|it| Some(it.cell) == app.cell);
        honest.iter().find(runs).map(|node| format!("it has ended, and still runs on node {node}"))
    }
}
