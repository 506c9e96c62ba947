//! Keeps the dashboard's session in step with a demo's nodes.

use std::{
    path::Path,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use bocage_client::demos::{NodeRecord, Record};
use bocage_dashboard::{LocalNode, Session};
use tokio::time::sleep;

/// Returns once the demo has no running node. Without a demo, it never returns.
pub(crate) async fn until_stopped(dir: Option<&Path>) {
    let Some(dir) = dir else { return std::future::pending().await };
    while Record::load(dir).ok().flatten().is_some_and(|it| it.is_running()) {
        sleep(Duration::from_secs(2)).await;
    }
}

/// Keeps a demo's session current. Unless the user named a node, commands use one until it stops, and then another.
pub(crate) fn follow(session: Session) -> impl Fn() -> Session + Send + Sync {
    let chosen = AtomicUsize::new(0);
    move || {
        let mut session = session.clone();
        let Some(record) = session.demo.as_ref().and_then(|dir| Record::load(dir).ok()?) else { return session };
        session.nodes = record.nodes.iter().map(local).collect();
        let mut candidates = std::iter::once(chosen.load(Ordering::Relaxed)).chain(0..record.nodes.len());
        let index = candidates.find(|index| session.nodes.get(*index).is_some_and(|it| it.running)).unwrap_or(0);
        chosen.store(index, Ordering::Relaxed);
        session.node = session.node.or_else(|| record.nodes.get(index).map(|it| it.control.clone()));
        session
    }
}

fn local(node: &NodeRecord) -> LocalNode {
    let NodeRecord { dir, operator, jurisdiction, site, .. } = node.clone();
    LocalNode { dir, running: node.is_alive(), operator, jurisdiction, site }
}
