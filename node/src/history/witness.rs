//! Reports what apply cannot see. The leader reports outages, certificates and failed jobs, and members endorse new
//! voters. Followers keep track too, so that a new leader repeats nothing.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use bocage_protocol::{
    app::{certificates::Certificates, cron},
    cell::{
        Description, HostAction,
        history::{HistoryHead, Note, roster},
    },
    codec,
    id::{CellId, ContentHash, NodeId},
};
use bocage_task::{internal::Interval, lock};
use tokio::time::Instant;

use crate::{apps::Host, settings::wall};

const POLL: Duration = Duration::from_secs(1);
/// A member that this node has never reached gets this long to connect before it is reported.
const CONNECT_MAX: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Watched {
    /// The nodes that this one should be connected to.
    peers: Vec<(NodeId, Contact)>,
    /// The facts that need no report any more.
    noted: Vec<ContentHash>,
}

#[derive(Clone, Copy, PartialEq)]
enum Contact {
    Awaited(Instant),
    Made,
}

struct Witness<'a> {
    host: &'a Host,
    apps: Mutex<BTreeMap<CellId, Watched>>,
    /// Whether each watched peer was connected when it was last seen. `None`: that has changed since the last poll.
    links: Mutex<BTreeMap<NodeId, Option<bool>>>,
}

pub(super) async fn run(host: &Host) {
    let known = |app: &Description| Watched { noted: facts(app).into_keys().collect(), peers: Vec::new() };
    let apps = Mutex::new(host.apps.all().await.iter().map(|app| (app.cell, known(app))).collect());
    let witness = Witness { host, apps, links: Mutex::default() };
    let poll = Interval::every(POLL).after(POLL).run(|| async { witness.poll_links() });
    tokio::join!(host.apps.reconcile(|cell| witness.step(cell)), poll);
}

impl Witness<'_> {
    /// Polled, because a subscriber to the node's notices would be woken by every applied entry.
    fn poll_links(&self) {
        let flipped: Vec<_> =
            lock(&self.links).extract_if(.., |node, was_up| Some(self.is_up(*node)) != *was_up).collect();
        for (node, _) in flipped {
            for (cell, _) in lock(&self.apps).iter().filter(|(_, it)| it.peers.iter().any(|(peer, _)| *peer == node)) {
                self.host.apps.changed(Some(*cell));
            }
        }
    }

    fn is_up(&self, node: NodeId) -> bool {
        node == self.host.apps.me || self.host.mesh.is_up(node)
    }

    async fn step(&self, cell: CellId) -> Option<Duration> {
        let apps = &self.host.apps;
        let Some(app) = apps.get(cell).await.filter(|app| app.removed.is_none() && app.is_hosted_by(apps.me)) else {
            lock(&self.apps).remove(&cell);
            return None;
        };
        let (head, leads) = (app.history()?, app.leader == Some(apps.me));
        let peers = self.watch(&app, leads);
        // A new leader is a change, which runs this again.
        app.leader?;
        let mut actions = if leads { self.outages(&app, head, &peers) } else { Vec::new() };
        if head.endorsers.contains(&apps.me) {
            actions.push(HostAction::Endorse(roster(app.voters())));
        }
        let facts = facts(&app);
        let noted: Vec<_> = facts.keys().copied().collect();
        if leads {
            let before = lock(&self.apps).get(&cell)?.noted.clone();
            actions.extend(
                facts.into_iter().filter(|(id, _)| !before.contains(id)).map(|(_, note)| HostAction::Note(note)),
            );
        }
        for action in actions {
            if apps.report(&app, action).await.is_err() {
                return Some(POLL);
            }
        }
        lock(&self.apps).get_mut(&cell)?.noted = noted;
        let is_awaited = |(_, contact): &(_, Contact)| matches!(contact, Contact::Awaited(since) if since.elapsed() < CONNECT_MAX * 2);
        (leads && peers.iter().any(is_awaited)).then_some(CONNECT_MAX / 2)
    }

    /// Only the leader stays connected to a lease holder that has no replica.
    fn watch(&self, app: &Description, leads: bool) -> Vec<(NodeId, Contact)> {
        let hosts = app.leases.iter().filter(|_| leads).map(|lease| lease.node);
        let mut apps = lock(&self.apps);
        let watched = apps.entry(app.cell).or_default();
        let contact = |node| {
            let is_up = self.is_up(node);
            lock(&self.links).entry(node).or_insert(Some(is_up)).take_if(|was_up| *was_up != is_up);
            let before = watched.peers.iter().find(|(peer, _)| *peer == node).map(|(_, contact)| *contact);
            (node, if is_up { Contact::Made } else { before.unwrap_or_else(|| Contact::Awaited(Instant::now())) })
        };
        watched.peers =
            roster(app.members.iter().map(|member| member.node).chain(hosts)).into_iter().map(contact).collect();
        watched.peers.clone()
    }

    fn outages(&self, app: &Description, head: &HistoryHead, peers: &[(NodeId, Contact)]) -> Vec<HostAction> {
        // A leader that is cut off would blame the others, and its report could be committed once it is back.
        if app.voters().filter(|voter| self.is_up(*voter)).count() <= app.voters().count() / 2 {
            return Vec::new();
        }
        let news = |&(node, contact): &(NodeId, Contact)| {
            let is_reachable = self.is_up(node);
            let is_certain = is_reachable
                || match contact {
                    Contact::Made => true,
                    Contact::Awaited(since) => {
                        since.elapsed() >= CONNECT_MAX && app.members.iter().any(|it| it.node == node)
                    }
                };
            (is_certain && head.unreachable.contains(&node) == is_reachable)
                .then_some(HostAction::Reachability { node, is_reachable })
        };
        peers.iter().filter_map(news).collect()
    }
}

/// What the app's annotations show, by an id that changes when it happens again.
fn facts(app: &Description) -> BTreeMap<ContentHash, Note> {
    let Certificates { issued, failures, .. } = Certificates::of(app);
    let issued = issued.into_iter().flat_map(|it| {
        let expires = it.not_after;
        it.names.into_iter().map(move |hostname| (Note::CertificateIssued { hostname, expires }, 0))
    });
    let failures =
        failures.into_iter().map(|(hostname, it)| (Note::CertificateFailed { hostname, error: it.reason }, 0));
    let failed = cron::last_runs(app, wall()).into_iter().filter(|(_, run)| run.has_failed);
    let jobs = failed.map(|(job, run)| (Note::JobFailed { job, error: run.result }, run.tick.0));
    issued.chain(failures).chain(jobs).map(|fact| (ContentHash::of(&codec::encode(&fact)), fact.0)).collect()
}
