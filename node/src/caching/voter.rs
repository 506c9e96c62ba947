//! A voter's side of an app's remote caches: it answers their check-ins, and has them check in after each change.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Mutex,
    time::Duration,
};

use bocage_api::cache::CacheUse;
use bocage_protocol::{
    app::{
        contract::hold,
        internal::cache::{Answer, CheckIns, Warden},
    },
    birth::host_of,
    cell::Description,
    codec,
    command::{Command, Reply},
    id::{CellId, ContentHash, NodeId, TenantId},
    internal::cache::{Cache, Finding},
    resources::VoterPlace,
    time::Instant,
};
use bocage_task::lock;
use futures::future::join_all;
use minicbor::{Decode, Encode};

use super::Caching;
use crate::{apps::Executor, time};

/// A remote cache posts a [`CheckIn`] there, and gets an [`Answer`].
pub(crate) const CHECK_IN_PATH: &str = "/v1/peer/cache/check-in";
/// A voter posts a [`Notice`] there.
pub(crate) const NOTICE_PATH: &str = "/v1/peer/cache/notice";
/// Between two notices to a remote cache that has not fetched a change.
const NOTICE_EVERY: Duration = Duration::from_secs(1);
/// A remote cache that has not checked in for this long gets notices, because it may have lost its disk.
const OVERDUE: Duration = Duration::from_secs(20);
/// A dismissed one gets them for this long. Later it finds out when it checks in.
const DISMISSAL_NOTICE_MAX: Duration = Duration::from_mins(1);
/// Between two checks of the remote caches against the app's requirements.
const CLAIMS_EVERY: Duration = Duration::from_secs(20);

#[derive(Encode, Decode)]
pub(crate) struct CheckIn {
    #[n(0)]
    pub(super) cell: CellId,
    #[n(1)]
    pub(super) finding: Finding,
    /// Since the last check-in that was answered. Only one voter gets them.
    #[n(2)]
    pub(super) counted: CacheUse,
}

/// Asks a node to check in.
#[derive(Encode, Decode)]
pub(crate) struct Notice {
    #[n(0)]
    pub(super) cell: CellId,
    #[n(1)]
    pub(super) tenant: TenantId,
    #[n(2)]
    pub(super) app: String,
}

pub(super) type Visits = Mutex<BTreeMap<CellId, Visited>>;

#[derive(Default)]
pub(super) struct Visited {
    check_ins: CheckIns,
    /// What each node was last told.
    told: BTreeMap<NodeId, ContentHash>,
    unqualified: Option<(Instant, BTreeSet<NodeId>)>,
}

impl Caching {
    /// `None` unless this node votes in the app.
    pub(crate) async fn answer_check_in(&self, peer: NodeId, check_in: CheckIn) -> Option<Answer> {
        let CheckIn { cell, finding, counted } = check_in;
        let app = self.voted(cell).await?;
        let (answer, now) = (self.answer_for(&app, peer), self.instant());
        let mut visits = lock(&self.visits);
        if answer.assignment.is_some() {
            let visited = visits.entry(cell).or_default();
            visited.check_ins.insert(peer, (now, finding));
            visited.told.insert(peer, digest(&answer));
            self.uses.add(cell, counted);
        } else if let Some(visited) = visits.get_mut(&cell) {
            visited.check_ins.remove(&peer);
            visited.told.remove(&peer);
        }
        Some(answer)
    }

    pub(super) async fn notify_remotes(&self, cell: CellId) -> Option<Duration> {
        let Some(app) = self.voted(cell).await else { return lock(&self.visits).remove(&cell).and(None) };
        let remotes: Vec<_> = Cache::of(&app).unwrap_or_default().remotes.iter().map(|it| it.at.node).collect();
        let uninformed = {
            let (mut visits, now) = (lock(&self.visits), self.instant());
            let Visited { check_ins, told, .. } = visits.entry(cell).or_default();
            check_ins.retain(|node, (at, _)| remotes.contains(node) || now.since(*at) < DISMISSAL_NOTICE_MAX);
            told.retain(|node, _| check_ins.contains_key(node));
            let nodes: BTreeSet<_> = remotes.iter().chain(check_ins.keys()).copied().collect();
            let is_informed = |node: &NodeId| {
                check_ins.get(node).is_some_and(|(at, _)| now.since(*at) < OVERDUE)
                    && told.get(node) == Some(&digest(&self.answer_for(&app, *node)))
            };
            if nodes.is_empty() {
                return visits.remove(&cell).and(None);
            }
            nodes.into_iter().filter(|node| !is_informed(node)).collect::<Vec<_>>()
        };
        if uninformed.is_empty() {
            return Some(OVERDUE);
        }
        self.host.want_links(uninformed.iter().copied());
        let notice = Notice { cell, tenant: app.tenant, app: app.app.clone() };
        join_all(uninformed.into_iter().map(|node| self.call::<()>(node, NOTICE_PATH, &notice))).await;
        Some(NOTICE_EVERY)
    }

    async fn voted(&self, cell: CellId) -> Option<std::sync::Arc<Description>> {
        self.host.apps.get(cell).await.filter(|app| app.voters().any(|voter| voter == self.host.apps.me))
    }

    fn answer_for(&self, app: &Description, node: NodeId) -> Answer {
        let hosts = match self.host.apps.node.table().of_cell(app.cell) {
            Some(route) => route.hosts.iter().map(ToString::to_string).collect(),
            None => vec![host_of(&app.app, app.tenant, &self.public.setup.zone.name)],
        };
        let is_held = hold(app, self.host.directives.of(app).as_ref()).is_some();
        Answer::of(app, node, hosts, is_held, &self.host.apps.keys, time::now())
    }

    fn instant(&self) -> Instant {
        self.host.apps.node.clock().instant()
    }

    /// The remote caches whose operator or site no longer meets the app's requirements.
    async fn unqualified(&self, app: &Description, cache: &Cache) -> BTreeSet<NodeId> {
        let Some(requires) = app.policy.requires.as_deref() else { return BTreeSet::new() };
        let known = lock(&self.visits).get(&app.cell).and_then(|visited| visited.unqualified.clone());
        if let Some((_, nodes)) = known.filter(|(at, _)| self.instant().since(*at) < CLAIMS_EVERY) {
            return nodes;
        }
        let Ok(Reply::Shares(view)) = self.host.apps.ask(Command::Shares).await else { return BTreeSet::new() };
        let failing = cache.remotes.iter().map(|remote| &remote.at).filter(|at| {
            let place = VoterPlace { operator: at.operator_id, site: at.site.clone(), jurisdiction: at.jurisdiction };
            view.claims.objection(Some(requires), &place).is_some()
        });
        let nodes: BTreeSet<_> = failing.map(|at| at.node).collect();
        lock(&self.visits).entry(app.cell).or_default().unqualified = Some((self.instant(), nodes.clone()));
        nodes
    }
}

impl Executor<Warden> for Caching {
    async fn facts(&self, app: &Description) -> CheckIns {
        let leads = app.leader == Some(self.host.apps.me);
        let Some(cache) = Cache::of(app).filter(|cache| leads && !cache.remotes.is_empty()) else {
            return CheckIns::new();
        };
        let unqualified = self.unqualified(app, &cache).await;
        let mut check_ins = lock(&self.visits).get(&app.cell).map(|it| it.check_ins.clone()).unwrap_or_default();
        check_ins.extend(unqualified.into_iter().map(|node| (node, (self.instant(), Finding::Unqualified))));
        check_ins
    }

    async fn execute(&self, _: &Description, task: Infallible) -> Infallible {
        task
    }
}

/// Of all that a remote cache must learn at once. It renews its warrant by itself.
fn digest(answer: &Answer) -> ContentHash {
    let urgent = answer.assignment.as_ref().map(|it| (it.generation, &it.grant, &it.voters, &it.certificates));
    ContentHash::of(&codec::encode(&urgent))
}
