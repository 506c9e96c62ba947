//! Bugs planted on purpose. Each breaks one promise of the protocol, so that whoever checks the promises can show that he
//! would notice. Dev builds contain them, switched off. Release builds contain them only with the cargo feature `planted`.
//!
//! Whoever drives machines chooses one at run time, for all machines of his thread.
use serde::{Deserialize, Serialize};

/// What is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Planted {
    /// The store calls a write durable that it has not synced.
    SkippedSync,
    /// A replica sends what rests on a write before the write is durable.
    HastyAnswer,
    /// A replica votes for whoever asks, however often in one term, and whoever leads.
    DoubleVote,
    /// Any replica answers reads from what it happens to have applied.
    StaleRead,
    /// A cell takes writes from whoever signs them.
    UnsignedCommand,
    /// A cell takes writes under leases that ended.
    ForgottenFence,
    /// A replica applies entries by its own clock.
    ClockAtApply,
    /// A cell applies a retry once more.
    LostSession,
    /// One operator's word is enough to call a node down.
    OneVoice,
    /// Of two contradicting statements a node keeps one, and says nothing.
    ForgottenProof,
    /// Neighbours never compare what they hold.
    NoRepair,
    /// A host that granted a lease never looks whether a cell gave it.
    UnseenLease,
    /// A replica goes on though it is shown that its line has ended.
    UnfencedLine,
    /// Two versions of what one writer added are added up.
    SummedCounter,
    /// A leader proposes whatever repair another node hands it: a hostile one, as its accomplices see it. No promise is broken as
    /// long as replicas check repairs.
    ServileLeader,
    /// The same, and replicas do not ask whether a newcomer's operator is a member.
    OpenDoor,
    /// A call that a replica turned down has no deadline any more.
    ForgottenCall,
    /// A link that was wanted for a transfer is wanted for ever.
    EndlessErrand,
    /// A voter that was away pays no heed to the heirs of those whom it knew.
    UnheededHeirs,
    /// A replica does not write the first of several entries, and so asks its store to keep a log with a gap.
    SkippedEntry,
}

#[cfg(any(debug_assertions, feature = "planted"))]
mod chosen {
    use std::{cell::Cell, marker::PhantomData};

    use super::Planted;

    thread_local! {
        static CHOSEN: Cell<Option<Planted>> = const { Cell::new(None) };
    }

    /// While it lives, the machines of this thread have the bug.
    #[must_use = "the bug ends with it"]
    #[derive(Debug)]
    pub struct Chosen {
        before: Option<Planted>,
        /// Not for another thread.
        here: PhantomData<*const ()>,
    }

    impl Chosen {
        /// `None`: no bug.
        pub fn new(bug: Option<Planted>) -> Self {
            Self { before: CHOSEN.replace(bug), here: PhantomData }
        }
    }

    impl Drop for Chosen {
        fn drop(&mut self) {
            CHOSEN.set(self.before);
        }
    }

    #[must_use]
    pub fn has(bug: Planted) -> bool {
        CHOSEN.get() == Some(bug)
    }
}

#[cfg(any(debug_assertions, feature = "planted"))]
pub use chosen::Chosen;
#[cfg(any(debug_assertions, feature = "planted"))]
pub use chosen::has;

/// Whether machines have this bug.
#[cfg(not(any(debug_assertions, feature = "planted")))]
pub const fn has(_: Planted) -> bool {
    false
}
