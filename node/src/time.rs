//! Compares this node's clock with its peers', for everything that dates or deletes data. See `docs/design/time.md`.

use std::time::Duration;

use bocage_protocol::{
    command::{Command, Reply},
    time::Timestamp,
};
use bocage_task::internal::agreed::{self, Reading, TOLERANCE_MS};
use tokio::time::{Instant, sleep};

use crate::{
    handle::{Ask, NodeHandle},
    settings::wall,
};

/// Between readings while the clocks disagree or no peer has been heard.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Between readings while they agree.
const READ_EVERY: Duration = Duration::from_mins(1);
/// A reading that took longer is discarded, because the wall clock may have been set meanwhile.
const READING_MS_MAX: u64 = 5_000;

/// The time with which to date data. See [`agreed::now_ms`].
pub(crate) fn now() -> Timestamp {
    Timestamp(agreed::now_ms())
}

/// The time by which to delete data. See [`agreed::passed_ms`].
pub(crate) fn passed() -> Timestamp {
    Timestamp(agreed::passed_ms())
}

/// Never ends. It calls `stepped` when [`passed`] has jumped, so that whatever waits for an expiry looks again.
pub(crate) async fn follow_peers(node: NodeHandle, stepped: impl Fn()) {
    let (mut due, mut before) = (Instant::now(), passed());
    loop {
        let is_agreed = agreed::reading().is_some_and(|peers| peers.time_ms.abs_diff(wall().0) <= TOLERANCE_MS);
        if (!is_agreed || Instant::now() >= due)
            && let Some(reading) = read(&node).await
        {
            agreed::confirm(reading);
            // The first peer is usually followed by more.
            due = Instant::now() + if reading.is_majority { READ_EVERY } else { LOOK_EVERY * 5 };
        }
        let after = passed();
        if after.0.abs_diff(before.0) > TOLERANCE_MS {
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
