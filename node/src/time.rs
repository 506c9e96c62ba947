//! Compares this node's clock with its peers', for everything that dates or deletes data. See `docs/design/time.md`.

use std::{sync::Mutex, time::Duration};

use bocage_protocol::{
    command::{Command, Reply},
    time::Timestamp,
};
use bocage_task::{
    internal::agreed::{self, Reading, TOLERANCE_MS},
    lock,
};
use tokio::time::{Instant, sleep};

use crate::{
    handle::{Ask, NodeHandle},
    settings::wall,
};

pub(crate) use bocage_api::time::{now, passed};

/// Between readings while the clocks disagree or no peer has been heard.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Between readings while they agree.
const READ_EVERY: Duration = Duration::from_mins(1);
/// A reading that took longer is discarded, because the wall clock may have been set meanwhile.
const READING_MS_MAX: u64 = 5_000;

/// This node's clock, when it last agreed with its peers'.
static LAST_AGREED: Mutex<Option<(Timestamp, Instant)>> = Mutex::new(None);

/// The time by which to check the age of a signed request, and a token's expiry. It is always from this node's clock,
/// so that peers cannot extend either, but it leaves out a step that they contradict.
pub(crate) fn trusted() -> Timestamp {
    let without_step = lock(&LAST_AGREED).map(|(time, taken)| time + taken.elapsed());
    choose_trusted(wall(), without_step, now())
}

/// Whether this node's peers outvote even the time that it trusts.
pub(crate) fn is_outvoted() -> bool {
    !agree(trusted(), now())
}

fn choose_trusted(own: Timestamp, without_step: Option<Timestamp>, agreed: Timestamp) -> Timestamp {
    without_step.filter(|earlier| !agree(own, agreed) && agree(*earlier, agreed)).unwrap_or(own)
}

const fn agree(one: Timestamp, other: Timestamp) -> bool {
    one.0.abs_diff(other.0) <= TOLERANCE_MS
}

/// Never ends. It calls `stepped` when [`passed`] has jumped, so that whatever waits for an expiry looks again.
pub(crate) async fn follow_peers(node: NodeHandle, stepped: impl Fn()) {
    let (mut due, mut before) = (Instant::now(), passed());
    loop {
        let own = wall();
        let is_agreed = agreed::reading().is_some_and(|peers| agree(Timestamp(peers.time_ms), own));
        if is_agreed {
            *lock(&LAST_AGREED) = Some((own, Instant::now()));
        }
        if (!is_agreed || Instant::now() >= due)
            && let Some(reading) = read(&node).await
        {
            agreed::confirm(reading);
            // The first peer is usually followed by more.
            due = Instant::now() + if reading.is_majority { READ_EVERY } else { LOOK_EVERY * 5 };
        }
        let after = passed();
        if !agree(after, before) {
            stepped();
        }
        before = after;
        sleep(LOOK_EVERY).await;
    }
}

/// `None` if this node has peers and reaches none of them.
async fn read(node: &NodeHandle) -> Option<Reading> {
    let ask = async |command| node.ask(Ask::within(Duration::from_millis(READING_MS_MAX)), command).await.ok();
    let own = wall();
    let Reply::Status(status) = ask(Command::Status).await? else { return None };
    let (ahead_ms, is_majority) = match &status.peers[..] {
        [] => {
            let Reply::Roll(roll) = ask(Command::Roll).await? else { return None };
            let is_alone = roll.members.len() <= 1 && status.known_nodes <= 1;
            (is_alone.then_some(0)?, false)
        }
        [peer] => {
            let Reply::Reach(reach) = ask(Command::Reach).await? else { return None };
            (reach.links.iter().find(|link| link.node == peer.node)?.clock_off_ms?, false)
        }
        _ => (status.clock_off_ms.saturating_neg(), true),
    };
    let reading = Reading { time_ms: own.0.saturating_add_signed(ahead_ms), is_majority };
    (wall().0.abs_diff(own.0) <= READING_MS_MAX).then_some(reading)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_can_undo_a_step_of_this_nodes_clock_but_cannot_move_it() {
        let day = |number: u64| Timestamp(number * 86_400_000);
        for (story, own, without_step, agreed, trusted) in [
            ("all agree", 100, Some(100), 100, 100),
            ("it has stepped ahead", 140, Some(100), 100, 100),
            ("it has stepped back", 60, Some(100), 100, 100),
            ("the peers go back", 100, Some(100), 60, 100),
            ("all have stepped", 140, Some(100), 140, 140),
            ("it has stepped, and the peers name a third time", 140, Some(100), 60, 140),
            ("it started with a wrong clock", 140, None, 100, 140),
        ] {
            assert_eq!(choose_trusted(day(own), without_step.map(day), day(agreed)), day(trusted), "{story}");
        }
    }
}
