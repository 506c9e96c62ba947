//! What each part says must be true of itself, beside its code: always, eventually, or sometimes. The three kinds are those of
//! Antithesis's assertions.
//!
//! | kind | says | finds |
//! |---|---|---|
//! | always | between two steps this holds | two structures that have come apart, a deadline that nobody set |
//! | eventually | this is under way, and ends | what waits for ever, and with it what leaks |
//! | sometimes | this state is rare, and here it is | what no test ever gets to |
//!
//! A part is asked between its steps, and changes nothing by answering: a run is the same whether anybody asks or not. No daemon does.
//! What must hold *among* nodes no node can say: that is for the simulator's checkers.
use std::fmt::Debug;

/// Whoever asks.
pub trait Witness {
    /// What must always hold does not, of `about`.
    fn broken(&mut self, property: &'static str, about: &dyn Debug);

    /// What must happen eventually has not yet, to `about`: that reads the same for as long as it is the same thing that waits.
    fn awaited(&mut self, property: &'static str, about: &dyn Debug);

    /// It is so now.
    fn seen(&mut self, rare: Rare);
}

/// What has properties.
pub trait Properties {
    /// Says how they stand. It takes as long as there are peers, calls and cells in memory.
    fn properties(&self, witness: &mut dyn Witness);
}

impl dyn Witness + '_ {
    /// Between two steps this holds, of `about`.
    pub fn always(&mut self, property: &'static str, about: impl Debug, holds: bool) {
        if !holds {
            self.broken(property, &about);
        }
    }

    /// Between two steps this holds of each of them.
    pub fn always_each<T: Debug + Copy>(
        &mut self,
        property: &'static str,
        all: impl IntoIterator<Item = T>,
        holds: impl Fn(T) -> bool,
    ) {
        all.into_iter().for_each(|one| self.always(property, one, holds(one)));
    }

    /// This happens to each of those that wait for it now, within a minute if nothing is amiss.
    pub fn eventually(&mut self, property: &'static str, waiting: impl IntoIterator<Item: Debug>) {
        waiting.into_iter().for_each(|one| self.awaited(property, &one));
    }

    /// Some test should get here.
    pub fn sometimes(&mut self, rare: Rare, holds: bool) {
        if holds {
            self.seen(rare);
        }
    }
}

macro_rules! rare {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// A state that must be reached sometimes, or what the code does in it is not tested.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rare {
            $($(#[$doc])* $variant,)*
        }

        impl Rare {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// As a scenario says it, and a report counts it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

rare! {
    /// Frames wait for a peer that is being dialled.
    FramesWait = "frames-wait-for-a-link",
    /// Others are asked where a peer is.
    PeerSought = "peer-sought",
    /// A peer is linked, and nothing comes of it.
    PeerSilent = "peer-silent",
    /// A link goes through a relay.
    LinkRelayed = "link-relayed",
    /// A node knows that its own clock is off.
    ClockOff = "clock-off",
    /// A replica fetches a snapshot.
    SnapshotFetched = "snapshot-fetched",
    /// Two sets of voters must agree, the old and the new.
    JointMembership = "joint-membership",
    /// A leader has a joint membership and is without a member.
    JointAndLacking = "joint-membership-with-a-member-lost",
    /// A leader lets another lead.
    HandingOver = "handing-over",
    /// A leader has found a member whose node holds nothing of the cell.
    MemberWiped = "member-wiped",
    /// Most voters miss a member.
    MemberMissed = "member-missed",
    /// A replica does not listen to a leader whose clock is ahead.
    LeaderDistrusted = "leader-distrusted",
    /// A replica sleeps.
    ReplicaAsleep = "replica-asleep",
    /// A replica is read back from its disk.
    ReplicaRoused = "replica-roused",
    /// An instance waits for the data key of its app's secrets.
    InstanceLocked = "instance-locked",
    /// An instance takes no new requests, for its node drains.
    InstanceLetsGo = "instance-lets-go",
    /// An instance takes no new requests, for its app can do without it.
    InstanceRetired = "instance-retired",
    /// A call was made again while whoever was asked before may still carry it out.
    CallOpen = "call-open-twice",
    /// A node that has left an app still holds writes to its converging stores that nobody else has.
    StoresHandedOver = "stores-handed-over",
}
