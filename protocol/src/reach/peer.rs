//! What reach keeps of one peer: how far it has come with it, who wants it, what waits for it, and how it is reached.
use std::{collections::VecDeque, sync::Arc, time::Duration};

use super::{io::Wanter, twins::Processes};
use crate::{
    flat::{FlatSet, Spread},
    frame::Frame,
    id::{DiskId, OperatorId},
    identity::Certified,
    io::{Over, PathKind},
    resources::Jurisdiction,
    time::Instant,
    wire::WIRE_HELLO,
};

/// A relayed link is tried directly for the first time after so long: the peer's other addresses may work from here.
const DIRECT_FIRST: Duration = Duration::from_secs(1);
/// Then again after this, doubled up to [`DIRECT_MAX`]. A TCP link waits this long at first, as QUIC has just failed.
const DIRECT_AGAIN: Duration = Duration::from_secs(15);
/// A relayed link is tried directly, and a TCP link by QUIC, at least so often.
const DIRECT_MAX: Duration = Duration::from_mins(10);
/// What went wrong is kept in so many characters.
const WHY_MAX: usize = 200;

/// How far one way of a dial has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// There is no address for it.
    None,
    /// Its turn comes then.
    At(Instant),
    Trying,
    Failed,
}

impl Way {
    pub(super) const fn is_over(self) -> bool {
        matches!(self, Self::None | Self::Failed)
    }
}

#[derive(Debug)]
pub(super) enum State {
    /// No link; dialled again at the instant, if wanted.
    Idle { dial_at: Instant },
    /// The transport is dialling, one way or both.
    Dialling { direct: Way, relayed: Way },
    /// Linked, not introduced yet.
    Greeting,
    /// Linked and introduced.
    Linked,
}

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) state: State,
    pub(super) wanted_by: FlatSet<Wanter>,
    /// When its link came up, and when this node last introduced itself over it.
    pub(super) up_at: Instant,
    pub(super) greeted: Instant,
    /// When it was last dialled without a link.
    pub(super) dialled_at: Instant,
    /// That dial goes by addresses that it has not signed, and nobody was asked for better ones lately.
    pub(super) by_hearsay: bool,
    /// Failed dials since the last link.
    pub(super) failures: u32,
    /// How many links in a row were cut short.
    cut_short: u32,
    /// Frames that wait for the introduction, with the time they came.
    pub(super) waiting: VecDeque<(Instant, Frame)>,
    /// Its wall clock less ours, in milliseconds, when it introduced itself.
    pub(super) clock_off_ms: Option<i64>,
    pub(super) round_trip: Option<Duration>,
    pub(super) certificate: Option<Arc<Certified>>,
    /// What its link speaks, once it is linked.
    pub(super) wire: u16,
    pub(super) operator: OperatorId,
    /// Where it stands, as it said itself, or those say who want it.
    pub(super) stands_in: Option<Jurisdiction>,
    /// Its introduction was refused: it is not dialled again at once.
    pub(super) refused: bool,
    /// Its operator has a new key: it is hung up on then, unless it shows a new certificate before.
    pub(super) void_at: Option<Instant>,
    /// Its disk, how often it has started from it, and its process, as of this link.
    pub(super) life: Option<(DiskId, u64, Option<u64>)>,
    /// Those that introduced themselves with its key.
    pub(super) processes: Processes,
    /// It answers who asks where somebody is.
    pub(super) finds: bool,
    /// It knows what it means that a link is not needed.
    pub(super) parts: bool,
    /// It lets cells sleep.
    pub(super) sleeps: bool,
    /// It knows of recoveries.
    pub(super) recovers: bool,
    /// It knows of converging stores.
    pub(super) converges: bool,
    /// The driver says whether it is silent.
    pub(super) vigil: bool,
    /// It is, by the driver's last word.
    pub(super) silent: bool,
    /// When this node last sent something over its link.
    pub(super) used_at: Instant,
    /// What each end of its link has said last of whether it needs it.
    pub(super) says_needed: bool,
    pub(super) needed_there: bool,
    /// It has no link because neither end needed it.
    pub(super) left_alone: bool,
    /// What the link goes over, while there is one.
    pub(super) over: Option<Over>,
    /// When a relayed link is next tried directly, or a TCP link by QUIC, and how often it was.
    pub(super) direct_at: Option<Instant>,
    direct_tries: u32,
    /// Why there is no direct link, as last tried by dialling.
    pub(super) direct_failed: Option<String>,
    /// Why there is no direct link, as last tried by both sides at once.
    pub(super) punch_failed: Option<String>,
}

impl Spread for Wanter {}

impl Peer {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            state: State::Idle { dial_at: now },
            wanted_by: FlatSet::default(),
            up_at: now,
            greeted: now,
            dialled_at: now,
            by_hearsay: false,
            failures: 0,
            cut_short: 0,
            waiting: VecDeque::new(),
            clock_off_ms: None,
            round_trip: None,
            certificate: None,
            wire: WIRE_HELLO,
            operator: OperatorId::default(),
            stands_in: None,
            refused: false,
            void_at: None,
            life: None,
            processes: Processes::default(),
            finds: false,
            parts: false,
            sleeps: false,
            recovers: false,
            converges: false,
            vigil: false,
            silent: false,
            used_at: now,
            says_needed: true,
            needed_there: true,
            left_alone: false,
            over: None,
            direct_at: None,
            direct_tries: 0,
            direct_failed: None,
            punch_failed: None,
        }
    }

    pub(super) const fn has_link(&self) -> bool {
        matches!(self.state, State::Greeting | State::Linked)
    }

    /// When it is hung up on, unless it has introduced itself over this link.
    pub(super) fn turned_away_at(&self) -> Instant {
        self.up_at + super::HELLO_MAX
    }

    pub(super) fn is_needed(&self) -> bool {
        !self.wanted_by.is_empty() || !self.waiting.is_empty()
    }

    /// Whether a part wants its link, now that the mesh is found.
    pub(super) fn is_wanted_for_good(&self) -> bool {
        self.wanted_by.iter().any(|by| *by != Wanter::Bootstrap)
    }

    /// Whether its whereabouts are worth asking others for.
    pub(super) fn is_worth_finding(&self) -> bool {
        !self.waiting.is_empty() || self.wanted_by.iter().any(|by| by.wants_nobody_else())
    }

    /// It was dialled in vain, and not only by chance.
    pub(super) fn seems_dead(&self) -> bool {
        !self.has_link() && self.failures >= super::FAILURES_BEFORE_FIND
    }

    /// Whether there is a way to try now: see [`super::Reach::dial_if_due`].
    pub(super) fn is_due(&self, now: Instant) -> bool {
        match self.state {
            State::Idle { dial_at } => now >= dial_at && self.is_needed(),
            State::Dialling { direct, relayed: Way::At(at) } => now >= at || direct.is_over(),
            State::Linked => self.direct_at.is_some_and(|at| now >= at),
            State::Dialling { .. } | State::Greeting => false,
        }
    }

    /// Its link goes over this now.
    pub(super) fn goes_over(&mut self, over: Over, now: Instant) {
        let was_relayed = self.over.is_some_and(Over::is_relayed);
        self.over = Some(over);
        if !over.is_relayed() {
            (self.direct_at, self.direct_tries) = (None, 0);
            (self.direct_failed, self.punch_failed) = (None, None);
            if over == Over::Tcp {
                self.tries_directly(now);
            }
        } else if !was_relayed {
            self.direct_at = Some(now + DIRECT_FIRST);
        }
    }

    /// It is tried directly now: when next?
    pub(super) fn tries_directly(&mut self, now: Instant) {
        let wait = super::doubled(DIRECT_AGAIN, self.direct_tries, DIRECT_MAX);
        self.direct_tries += 1;
        self.direct_at = Some(now + wait);
    }

    pub(super) fn has_failed(&mut self, path: PathKind, why: &str) {
        if path == PathKind::Direct {
            self.direct_failed = Some(why.chars().take(WHY_MAX).collect());
        }
    }

    pub(super) fn was_punched(&mut self, failed: Option<&str>) {
        self.punch_failed = failed.map(|why| why.chars().take(WHY_MAX).collect());
    }

    /// Its link goes: how many in a row have been cut short.
    pub(super) fn was_cut_short(&mut self, now: Instant) -> u32 {
        // Who got no introduction may have a link that another process with its key holds.
        if matches!(self.state, State::Linked) {
            self.cut_short = if now < self.up_at + super::SETTLED { self.cut_short.saturating_add(1) } else { 0 };
        }
        self.cut_short
    }

    /// Its link is gone.
    pub(super) fn lost(&mut self, dial_at: Instant) {
        self.state = State::Idle { dial_at };
        self.clock_off_ms = None;
        self.left_alone = !self.says_needed;
        (self.says_needed, self.needed_there) = (true, true);
        self.over = None;
        self.direct_at = None;
        self.certificate = None;
        self.silent = false;
    }
}
