//! Shares the node's request slots and memory between instances.
//!
//! An instance is guaranteed the memory that placement reserved for it. Beyond that, and for slots, it may take only a
//! multiple of what stays free (dynamic thresholds, Choudhury and Hahne 1998), so some is always left for the others.
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bocage_node_core::runtime::RunError;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::WasmConfig;

/// One instance alone gets two thirds of what is shared, two get two fifths each.
const SHARE_OF_FREE: u64 = 2;
/// A request that has waited this long for a slot or for memory gets 503.
const WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) struct Budget {
    ledger: Mutex<Ledger>,
    freed: Notify,
    per_instance: usize,
    waiting_max: usize,
}

#[derive(Default)]
struct Ledger {
    free_slots: u64,
    waiting: usize,
    capacity: u64,
    used: u64,
    /// Over all instances, the larger of guarantee and use.
    committed: u64,
    instances: BTreeMap<u64, Usage>,
    last_id: u64,
}

#[derive(Clone, Copy, Default)]
struct Usage {
    guarantee: u64,
    bytes: u64,
    slots: u64,
    waiting: usize,
    /// Requests that hold memory, and those of them that wait for more.
    holders: usize,
    blocked: usize,
    state_calls: usize,
}

/// One instance's part of the budget.
pub(super) struct Account {
    budget: Arc<Budget>,
    id: u64,
    /// Keeps the instance's requests in order of arrival.
    turns: Arc<Semaphore>,
}

/// One request's slot and memory, returned on drop.
pub(super) struct Claim {
    account: Arc<Account>,
    bytes: AtomicU64,
    _turn: OwnedSemaphorePermit,
}

impl Budget {
    pub(super) fn new(config: &WasmConfig) -> Arc<Self> {
        let ledger =
            Ledger { free_slots: config.requests_max as u64, capacity: config.total_memory_bytes, ..Ledger::default() };
        Arc::new(Self {
            ledger: Mutex::new(ledger),
            freed: Notify::new(),
            per_instance: config.requests_per_instance_max,
            waiting_max: config.waiting_max,
        })
    }

    pub(super) fn set_capacity(&self, bytes: u64) {
        self.lock().capacity = bytes;
        self.freed.notify_waiters();
    }

    pub(super) fn account(self: &Arc<Self>, guarantee: u64) -> Arc<Account> {
        let mut ledger = self.lock();
        ledger.last_id += 1;
        ledger.committed += guarantee;
        let id = ledger.last_id;
        ledger.instances.insert(id, Usage { guarantee, ..Usage::default() });
        Arc::new(Account { budget: Arc::clone(self), id, turns: Arc::new(Semaphore::new(self.per_instance)) })
    }

    /// Resolves when no request runs.
    pub(super) async fn unused(&self) {
        self.until(|| self.lock().instances.values().all(|usage| usage.slots == 0).then_some(())).await;
    }

    async fn until<T>(&self, mut attempt: impl FnMut() -> Option<T>) -> T {
        loop {
            let freed = self.freed.notified();
            if let Some(result) = attempt() {
                return result;
            }
            freed.await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Ledger> {
        bocage_task::lock(&self.ledger)
    }
}

impl Ledger {
    fn has_memory(&self, usage: &Usage, more: u64) -> bool {
        let burst = (usage.bytes + more).saturating_sub(usage.guarantee);
        let committed = self.committed - usage.committed() + usage.guarantee + burst;
        self.used + more <= self.capacity
            && burst <= self.capacity.saturating_sub(committed).saturating_mul(SHARE_OF_FREE)
    }
}

impl Usage {
    fn committed(&self) -> u64 {
        self.bytes.max(self.guarantee)
    }
}

impl Account {
    /// A slot for one request, if it need not wait.
    pub(super) fn try_admit(self: &Arc<Self>) -> Option<Claim> {
        let turn = Arc::clone(&self.turns).try_acquire_owned().ok()?;
        self.take_slot().map(|()| self.claim(turn))
    }

    /// A slot for one request.
    pub(super) async fn admit(self: &Arc<Self>) -> Result<Claim, RunError> {
        if let Some(claim) = self.try_admit() {
            return Ok(claim);
        }
        let max = self.budget.waiting_max;
        let may_wait = self
            .update(|ledger, usage| (usage.waiting as u64) < max.saturating_sub(ledger.waiting) as u64 * SHARE_OF_FREE);
        if !may_wait {
            return Err(RunError::Busy { max, what: "requests waiting on this node" });
        }
        let _waiting = Counted::new(self, |usage| &mut usage.waiting);
        let queue = async {
            let turn = Arc::clone(&self.turns).acquire_owned().await.expect("this semaphore is never closed");
            self.budget.until(|| self.take_slot()).await;
            self.claim(turn)
        };
        tokio::time::timeout(WAIT_MAX, queue).await.map_err(|_| self.busy())
    }

    fn take_slot(&self) -> Option<()> {
        self.update(|ledger, usage| {
            let fits = usage.slots < ledger.free_slots * SHARE_OF_FREE;
            usage.slots += u64::from(fits);
            fits.then_some(())
        })
    }

    fn claim(self: &Arc<Self>, turn: OwnedSemaphorePermit) -> Claim {
        Claim { account: Arc::clone(self), bytes: AtomicU64::new(0), _turn: turn }
    }

    /// Counts a read or write of the app's state while it lasts.
    pub(super) async fn call_state<T>(&self, call: impl Future<Output = T>) -> T {
        let _calling = Counted::new(self, |usage| &mut usage.state_calls);
        call.await
    }

    pub(super) fn state_calls(&self) -> usize {
        self.update(|_, usage| usage.state_calls)
    }

    pub(super) fn busy(&self) -> RunError {
        RunError::Busy {
            max: self.budget.per_instance,
            what: "requests of one instance, as far as the node's memory allows",
        }
    }

    /// Changes this instance's usage and keeps the node's totals in step.
    fn update<T>(&self, change: impl FnOnce(&Ledger, &mut Usage) -> T) -> T {
        let mut ledger = self.budget.lock();
        let before = ledger.instances[&self.id];
        let mut after = before;
        let result = change(&ledger, &mut after);
        ledger.free_slots = ledger.free_slots + before.slots - after.slots;
        ledger.waiting = ledger.waiting + after.waiting - before.waiting;
        ledger.used = ledger.used + after.bytes - before.bytes;
        ledger.committed = ledger.committed + after.committed() - before.committed();
        ledger.instances.insert(self.id, after);
        result
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut ledger = self.budget.lock();
        ledger.committed -= ledger.instances.remove(&self.id).map_or(0, |usage| usage.committed());
        self.budget.freed.notify_waiters();
    }
}

impl Claim {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Waits for `more` bytes. False if they do not come in time, or if the instance's requests wait for each other.
    pub(super) async fn grow(&self, more: u64) -> bool {
        if more == 0 || self.try_grow(more) {
            return true;
        }
        let is_holder = self.bytes() > 0;
        let _blocked = is_holder.then(|| Counted::new(&self.account, |usage| &mut usage.blocked));
        let is_deadlocked =
            || is_holder && self.account.update(|_, usage| usage.holders > 1 && usage.blocked == usage.holders);
        let wait = self
            .account
            .budget
            .until(|| if self.try_grow(more) { Some(true) } else { is_deadlocked().then_some(false) });
        tokio::time::timeout(WAIT_MAX, wait).await.unwrap_or(false)
    }

    fn try_grow(&self, more: u64) -> bool {
        let is_first = self.bytes() == 0;
        self.account.update(|ledger, usage| {
            // A new request starts only if those that run are not short of memory, and it has room to double.
            let fits = if is_first && usage.holders > 0 {
                usage.blocked == 0 && ledger.has_memory(usage, 2 * more)
            } else {
                ledger.has_memory(usage, more)
            };
            if fits {
                usage.bytes += more;
                usage.holders += usize::from(is_first);
                self.bytes.fetch_add(more, Relaxed);
            }
            fits
        })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.account.update(|_, usage| {
            usage.slots -= 1;
            usage.bytes -= self.bytes();
            usage.holders -= usize::from(self.bytes() > 0);
        });
        self.account.budget.freed.notify_waiters();
    }
}

/// Adds one to a counter for as long as it lives, so that a cancelled wait is uncounted too.
struct Counted<'a>(&'a Account, fn(&mut Usage) -> &mut usize);

impl<'a> Counted<'a> {
    fn new(account: &'a Account, counter: fn(&mut Usage) -> &mut usize) -> Self {
        account.update(|_, usage| *counter(usage) += 1);
        Self(account, counter)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.update(|_, usage| *self.1(usage) -= 1);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn budget(total_memory_bytes: u64) -> Arc<Budget> {
        Budget::new(&WasmConfig { total_memory_bytes, ..WasmConfig::new("") })
    }

    /// As many requests as get `bytes` without waiting.
    fn fill(account: &Arc<Account>, bytes: u64) -> Vec<Claim> {
        std::iter::from_fn(|| {
            account.admit().now_or_never()?.ok().filter(|claim| claim.try_grow(1) && claim.try_grow(bytes - 1))
        })
        .collect()
    }

    #[tokio::test]
    async fn greedy_instances_stay_within_the_offer_and_leave_each_guarantee() {
        let budget = budget(1_024);
        let accounts = [(); 4].map(|()| budget.account(64));
        let held = accounts.each_ref().map(|account| fill(account, 56));
        assert_eq!(held.each_ref().map(Vec::len), [10, 4, 2, 1]);
        drop((held, accounts));
        let ledger = budget.lock();
        assert_eq!((ledger.used, ledger.committed, ledger.free_slots), (0, 0, 128));
    }

    #[tokio::test]
    async fn two_busy_instances_leave_slots_for_a_third() {
        let budget = budget(1 << 20);
        let held = [(); 3].map(|()| fill(&budget.account(64), 1));
        assert_eq!(held.each_ref().map(Vec::len), [64, 43, 14]);
    }

    #[tokio::test]
    async fn of_two_requests_that_wait_for_each_other_one_fails_and_one_finishes() {
        let account = budget(64).account(64);
        let (first, second) = (account.admit().await.unwrap(), account.admit().await.unwrap());
        assert!(first.grow(20).await && second.grow(20).await);
        let finish = async |claim: Claim| claim.grow(40).await;
        assert_eq!(tokio::join!(finish(first), finish(second)), (true, false));
    }
}
