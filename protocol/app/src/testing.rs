//! An app on three nodes, for the controllers' tables.

use std::time::Duration;

use bocage_base::{
    id::NodeId,
    time::{Instant, Now, Timestamp},
};
use bocage_cell::cell::{
    Annotation, Description, InstanceState, Served, State,
    fixture::{self, FOUNDED},
    state::RULES_MAX,
};

use crate::{Action, Controller, Record, View};

/// Node 0 leads, and node N runs instance N.
pub(crate) struct World {
    pub(crate) app: Description,
    pub(crate) second: u64,
    pub(crate) has_quorum: bool,
}

/// A name, a change to the world, and the expected result.
pub(crate) type Case<T> = (&'static str, fn(&mut World), T);

pub(crate) fn at(second: u64) -> Timestamp {
    FOUNDED + Duration::from_secs(second)
}

impl World {
    pub(crate) fn new() -> Self {
        let mut app = State::found(&fixture::genesis(&fixture::hosts(3))).unwrap().description();
        let mut lease = app.leases[0].clone();
        (lease.state, lease.served) = (InstanceState::Running, Some(Served { release: 1, stuck: None }));
        app.leases = vec![lease; 3];
        for ((lease, member), number) in app.leases.iter_mut().zip(&app.members).zip(0..) {
            (lease.node, lease.instance.number) = (member.node, number);
        }
        (app.leader, app.rules, app.releases[0].deployed) = (Some(app.members[0].node), RULES_MAX, at(0));
        Self { app, second: 0, has_quorum: true }
    }

    pub(crate) fn node(&self, number: usize) -> NodeId {
        self.app.members[number].node
    }

    pub(crate) fn put(&mut self, record: &impl Record) {
        let by = self.node(0);
        record.replacing(&self.app).apply(&mut self.app, by, 1);
    }

    pub(crate) fn put_text(&mut self, key: &str, text: &str) {
        let annotation = Annotation { version: 1, by: self.node(0), value: text.into() };
        self.app.hosting.get_or_insert_default().annotations.insert(key.into(), annotation);
    }

    pub(crate) fn text(&self, key: &str) -> &str {
        std::str::from_utf8(&self.app.annotation(key).unwrap().value).unwrap()
    }

    /// As node 0 sees it.
    pub(crate) fn view(&self, is_current: bool) -> View<'_> {
        let now = Now { instant: Instant::START + Duration::from_secs(self.second), wall: at(self.second) };
        View::new(&self.app, self.node(0), now, is_current)
    }

    /// Carries out node 0's reads and writes, and returns its first other action.
    pub(crate) fn settle<C: Controller>(&mut self, controller: &mut C, facts: &C::Facts) -> Action<C::Task> {
        let (me, mut is_current) = (self.node(0), false);
        for version in 2..10 {
            match controller.step(&self.view(is_current), facts) {
                Action::Read if self.has_quorum => is_current = true,
                Action::Write(write) if self.has_quorum => write.apply(&mut self.app, me, version),
                other => return other,
            }
        }
        panic!("the controller does not settle")
    }
}

pub(crate) fn wait<T>(seconds: u64) -> Action<T> {
    Action::Wait(Duration::from_secs(seconds))
}
