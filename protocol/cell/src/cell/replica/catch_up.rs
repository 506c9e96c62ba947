//! Snapshots: of our own, to keep the log short; for a follower that fell behind the log; from a leader.
use bocage_base::{
    codec::Blob,
    id::{ContentHash, NodeId, ReplicaId},
};
use bocage_store::store::{BATCH_BYTES_MAX, LogEntry, SnapshotMeta, StoreOp};
use raft::{
    ProgressState, SnapshotStatus,
    eraftpb::{Entry, Message, SnapshotMetadata},
};

use super::{
    Replica, Saved, letter, log,
    snapshots::{Fetching, Provided},
};
use crate::cell::{Message as CellMessage, Output, RaftMessage, SnapshotOffer, State, state::STATE_BYTES_MAX};

/// What a snapshot holds beside the keyed state, at most: the sessions of tenant and instances, releases, members.
const SNAPSHOT_EXTRA_BYTES_MAX: u64 = 32 << 20;
/// No larger snapshot is fetched or made. A batch that the store does not take would end the node, with all its other cells.
const SNAPSHOT_BYTES_MAX: u64 = STATE_BYTES_MAX + SNAPSHOT_EXTRA_BYTES_MAX;
const _: () = assert!(SNAPSHOT_BYTES_MAX + (16 << 20) <= BATCH_BYTES_MAX);
/// Whoever wakes a replica waits until the log behind its snapshot was read and applied: one that falls asleep leaves no more of it than
/// this, or than the state itself.
const NIGHT_BYTES: u64 = 16 << 10;
/// A quarter of what a snapshot is made after stays in the log for slow followers.
const TAIL_SHARE: u64 = 4;
/// A log that gets no seal is shortened without one, at so many times the size that a snapshot is made after.
const UNSEALED_SNAPSHOTS_MAX: u64 = 6;

/// The entries on disk behind a snapshot; `None` when they have a gap or are of unknown form.
pub(super) fn read_back(meta: &SnapshotMeta, stored: Vec<LogEntry>) -> Option<Vec<Entry>> {
    let mut entries = Vec::with_capacity(stored.len());
    let (mut index, mut term) = (meta.index, meta.term);
    for stored in stored.into_iter().skip_while(|entry| entry.index <= meta.index) {
        if stored.index != index + 1 || stored.term < term {
            return None;
        }
        (index, term) = (stored.index, stored.term);
        entries.push(log::from_stored(stored)?);
    }
    Some(entries)
}

/// Of our own.
impl Replica {
    /// Bytes of log after which a snapshot is due: a quarter of a large state at least, or writing the state again and
    /// again would cost more than the log itself.
    pub(super) fn log_bytes_due(&self) -> u64 {
        self.config.snapshot_bytes.max(self.least_bytes())
    }

    fn least_bytes(&self) -> u64 {
        self.state.as_ref().map_or(0, State::bytes) / 4
    }

    /// Keeps the state and forgets the log before it, once the log is long.
    pub(super) fn save_if_due(&mut self) {
        let (entries, bytes) = self.unchecked();
        // A follower leaves the request to its leader at first.
        let patience = if self.saves_at_checkpoints() && !self.is_leader() { 2 } else { 1 };
        let long = entries / patience >= self.config.snapshot_entries && bytes >= self.least_bytes();
        let is_due = long || bytes / patience >= self.log_bytes_due();
        let is_overdue = self.saved.bytes_since / UNSEALED_SNAPSHOTS_MAX >= self.log_bytes_due();
        if is_overdue || (is_due && !self.saves_at_checkpoints()) {
            self.save();
        } else if is_due {
            self.request_checkpoint();
        }
    }

    /// Whether the log is too long to fall asleep on.
    pub(super) fn is_long_for_the_night(&self) -> bool {
        self.unchecked().1 >= self.state.as_ref().map_or(0, State::bytes).max(NIGHT_BYTES)
    }

    pub(super) fn save(&mut self) {
        let (meta, bytes) = self.snapshot_now();
        self.keep_snapshot(meta, bytes, 0);
    }

    /// Writes a snapshot that `bytes_since` of applied log follow, and forgets the log before it.
    pub(super) fn keep_snapshot(&mut self, meta: SnapshotMeta, bytes: Blob, bytes_since: u64) {
        assert!(
            bytes.len() as u64 <= SNAPSHOT_BYTES_MAX,
            "a state is within its bounds, unless it came as a forged snapshot"
        );
        if self.is_guarded() && self.has_applied_own_removal() {
            // A restart would delete such a snapshot without asking anybody.
            return;
        }
        let index = meta.index;
        self.saved = Saved { index, bytes_since };
        self.hold(&meta, &bytes);
        self.write(vec![StoreOp::Snapshot { cell: self.cell, meta, state: bytes }], None, Vec::new());
        // A follower that fetches a snapshot needs the entries behind it, unless it takes for ever.
        let patient = self.raw.store().bytes() < 2 * self.log_bytes_due();
        let needed = self.provided.as_ref().filter(|provided| patient && self.is_fetched(provided));
        let index = needed.map_or(index, |provided| provided.offer.meta.index.min(index));
        let keep = (self.config.snapshot_entries / TAIL_SHARE, self.log_bytes_due() / TAIL_SHARE);
        self.raw.mut_store().compact(index, keep.0, keep.1);
    }

    pub(super) fn snapshot_now(&self) -> (SnapshotMeta, Blob) {
        (self.meta_now(), self.unsealed(self.state.as_ref().expect("only a replica with state makes snapshots")))
    }

    pub(super) fn meta_now(&self) -> SnapshotMeta {
        let applied = self.state.as_ref().map_or(0, State::applied);
        let term = self.raw.raft.raft_log.term(applied).expect("the log holds what was just applied");
        log::to_stored_meta(applied, term, &self.conf())
    }
}

/// For a follower.
impl Replica {
    /// Makes a snapshot for peers that raft wants to send one to, and withdraws it when nobody came.
    pub(super) fn serve_snapshots(&mut self) {
        let wanted = self.raw.mut_store().take_wanted();
        if wanted.is_empty() || !self.is_leader() {
            return;
        }
        if self.is_guarded() {
            return self.serve_sealed(&wanted);
        }
        self.provide();
        for peer in wanted {
            if self.raw.raft.prs().get(peer).is_some() {
                self.raw.raft.send_append(peer);
            }
        }
    }

    pub(super) fn provide(&mut self) {
        let (meta, bytes) = self.snapshot_now();
        self.provide_snapshot(&meta, bytes, !self.is_guarded());
    }

    /// Raft may send the offer only if its followers would accept it.
    pub(super) fn provide_snapshot(&mut self, meta: &SnapshotMeta, bytes: Blob, is_for_raft: bool) {
        let content = ContentHash::of(&bytes);
        if self.provided.as_ref().is_some_and(|it| it.offer.content == content) {
            return;
        }
        self.withdraw();
        let offer = SnapshotOffer { meta: meta.clone(), content, size_bytes: bytes.len() as u64 };
        self.provided = Some(Provided::new(offer, self.now.instant));
        self.raw.mut_store().offer(is_for_raft.then(|| log::to_raft_meta(meta)));
        self.outbox.push(Output::Provide { content, bytes });
    }

    /// Nobody can fetch what was offered any more.
    pub(super) fn withdraw(&mut self) {
        let Some(provided) = self.provided.take() else { return };
        self.raw.mut_store().offer(None);

        for peer in provided.peers() {
            self.raw.report_snapshot(peer, SnapshotStatus::Failure);
        }
        self.outbox.push(Output::Withdraw { content: provided.offer.content });
    }

    /// Repeats offers, and ends them when their time is over.
    pub(super) fn tick_snapshots(&mut self) {
        let now = self.now.instant;
        if let Some(provided) = self.provided.as_ref().filter(|provided| provided.is_over(now)) {
            if self.is_fetched(provided) {
                // The follower may not accept the operators that sealed this one.
                self.request_checkpoint();
            }
            self.withdraw();
        }
        let Some(mut provided) = self.provided.take() else { return };
        let due = provided.repeat(now, |peer| self.waits_for_snapshot(peer) && !self.wiped.has(ReplicaId(peer)));
        self.provided = Some(provided);
        let line = self.line();
        for message in due {
            if let Some(to) = self.node_of(message.to) {
                self.send(to, CellMessage::Raft { line, message });
            }
        }
    }

    fn waits_for_snapshot(&self, peer: u64) -> bool {
        let progress = self.raw.raft.prs().get(peer);
        self.is_leader() && progress.is_some_and(|progress| progress.state == ProgressState::Snapshot)
    }

    fn is_fetched(&self, provided: &Provided) -> bool {
        provided.peers().into_iter().any(|peer| self.waits_for_snapshot(peer))
    }

    /// Where the bytes of the snapshot in raft's message are.
    pub(super) fn offer_for(&mut self, message: &Message) -> Option<SnapshotOffer> {
        let index = offer_index(message);
        let offer = self.provided.as_ref().map(|provided| &provided.offer).filter(|offer| offer.meta.index == index);
        if offer.is_none() {
            self.raw.report_snapshot(message.to, SnapshotStatus::Failure);
        }
        offer.cloned()
    }

    pub(super) fn note_offer_sent(&mut self, message: &RaftMessage) {
        let now = self.now.instant;
        if let Some(provided) = self.provided.as_mut().filter(|_| message.snapshot.is_some()) {
            provided.sent(message.clone(), now);
        }
    }
}

/// From a leader.
impl Replica {
    /// A leader says that this replica needs a snapshot. Its bytes are fetched first; raft hears of it when they are here.
    pub(super) fn offered(&mut self, from: NodeId, offer: &SnapshotOffer, kept: RaftMessage, message: Message) {
        let raft = &self.raw.raft;
        let committed = raft.raft_log.committed;
        let known = raft.raft_log.match_term(offer.meta.index, offer.meta.term);
        if message.term < raft.term || offer.meta.index < committed || known {
            // raft answers what it has already.
            self.step(message);
            return;
        }
        if offer.meta.index != committed {
            self.fetch(from, kept);
        }
    }

    /// Fetches the state that a message offers.
    pub(super) fn fetch(&mut self, from: NodeId, kept: RaftMessage) {
        let Some(offer) = &kept.snapshot else { return };
        let (content, size_bytes) = (offer.content, offer.size_bytes);
        if !self.may_fetch(offer) {
            return;
        }
        let again = self.fetching.as_ref().is_some_and(|fetching| fetching.is_of(content) && fetching.from == from);
        self.fetching = Some(Fetching { message: kept, from });
        if !again {
            self.outbox.push(Output::Fetch { from, content, size_bytes });
        }
    }

    pub(super) fn may_fetch(&self, offer: &SnapshotOffer) -> bool {
        let bytes_max = self.config.state_bytes_max.saturating_mul(2).saturating_add(SNAPSHOT_EXTRA_BYTES_MAX);
        offer.size_bytes <= bytes_max.min(SNAPSHOT_BYTES_MAX)
    }

    /// The state in a fetched snapshot, if it is of this cell and epoch and knows this replica.
    pub(super) fn read_offered(&self, offer: &SnapshotOffer, bytes: &[u8]) -> Option<State> {
        let state = State::decode(bytes).ok()?;
        let mine = state.node_of(self.id) == Some(self.me);
        let fits = state.cell() == self.cell && state.applied() == offer.meta.index && mine && state.is_understood();
        (fits && self.state.as_ref().is_none_or(|own| own.line() == state.line())).then_some(state)
    }

    /// The bytes came, or did not: then the leader's next message asks again.
    pub(super) fn fetched(&mut self, content: ContentHash, bytes: Option<Blob>) {
        self.fetched_from_rival(content, bytes.as_ref());
        let Some(fetching) = self.fetching.take_if(|fetching| fetching.is_of(content)) else { return };
        let Some(bytes) = bytes else { return };
        let Some(offer) = fetching.message.snapshot.clone() else { return };
        let Some(mut state) = self.read_offered(&offer, &bytes) else { return };
        // While the members change it may count still, though it is to leave.
        if letter::shows_out(&fetching.message) && self.is_shown_out(&state) {
            return self.leave_if_confirmed(Some(fetching.from), Some(state));
        }
        if !self.accepts(&offer.meta, &mut state, &bytes) {
            return self.distrust(fetching.message.from, fetching.message.term);
        }
        self.arrived = Some((offer.meta, Box::new(state), bytes));
        // It waited: what it says is checked again against what is known now.
        if let Ok(message) = letter::admit(fetching.message, &self.receiver()) {
            let newer = offer_index(&message) > self.raw.raft.raft_log.committed;
            if newer && message.term >= self.raw.raft.term {
                self.step(message);
            }
        }
        if self.raw.snap().is_none() {
            self.arrived = None;
        }
    }

    /// raft took a received snapshot: it replaces the log and the state. On disk it replaces everything: entries beyond
    /// it were never part of the log that it stands for.
    pub(super) fn install(&mut self, meta: &SnapshotMetadata) -> Vec<StoreOp> {
        let (stored, state, bytes) =
            self.arrived.take().expect("raft is told of a snapshot only when its state is here");
        assert!(
            stored.index == meta.index && stored.term == meta.term,
            "raft takes the very snapshot that it was told of last"
        );
        self.raw.mut_store().install(meta);
        self.withdraw();
        self.replace_state(*state);
        let bytes = self.audit_new_copy(&stored, &bytes);
        self.contacts.clear();
        self.saved = Saved { index: meta.index, bytes_since: 0 };
        self.head_changed = true;
        self.elections.redraw(&mut self.raw.raft);
        let cell = self.cell;
        vec![StoreOp::DropCell { cell }, StoreOp::Snapshot { cell, meta: stored, state: bytes }]
    }
}

fn offer_index(message: &Message) -> u64 {
    message.get_snapshot().get_metadata().index
}
