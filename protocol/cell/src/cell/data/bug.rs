//! Bugs that the simulator injects, to show that its checks find them.

use std::{cell::Cell, marker::PhantomData};

/// It has no effect in a release build without the feature `planted`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DataBug {
    /// A member does not report that its disk has failed.
    UnreportedFault,
    /// A replica installs a snapshot that no quorum has sealed.
    UnsealedSnapshot,
    /// A voter deletes its state on one member's word.
    UnconfirmedRemoval,
    /// A voter ignores attestations that differ from its own.
    UnnoticedConflict,
    /// A voter ignores its own signature on entries that it lacks.
    UnnoticedRollback,
    /// The losing side of a conflict is not set aside.
    DiscardedSide,
    /// A follower takes any timestamp on its leader's word.
    UnconfirmedLeap,
    /// A copy that a snapshot replaces is not compared with the other voters' history.
    ForgottenCopy,
    /// The vote of a proven forker counts.
    ForkersVote,
    /// A recovery ranks survivors by the cell's log alone.
    RecoveryByLog,
    /// A planned move replaces a healthy voter although another one is lost.
    HeedlessMove,
    /// A statement is billed on its signers' word that they are the voters.
    UnconfirmedBilled,
    /// A bucket is billed by the size that its gateway writes.
    GatewaySize,
    /// A bucket is billed by the largest size that a voter reports.
    LargestSize,
    /// A meter accrues the longest time that a voter reports.
    LongestTime,
    /// A successor promises room, and lets new work use it.
    MissingReserve,
    /// A voter pauses without waiting for its turn.
    IgnoredTurn,
    /// Nodes claim their turns to pause in different orders.
    UnorderedClaims,
}

thread_local! {
    static PLANTED: Cell<Option<DataBug>> = const { Cell::new(None) };
}

/// While it lives, this thread's machines and controllers have the bug.
#[derive(Debug)]
#[must_use = "the bug ends with it"]
pub struct PlantedDataBug(Option<DataBug>, PhantomData<*const ()>);

impl PlantedDataBug {
    pub fn new(bug: Option<DataBug>) -> Self {
        Self(PLANTED.replace(bug), PhantomData)
    }
}

impl Drop for PlantedDataBug {
    fn drop(&mut self) {
        PLANTED.set(self.0);
    }
}

impl DataBug {
    #[must_use]
    pub fn is_planted(self) -> bool {
        cfg!(any(debug_assertions, feature = "planted")) && PLANTED.get() == Some(self)
    }
}
