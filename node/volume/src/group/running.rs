//! An open replica, connected to its overlays, its peers and the callers that wait for it.
use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use bocage_task::lock;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::{
    Group, Session, Volumes, ageing::Ageing, ballast, cuts::Frozen, earlier::Earlier, files::Files, health::Inventory,
    home::Home,
};
use crate::{
    Epoch, Error, Node, ReplicaStatus, Result, Status,
    batch::Key,
    codec::{Sum, decode},
    host::{boot_time, free_bytes, random_id, unix_ms},
    links::Packet,
    overlay::Overlay,
    replica::{
        Event, Replica,
        command::Action,
        message::{Position, Room, Shortage},
    },
    store::{Store, View},
};

/// A node outside the group can only ask whether it has been removed.
const STRANGER_BYTES_MAX: usize = 256;

type Reply<T> = oneshot::Sender<Result<T>>;

pub(super) struct Running {
    pub group: Arc<Group>,
    /// Before `replica`, so that they close first.
    sessions: BTreeMap<u64, Session>,
    pub replica: Replica<Files>,
    /// The Raft id.
    pub member: u64,
    pub opened: Duration,
    pub ageing: Ageing,
    pub earlier: Vec<Earlier>,
    /// This replica's own cuts by index, until their callers take them.
    pub frozen: BTreeMap<u64, Frozen>,
    pub is_vault_unsaved: bool,
    /// When a past state was last being read.
    pub history_read: Option<Duration>,
    /// At the last tick, its own history could restore some time.
    pub had_history: bool,
    /// The ballast has been given up.
    pub is_full: bool,
    /// What limits the local streams.
    shortage: Option<Shortage>,
    writer: Option<Writer>,
    requests: BTreeMap<u64, Reply<u64>>,
}

struct Writer {
    stream: u64,
    epoch: Epoch,
    /// Until the first lease.
    waiting: Option<Reply<Volumes>>,
}

impl Running {
    pub(super) fn open(group: Arc<Group>, home: &Home) -> io::Result<Self> {
        let inbox = group.inbox.clone();
        let repair = move |key, sum| {
            let _ = inbox.send(Box::new(move |driver| {
                let _ = driver.running().map(|running| running.ask_for_block(key, sum));
                Ok(())
            }));
        };
        let ageing = Ageing::load(&home.directory, boot_time());
        let (files, control) = Files::open(&group, &home.path(), Box::new(repair), ageing.uptime_ms())?;
        let mut replica = Replica::open(home.me.clone(), files, control, boot_time())?;
        replica.wall_clock = unix_ms;
        replica.load_vault(lock(&group.vault).clone());
        Ok(Self {
            group,
            sessions: BTreeMap::new(),
            replica,
            member: home.me.id,
            opened: boot_time(),
            ageing,
            earlier: Earlier::open_all(&home.directory)?,
            frozen: BTreeMap::new(),
            is_vault_unsaved: false,
            history_read: None,
            had_history: false,
            is_full: false,
            shortage: None,
            writer: None,
            requests: BTreeMap::new(),
        })
    }

    pub(super) fn store(&self) -> &Arc<Store> {
        &self.replica.disk().store
    }

    pub(super) fn view(&self) -> View {
        self.store().view(self.replica.control().clone())
    }

    pub(super) fn tick(&mut self, now: Duration) -> io::Result<()> {
        self.replica.tick(now);
        if self.sessions.values().any(|session| session.overlay.lacks_credit()) {
            self.replica.ask_for_room();
        }
        for (id, _) in self.requests.extract_if(.., |_, reply| reply.is_closed()) {
            self.replica.cancel(id);
        }
        self.ageing.tick(now, self.replica.control().trashed().iter().map(|trashed| trashed.volume.tree));
        self.replica.expired_trees = self.ageing.expired_trees();
        self.tend_history()?;
        let (applied, floor) = (self.replica.control().applied, self.replica.floor());
        let log_bytes_max = self.log_bytes_max()?;
        if self.replica.disk_mut().tick(now, applied, floor, log_bytes_max)? {
            let control = self.replica.control().clone();
            self.replica.disk_mut().save(&control)?;
        }
        Ok(())
    }

    /// Announces this replica's room, and stops the writer before it uses up the space that deletions need.
    fn heed_shortage(&mut self) -> io::Result<()> {
        let mut free = free_bytes(&self.group.directory)?;
        if self.is_full && ballast::is_exhausted(free) && self.store().backlog().is_some() {
            // The log and the overwritten blocks may be all that is in the way.
            self.save_now()?;
            self.replica.disk_mut().reclaim()?;
            free = free_bytes(&self.group.directory)?;
        }
        let bytes = self.group.space.equal_share(ballast::writable(free));
        self.replica.room = Some(Room { applied: self.replica.control().applied, bytes });
        let is_exhausted = self.is_full && ballast::is_exhausted(free);
        self.replica.shortage = self.is_full.then_some(if is_exhausted { Shortage::Exhausted } else { Shortage::Full });
        let shortage = self.replica.write_shortage();
        if std::mem::replace(&mut self.shortage, shortage) != shortage {
            self.update_sessions();
        }
        if let Some(writer) = self.writer.as_ref().filter(|_| shortage == Some(Shortage::Exhausted)) {
            self.close(writer.stream);
        }
        Ok(())
    }

    /// Writes a checkpoint and waits for it.
    pub(super) fn save_now(&mut self) -> io::Result<()> {
        let (control, files) = (self.replica.control().clone(), self.replica.disk_mut());
        files.finish_saving(true)?;
        files.save(&control)?;
        files.finish_saving(true)
    }

    pub(super) fn next_seal(&self) -> Option<Duration> {
        self.sessions.values().filter_map(|session| session.overlay.next_seal()).min()
    }

    pub(super) fn advance(&mut self) -> io::Result<Vec<Event>> {
        while let Some((&stream, _)) = self.sessions.iter().find(|(_, session)| session.overlay.is_closed()) {
            self.close(stream);
        }
        self.heed_shortage()?;
        let now = boot_time();
        self.seal(now);
        let group = &self.group;
        let events = self.replica.advance(now, &mut |node, envelope| group.send(node, &Packet::Replica(envelope)))?;
        self.check_history_growth()?;
        self.save_vault();
        self.start_cuts(now);
        let applied = self.replica.control().applied;
        self.replica.disk_mut().wal.evict(applied);
        if std::mem::take(&mut self.replica.disk_mut().changed) {
            self.update_sessions();
            self.group.control.send_replace(Arc::new(self.replica.control().clone()));
        }
        Ok(events)
    }

    fn update_sessions(&self) {
        let control = self.replica.control();
        let room = |tree| if self.shortage.is_some() { self.store().used(tree).unwrap_or(0) } else { u64::MAX };
        for stream in control.streams() {
            let Some(session) = self.sessions.get(&stream.id) else { continue };
            let limits = stream
                .volumes
                .iter()
                .map(|(name, volume)| (volume.tree, control.limit(name, *volume).min(room(volume.tree))));
            session.overlay.resize(limits.collect());
            session.overlay.set_version(control.version());
            if control.bars_writers() {
                session.stopping.cancel();
            }
        }
    }

    fn seal(&mut self, due_by: Duration) {
        for (stream, session) in &self.sessions {
            // A stage is cancelled instead, by the replica that lacks the room.
            if self.writer.as_ref().is_some_and(|writer| writer.stream == *stream) {
                session.overlay.set_credit(self.replica.write_credit());
            }
            if let Some((sequence, batch)) = session.overlay.seal(due_by) {
                self.replica.write(*stream, sequence, batch);
            }
        }
    }

    pub(super) fn receive(&mut self, from: Node, packet: &[u8]) -> io::Result<()> {
        let is_trusted = self.replica.trusts(from);
        if !is_trusted && packet.len() > STRANGER_BYTES_MAX {
            return Ok(());
        }
        match decode(packet) {
            Ok(Packet::Replica(envelope)) => self.replica.receive(boot_time(), from, envelope),
            Ok(Packet::Want(key, sum)) if is_trusted => {
                if let Some(data) = self.store().spare(key, sum)? {
                    self.group.send(from, &Packet::Block(key, data));
                }
            }
            Ok(Packet::Block(key, data)) if is_trusted && self.store().heal(key, &data.0)? => {
                tracing::warn!(group = ?self.group.id, key.inode, block = key.index, ?from, "repaired a corrupt block");
            }
            Ok(Packet::Want(..) | Packet::Block(..)) | Err(_) => {}
        }
        Ok(())
    }

    fn ask_for_block(&self, key: Key, sum: Sum) {
        for node in self.replica.contacts() {
            self.group.send(node, &Packet::Want(key, sum));
        }
    }

    pub(super) fn open_session(&mut self) -> Session {
        let (stream, inbox) = (random_id(), self.group.inbox.clone());
        let wake = Box::new(move || drop(inbox.send(Box::new(|_| Ok(())))));
        let mut overlay = Overlay::new(stream, self.store().clone(), wake);
        overlay.syncs = self.group.syncs.clone();
        let session = Session {
            overlay: Arc::new(overlay),
            closed: CancellationToken::new(),
            stopping: CancellationToken::new(),
        };
        self.sessions.insert(stream, session.clone());
        session
    }

    /// Fences this node's previous attachment, unless that has a higher epoch.
    pub(super) fn attach(&mut self, epoch: Epoch, reply: Reply<Volumes>) -> Result<Session> {
        if self.shortage == Some(Shortage::Exhausted) {
            return Err(Error::Unavailable("the replicas' disks are full".into()));
        }
        match &self.writer {
            Some(writer) if writer.epoch > epoch => return Err(Error::Fenced),
            Some(writer) => self.close(writer.stream),
            None => {}
        }
        let session = self.open_session();
        self.writer = Some(Writer { stream: session.overlay.stream, epoch, waiting: Some(reply) });
        self.replica.attach(session.overlay.stream, epoch);
        Ok(session)
    }

    pub(super) fn leased(&mut self, stream: u64, until: Duration) {
        let (Some(session), Some(state)) = (self.sessions.get(&stream), self.replica.control().stream(stream)) else {
            return;
        };
        session.overlay.extend_lease(until);
        if let Some(reply) = self.writer.as_mut().and_then(|writer| writer.waiting.take()) {
            let _ = reply.send(Ok(state.volumes.clone()));
        }
    }

    pub(super) fn committed(&self, stream: u64, sequence: u64) {
        if let Some(session) = self.sessions.get(&stream) {
            session.overlay.commit(sequence);
        }
    }

    pub(super) fn close(&mut self, stream: u64) {
        // The lease ends here before the group is told.
        self.sessions.remove(&stream);
        self.replica.close(stream);
        if let Some(reply) = self.writer.take_if(|writer| writer.stream == stream).and_then(|writer| writer.waiting) {
            let _ = reply.send(Err(Error::Fenced));
        }
    }

    pub(super) fn request(&mut self, action: Action, reply: Reply<u64>) {
        self.seal(Duration::MAX);
        let id = random_id();
        self.requests.insert(id, reply);
        self.replica.request(id, action);
    }

    pub(super) fn done(&mut self, request: u64, result: Result<u64>) {
        if let Some(reply) = self.requests.remove(&request) {
            let _ = reply.send(result);
        }
    }

    fn is_caught_up(&self) -> bool {
        self.replica.is_caught_up(self.member) && self.replica.control().plan.is_some()
    }

    pub(super) fn describe(&self, status: &mut Status) {
        let (replica, control) = (&self.replica, self.replica.control());
        status.peers = replica.contacts().into_iter().collect();
        if replica.is_sidelined() {
            status.problem.get_or_insert_with(|| "waiting for the other replicas to supply the latest copy".into());
            return;
        }
        status.leader = replica.leader();
        status.writer = control.writer.as_ref().and_then(|writer| control.node_of(writer.member));
        status.caught_up = self.is_caught_up();
        for (id, member) in &control.members {
            status.replicas.push(ReplicaStatus {
                node: member.node,
                voter: member.voter,
                caught_up: replica.is_caught_up(*id),
            });
        }
    }

    pub(super) fn inventory(&self) -> Inventory {
        let mut inventory = Inventory::of(self.store(), self.replica.control(), self.member);
        if let Position::Log { recovery, term, index } = self.replica.position() {
            inventory.position = Some((recovery, term, index));
        }
        inventory
    }
}
