//! Lets one instance at a time run a release's command, until it has succeeded once.
//!
//! The lock lapses with its holder's lease, so the command can run again after a crash.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Action, Controller, Record as _, View, controller::has_lease, record::record};

const POLL: Duration = Duration::from_millis(200);

#[derive(Default, Serialize, Deserialize)]
struct Lock {
    /// The last release whose command succeeded.
    done: u64,
    /// The instance that runs it now.
    running: Option<u64>,
}

record!(Lock, "release-command", json);

/// One instance's start of one release. [`Action::Run`] tells it to run the command, and [`Action::Idle`] that the
/// command needs nothing more from it. Only success is reported: a failure keeps the lock, so that the other instances
/// neither repeat the command nor start without it.
#[derive(Debug)]
pub struct ReleaseCommand {
    instance: u64,
    release: u64,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Acquiring,
    Running,
    Succeeded,
}

impl ReleaseCommand {
    #[must_use]
    pub const fn new(instance: u64, release: u64) -> Self {
        Self { instance, release, stage: Stage::Acquiring }
    }
}

impl Controller for ReleaseCommand {
    type Facts = ();
    type Task = ();
    type Outcome = ();

    fn step(&mut self, view: &View<'_>, (): &()) -> Action<()> {
        let app = view.app;
        let Lock { done, running } = Lock::read(app).unwrap_or_default();
        let other = running.filter(|holder| *holder != self.instance && has_lease(app, *holder));
        let write = |lock: Lock| view.if_current(|| Action::Write(lock.replacing(app)));
        match self.stage {
            _ if done >= self.release => Action::Idle,
            Stage::Acquiring if app.release().is_some_and(|it| it.rolled_back_to.is_some()) => Action::Idle,
            Stage::Acquiring if other.is_some() || !has_lease(app, self.instance) => Action::Wait(POLL),
            Stage::Acquiring if running != Some(self.instance) => write(Lock { done, running: Some(self.instance) }),
            Stage::Acquiring => view.if_current(|| {
                self.stage = Stage::Running;
                Action::Run(())
            }),
            Stage::Running => Action::Wait(POLL),
            Stage::Succeeded => write(Lock { done: self.release, running: other }),
        }
    }

    fn finished(&mut self, (): ()) {
        self.stage = Stage::Succeeded;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Case, World};

    const KEY: &str = "release-command";

    #[test]
    fn the_command_runs_only_under_the_lock() {
        let cases: &[Case<Action<()>>] = &[
            ("free", |_| {}, Action::Run(())),
            ("done", |it| it.put_text(KEY, r#"{"done":2,"running":null}"#), Action::Idle),
            ("held", |it| it.put_text(KEY, r#"{"done":1,"running":1}"#), Action::Wait(POLL)),
            ("held before a restart", |it| it.put_text(KEY, r#"{"done":1,"running":0}"#), Action::Run(())),
            ("held by an ended lease", |it| it.put_text(KEY, r#"{"done":1,"running":9}"#), Action::Run(())),
            ("unreadable", |it| it.put_text(KEY, "{"), Action::Run(())),
            ("a rollback", |it| it.app.releases[0].rolled_back_to = Some(1), Action::Idle),
            ("its own lease has ended", |it| drop(it.app.leases.remove(0)), Action::Wait(POLL)),
            ("no quorum", |it| it.has_quorum = false, Action::Read),
        ];
        for (name, change, expected) in cases {
            let mut world = World::new();
            change(&mut world);
            assert_eq!(world.settle(&mut ReleaseCommand::new(0, 2), &()), *expected, "{name}");
            let holds = Lock::read(&world.app).is_some_and(|lock| lock.running == Some(0));
            assert_eq!(holds, *expected == Action::Run(()), "{name}");
        }
    }

    #[test]
    fn success_frees_only_the_instances_own_lock() {
        for (before, after) in [
            (r#"{"done":1,"running":0}"#, r#"{"done":2,"running":null}"#),
            (r#"{"done":1,"running":1}"#, r#"{"done":2,"running":1}"#),
            (r#"{"done":3,"running":null}"#, r#"{"done":3,"running":null}"#),
        ] {
            let (mut world, mut command) = (World::new(), ReleaseCommand::new(0, 2));
            world.put_text(KEY, before);
            command.finished(());
            assert_eq!(world.settle(&mut command, &()), Action::Idle);
            assert_eq!(world.text(KEY), after);
        }
    }
}
