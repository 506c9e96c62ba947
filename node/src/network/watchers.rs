//! Lets many connections follow one fact, so that their number adds no load on the state machine.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::lock;
use tokio::{sync::watch, time::sleep};

const EVERY: Duration = Duration::from_secs(2);

pub(super) struct Watchers<K, V>(Arc<Mutex<BTreeMap<K, Watcher<V>>>>);

struct Watcher<V> {
    value: watch::Sender<Option<V>>,
    /// Keeps it alive between short connections.
    was_used: bool,
}

impl<K, V> Default for Watchers<K, V> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord + Clone + Send + 'static, V: Clone + Send + Sync + 'static> Watchers<K, V> {
    /// The latest result of `read`, which is given the one before. The channel closes if `read` finds nothing.
    pub(super) fn follow<F>(&self, key: K, read: impl Fn(Option<V>) -> F + Send + 'static) -> watch::Receiver<Option<V>>
    where
        F: Future<Output = Option<V>> + Send,
    {
        let mut all = lock(&self.0);
        if let Some(watcher) = all.get_mut(&key) {
            watcher.was_used = true;
            return watcher.value.subscribe();
        }
        let (value, receiver) = watch::channel(None);
        all.insert(key.clone(), Watcher { value: value.clone(), was_used: true });
        let all = self.0.clone();
        tokio::spawn(async move {
            let mut last = None;
            loop {
                let reading = read(last);
                last = reading.await;
                if last.is_some() {
                    value.send_replace(last.clone());
                    sleep(EVERY).await;
                }
                let mut all = lock(&all);
                let was_used = all.get_mut(&key).is_some_and(|it| std::mem::take(&mut it.was_used));
                if last.is_none() || (value.is_closed() && !was_used) {
                    all.remove(&key);
                    return;
                }
            }
        });
        receiver
    }
}
