//! The node's one queue for container starts, so that after a fire or a reboot the databases come back first.

use std::{collections::BTreeSet, num::NonZero, pin::pin, time::Duration};

use bocage_protocol::cell::Description;
use tokio::{sync::watch, time::timeout};

/// Starts that run at once for each core.
const STARTS_PER_CORE: usize = 2;
/// A start gives up its turn after this long and continues. It may be waiting for an app that is behind it.
const TURN_MAX: Duration = Duration::from_secs(1);

/// Most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    DatabaseDown,
    AppDown,
    /// A first start, or a release beside one that serves.
    Change,
}

pub(super) struct Starts {
    turns: usize,
    turn_max: Duration,
    queue: watch::Sender<Queue>,
}

#[derive(Default)]
struct Queue {
    running: usize,
    waiting: BTreeSet<Ticket>,
    last_number: u64,
}

type Ticket = (Urgency, u64);

/// A place in the queue or a turn. Dropping it gives up either.
struct Place<'a> {
    starts: &'a Starts,
    ticket: Ticket,
}

impl Urgency {
    pub(super) fn of(app: &Description, serves_here: bool) -> Self {
        if serves_here || app.rollout().is_some_and(|rollout| rollout.is_first) {
            Self::Change
        } else if app.policy.has_volumes() {
            Self::DatabaseDown
        } else {
            Self::AppDown
        }
    }
}

impl Starts {
    pub(super) fn new() -> Self {
        Self::with_turns(STARTS_PER_CORE * std::thread::available_parallelism().map_or(1, NonZero::get), TURN_MAX)
    }

    fn with_turns(turns: usize, turn_max: Duration) -> Self {
        Self { turns, turn_max, queue: watch::Sender::default() }
    }

    /// Runs `start` when it is its turn.
    pub(super) async fn run<T>(&self, urgency: Urgency, start: impl Future<Output = T>) -> T {
        let (turn, mut start) = (self.turn(urgency).await, pin!(start));
        let early = timeout(self.turn_max, &mut start).await;
        drop(turn);
        match early {
            Ok(result) => result,
            Err(_) => start.await,
        }
    }

    async fn turn(&self, urgency: Urgency) -> Place<'_> {
        let mut ticket = (urgency, 0);
        self.queue.send_modify(|queue| {
            queue.last_number += 1;
            ticket.1 = queue.last_number;
            queue.waiting.insert(ticket);
        });
        let (place, mut changes) = (Place { starts: self, ticket }, self.queue.subscribe());
        let take_turn = |queue: &mut Queue| {
            let is_next = queue.running < self.turns && queue.waiting.first() == Some(&ticket);
            if is_next {
                queue.waiting.remove(&ticket);
                queue.running += 1;
            }
            is_next
        };
        while !self.queue.send_if_modified(take_turn) {
            changes.changed().await.expect("this holds the sender");
        }
        place
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.starts.queue.send_modify(|queue| {
            if !queue.waiting.remove(&self.ticket) {
                queue.running -= 1;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, future::pending};

    use futures::{FutureExt as _, future::join_all};
    use tokio::task::yield_now;

    use super::{Urgency::*, *};

    const FOR_EVER: Duration = Duration::from_hours(1);

    #[tokio::test]
    async fn databases_that_are_down_start_first() {
        let (starts, order) = (Starts::with_turns(1, FOR_EVER), RefCell::new(Vec::new()));
        let arrivals = [Change, Change, AppDown, DatabaseDown, AppDown, DatabaseDown];
        let start = async |number| {
            order.borrow_mut().push(number);
            yield_now().await;
        };
        join_all(arrivals.into_iter().enumerate().map(|(number, urgency)| starts.run(urgency, start(number)))).await;
        assert_eq!(order.into_inner(), [0, 3, 5, 2, 4, 1]);
    }

    #[tokio::test]
    async fn a_hanging_start_gives_up_its_turn() {
        let starts = Starts::with_turns(1, Duration::from_millis(1));
        let first_to_end = tokio::select! {
            biased;
            name = starts.run(DatabaseDown, pending()) => name,
            name = starts.run(Change, async { "the second" }) => name,
        };
        assert_eq!(first_to_end, "the second");
    }

    #[tokio::test]
    async fn a_cancelled_start_leaves_the_queue() {
        let starts = Starts::with_turns(1, FOR_EVER);
        let turn = starts.turn(Change).await;
        assert_eq!(starts.run(DatabaseDown, async {}).now_or_never(), None);
        drop(turn);
        assert_eq!(starts.run(Change, async {}).now_or_never(), Some(()));
        assert_eq!(starts.queue.borrow().running, 0);
    }
}
