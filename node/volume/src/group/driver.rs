//! The group's thread. It opens the replica, feeds it, and reopens or rebuilds it after a failure.
use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    sync::{Arc, Weak, mpsc},
    time::Duration,
};

use bocage_base::id::ContentHash;
use bocage_task::lock;

use super::{
    Configured, Group, Input,
    ballast::{self, Ballast},
    home::Home,
    monitor::Monitor,
    party_of,
    running::Running,
    salvage,
    seeding::Fetch,
};
use crate::{
    Error, Guard, Node, ReplicaState, Result, Status, aside,
    condition::Fault,
    host::{boot_time, free_bytes, sync_directory},
    replica::{Event, Identity, TICK, command::Plan, control::Control, version},
    service::Shared,
    store::{Store, View, wal::Wal},
};

const REOPEN_AFTER: Duration = Duration::from_secs(2);
/// A node that has configured the replica this recently is still using it.
const OWNED_FOR: Duration = Duration::from_mins(1);
/// Inputs that share one sync of the log.
const INPUTS_MAX: usize = 64;

pub(super) struct Driver {
    service: Arc<Shared>,
    group: Arc<Group>,
    home: Home,
    running: Option<Running>,
    /// When to tick or, without a running replica, to open it.
    due: Duration,
    fetch: Option<Fetch>,
    ballast: Ballast,
    owned_until: Duration,
    monitor: Monitor,
    /// The replica stays closed while an export reads its files directly.
    salvaged: Weak<Store>,
}

impl Driver {
    pub(super) fn new(service: Arc<Shared>, group: Arc<Group>, home: Home) -> Self {
        let (monitor, ballast) = (Monitor::new(&home), Ballast::new(&home.directory));
        Self {
            service,
            group,
            home,
            running: None,
            due: Duration::ZERO,
            fetch: None,
            ballast,
            owned_until: Duration::ZERO,
            monitor,
            salvaged: Weak::new(),
        }
    }

    pub(super) fn run(mut self, inputs: &mpsc::Receiver<Input>) {
        while !self.group.stop.is_cancelled() {
            // A panic, such as Raft's on a message that validation let through, affects this group only.
            let turn = catch_unwind(AssertUnwindSafe(|| self.turn(inputs)));
            if let Err(error) = turn.unwrap_or_else(|_| Err(io::Error::other("the replica panicked"))) {
                self.fail(error);
            }
        }
        self.group.space.release(self.group.id);
    }

    fn turn(&mut self, inputs: &mpsc::Receiver<Input>) -> io::Result<()> {
        if self.running.is_none() && boot_time() >= self.due {
            if self.salvaged.strong_count() == 0 {
                self.open()?;
            } else {
                self.due = boot_time() + REOPEN_AFTER;
            }
            self.publish();
        }
        let wake = self.running.as_ref().and_then(Running::next_seal).map_or(self.due, |seal| seal.min(self.due));
        let first = inputs.recv_timeout(wake.saturating_sub(boot_time()));
        for input in first.into_iter().chain(inputs.try_iter().take(INPUTS_MAX)) {
            input(self)?;
        }
        let (Some(running), now) = (&mut self.running, boot_time()) else { return Ok(()) };
        let ticks = now >= self.due;
        running.is_full = self.ballast.tick(now, free_bytes(&self.home.directory)?)?;
        if ticks {
            running.claim_space(&self.home.me.plan)?;
            running.tick(now)?;
            self.fetch.take_if(|_| running.replica.is_current());
            self.monitor.tick(now, &self.home, running)?;
            // Missed ticks are not made up for: a pause of this node says nothing about its peers.
            self.due = boot_time() + TICK;
        }
        for event in running.advance()? {
            self.handle(event)?;
        }
        if ticks {
            self.publish();
        }
        Ok(())
    }

    fn handle(&mut self, event: Event) -> io::Result<()> {
        if let Event::Notice(notice) = event {
            self.service.notices.push(self.group.id, notice);
            return Ok(());
        }
        let Some(running) = &mut self.running else { return Ok(()) };
        match event {
            Event::Notice(_) => unreachable!("it has returned above"),
            Event::Standing(standing) => {
                if standing.doubted == Some(self.home.me.plan.recovery) {
                    tracing::error!(group = ?self.group.id, "a volume replica is rolled back or differs from the others");
                }
                self.home.update(Identity { standing: Some(standing), ..self.home.me.clone() })?;
            }
            Event::Leased { stream, until } => running.leased(stream, until),
            Event::Committed { stream, sequence } => running.committed(stream, sequence),
            Event::Closed { stream } => running.close(stream),
            Event::Done { request, result } => running.done(request, result),
            Event::Fetch(node) => self.fetch(node),
            Event::Reopen => self.close(),
            Event::Removed => {
                tracing::info!(group = ?self.group.id, "deleting a volume replica that its group has removed");
                self.close();
                self.group.stop.cancel();
                let (service, id) = (self.service.clone(), self.group.id);
                self.group.runtime.spawn(async move { service.remove(id).await });
            }
        }
        Ok(())
    }

    fn open(&mut self) -> io::Result<()> {
        // The last change of the identity may have failed at its final sync.
        sync_directory(&self.home.directory)?;
        self.group.prepare()?;
        let running = Running::open(self.group.clone(), &self.home)?;
        if !running.replica.is_dormant() {
            self.monitor.problem = None;
            if self.home.me.may_found {
                self.home.update(Identity { may_found: false, ..self.home.me.clone() })?;
            }
        }
        self.running = Some(running);
        Ok(())
    }

    /// Fences all local streams. The next turn opens the replica again.
    fn close(&mut self) {
        (self.running, self.fetch, self.due) = (None, None, Duration::ZERO);
    }

    fn fail(&mut self, error: io::Error) {
        // After its first failure the index reports only that there was one.
        let error = self.running.as_ref().and_then(|running| running.store().check().err()).unwrap_or(error);
        self.close();
        self.due = boot_time() + REOPEN_AFTER;
        let mut fault = Fault::of(&error);
        // Not every layer passes the kind of an error on.
        if error.kind() == io::ErrorKind::Other && free_bytes(&self.home.directory).is_ok_and(ballast::is_exhausted) {
            fault = Fault::of(&io::ErrorKind::StorageFull.into());
        }
        if fault.state == ReplicaState::Full {
            self.ballast.release(boot_time());
            self.home.delete_history();
        }
        let mut problem = error.to_string();
        if error.kind() == io::ErrorKind::InvalidData && !self.home.is_gone() {
            let damaged = self.home.path();
            problem = match self.home.reset() {
                Ok(()) => {
                    self.monitor.forget_copy();
                    format!("{problem}; {} is set aside until another replica supplies a copy", damaged.display())
                }
                Err(error) => format!("{problem}; cannot start a new replica: {error}"),
            };
        }
        if !self.home.path().try_exists().unwrap_or(true) {
            self.monitor.forget_copy();
        }
        if self.monitor.problem.as_ref() != Some(&problem) {
            tracing::error!(group = ?self.group.id, problem, "a volume replica failed");
        }
        self.monitor.problem = Some(problem);
        self.monitor.failed(fault, self.group.id, &self.home);
        self.publish();
    }

    pub(super) fn running(&mut self) -> Result<&mut Running> {
        self.running
            .as_mut()
            .ok_or_else(|| self.monitor.problem.clone().map_or_else(Error::stopped, Error::Unavailable))
    }

    pub(super) fn configure(&mut self, node: Node, plan: Plan, guard: Option<Guard>) -> Result<Configured> {
        let me = self.home.me.clone();
        if self.home.is_gone() {
            return Ok(Configured::Gone);
        }
        if node != me.node {
            if boot_time() >= self.owned_until {
                return Ok(Configured::Foreign);
            }
            let path = self.home.directory.display();
            return Err(Error::Invalid(format!(
                "the replica in {path} belongs to another node\nGive each node its own runner."
            )));
        }
        self.owned_until = boot_time() + OWNED_FOR;
        if plan.version() < me.plan.version() || (plan.version() == me.plan.version() && guard == me.guard) {
            return Ok(Configured::Done);
        }
        let saved = self.home.update(Identity { plan, guard, ..me });
        let party = party_of(self.group.id, self.home.me.guard.as_ref());
        *lock(&self.group.party) = party;
        if self.home.me.plan.recovery > me.plan.recovery {
            self.close();
        } else if let Some(running) = &mut self.running {
            running.replica.disk_mut().share.party = party;
            running.replica.configure(self.home.me.plan.clone(), self.home.me.guard.clone());
        }
        self.publish();
        Ok(saved.map(|()| Configured::Done)?)
    }

    fn fetch(&mut self, leader: Node) {
        let Some(Running { replica, .. }) = &self.running else { return };
        let (sources, as_blob) = (replica.sources(leader), replica.supported_by(leader) == version::FIRST);
        match self.fetch.as_ref().filter(|fetch| fetch.is_running()) {
            Some(fetch) => drop(fetch.sources.send_replace(sources)),
            None => self.fetch = Some(Fetch::start(&self.group, &self.service.copies, &self.home.me, sources, as_blob)),
        }
    }

    /// Replaces the replica with the store in `built`, if that is still an improvement. Returns false while the
    /// peers have not confirmed it.
    pub(super) fn install(&mut self, built: &Path, image: &Control, root: ContentHash) -> Result<bool> {
        let replica = &mut self.running()?.replica;
        let Some(state) = replica.adopt(image) else { return Ok(true) };
        let Some(standing) = replica.confirm(image, root) else { return Ok(false) };
        let is_superseded = replica.is_sidelined() && replica.control().applied > 0;
        Wal::create(built, image.applied, image.term, &state)?;
        self.group.want_history()?;
        // The fetch stays, to report the result.
        self.due = Duration::ZERO;
        let current_ms = self.home.current_at().unwrap_or(0).saturating_mul(1000);
        if let Some(Err(error)) = self.running.take().map(|running| running.retire(&self.home.path(), current_ms)) {
            tracing::warn!(group = ?self.group.id, %error, "cannot keep the history of a replaced copy");
        }
        if is_superseded {
            aside::link_generation(&self.home.directory, &self.home.path())?;
        }
        self.group.garbage.notify_one();
        lock(&self.group.health).copy_fault = None;
        self.monitor.forget_copy();
        self.home.install(built, standing)?;
        Ok(true)
    }

    /// This replica's own copy, whatever its state.
    pub(super) fn local_view(&mut self) -> Result<View> {
        let view = match &self.running {
            Some(running) if self.monitor.fault.is_none() => {
                salvage::with_whole_log(self.group.id, running.view(), &running.replica.disk().wal)?
            }
            // The next failure of an open replica would end the export.
            _ => {
                self.close();
                if self.salvaged.strong_count() > 0 {
                    return Err(Error::Unavailable(
                        "another export is reading this failed replica\nTry again when it has finished.".into(),
                    ));
                }
                let view = salvage::open(self.group.id, &self.home.path())?;
                self.salvaged = Arc::downgrade(&view.store);
                view
            }
        };
        if view.control.applied == 0 {
            return Err(Error::Unavailable(
                "this node has no copy of the volumes yet\nExport from another replica.".into(),
            ));
        }
        Ok(view)
    }

    pub(super) fn status(&mut self) -> Status {
        self.monitor.status(self.group.id, &self.home, self.running.as_ref())
    }

    fn publish(&mut self) {
        let status = self.status();
        let is_fetching = self.fetch.as_ref().is_some_and(Fetch::is_running);
        let condition = self.monitor.condition(&self.home, self.running.as_ref(), is_fetching);
        lock(&self.group.health).publish(status, condition);
    }
}
