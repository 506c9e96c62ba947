//! The apps that this node caches without hosting them. It learns all about each from the app's voters.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_api::cache::CacheUse;
use bocage_edge::internal::{AppCache, CachePlan};
use bocage_protocol::{
    app::internal::cache::{Answer, Assignment, Next, Position},
    capacity::{Capabilities, Usage},
    command::{Command, NodeStatus, Reply},
    id::{CellId, NodeId, TenantId},
    internal::cache::{ALONE_MAX, Finding, Settings},
    placement::HttpPolicy,
    resources::Resources,
    route::AppRoute,
    time::Timestamp,
};
use bocage_task::lock;
use futures::future::{BoxFuture, join_all};
use minicbor::{Decode, Encode};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

use super::{
    Caching,
    accounts::{self, Counted},
    disk::Folder,
    voter::{CHECK_IN_PATH, CheckIn, Notice},
};
use crate::{handle::Ask, public::nearby::Served, time};

/// Apps that one node caches remotely. It ignores further ones.
const REMOTE_APPS_MAX: usize = 1_024;
/// Between two check-ins.
const CHECK_IN_EVERY: Duration = Duration::from_secs(10);
/// The same while no voter answers.
const RETRY_EVERY: Duration = Duration::from_secs(2);
/// The same at least, however many notices arrive.
const CHECK_IN_PAUSE_MIN: Duration = Duration::from_millis(100);
/// Between two writes of new pages.
const SAVE_EVERY: Duration = Duration::from_secs(2);
/// The time of the last contact is written this often.
const CONTACT_SAVED_EVERY: Duration = Duration::from_mins(10);
/// The wait for the app's route, which the next round asks for again.
const RESOLVE_MAX: Duration = Duration::from_millis(100);

pub(crate) struct Holding {
    cell: CellId,
    tenant: TenantId,
    app: String,
    /// `None` until a voter has confirmed it.
    known: Mutex<Option<Known>>,
    due: Notify,
}

/// What is stored beside the pages.
#[derive(Clone, Encode, Decode)]
pub(super) struct Known {
    #[n(0)]
    position: Position,
    #[n(1)]
    assignment: Assignment,
    /// Those of the warrant's hostnames that the mesh's bindings confirm.
    #[n(2)]
    hosts: Vec<String>,
    /// When a voter last confirmed it.
    #[n(3)]
    contact: Timestamp,
}

/// A remote cache, for its hoster.
pub(crate) struct CachedApp {
    pub(crate) cell: CellId,
    pub(crate) tenant: TenantId,
    pub(crate) app: String,
    pub(crate) hosts: Vec<String>,
    pub(crate) reserved: Resources,
    pub(crate) stored_bytes: u64,
}

impl Known {
    fn reserved(&self) -> Resources {
        self.assignment.grant.open().map(|grant| grant.resources).unwrap_or_default()
    }

    /// Whether `other` differs in more than its warrant's date.
    fn differs_from(&self, other: &Self) -> bool {
        let renewed = Assignment { warrant: other.assignment.warrant.clone(), ..self.assignment.clone() };
        renewed != other.assignment || self.hosts != other.hosts
    }
}

impl Holding {
    fn known(&self) -> Option<Known> {
        lock(&self.known).clone()
    }
}

impl Caching {
    /// Resumes the caches on disk, and tells the nameservers nearby about all. It never ends.
    pub(super) async fn hold_remotes(self: &Arc<Self>) {
        for (cell, known) in Folder::all(&self.host.folder).await {
            if let Ok(warrant) = known.assignment.warrant.open() {
                self.hold(Notice { cell, tenant: warrant.tenant, app: warrant.app }, Some(known));
            }
        }
        self.public.announce_caches().await;
    }

    /// Creates nothing unless the app's binding names the sender, and then only a question to its voters.
    pub(crate) async fn take_notice(self: &Arc<Self>, peer: NodeId, notice: Notice) {
        if let Some(holding) = lock(&self.holdings).get(&notice.cell) {
            return holding.due.notify_one();
        }
        let bound = self.public.bound(notice.tenant, &notice.app, notice.cell).await;
        if bound.is_some_and(|bound| bound.replicas.contains(&peer)) {
            self.hold(notice, None);
        }
    }

    pub(crate) fn cached_apps(&self) -> Vec<CachedApp> {
        let cached = |holding: &Arc<Holding>| {
            let known = holding.known()?;
            Some(CachedApp {
                cell: holding.cell,
                tenant: holding.tenant,
                app: holding.app.clone(),
                reserved: known.reserved(),
                hosts: known.hosts,
                stored_bytes: self.caches.get(holding.cell).map_or(0, |cache| cache.stored_bytes()),
            })
        };
        lock(&self.holdings).values().filter_map(cached).collect()
    }

    fn hold(self: &Arc<Self>, Notice { cell, tenant, app }: Notice, known: Option<Known>) {
        let mut holdings = lock(&self.holdings);
        if holdings.len() < REMOTE_APPS_MAX && !holdings.contains_key(&cell) {
            let holding = Arc::new(Holding { cell, tenant, app, known: Mutex::new(known), due: Notify::new() });
            holdings.insert(cell, holding.clone());
            self.host.apps.tasks.spawn("remote caches", (self.clone(), holding), |(this, holding)| this.keep(holding));
        }
    }

    fn keep(self: Arc<Self>, holding: Arc<Holding>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (cell, folder) = (holding.cell, Folder::of(&self.host.folder, holding.cell));
            if let Some(cache) = self.serve(&holding, Finding::Willing) {
                folder.load(cache).await;
            }
            let saving = async {
                loop {
                    sleep(SAVE_EVERY).await;
                    folder.save(self.caches.get(cell).filter(|_| !lock(&self.own).contains(&cell))).await;
                }
            };
            tokio::select! {
                () = self.check_in_until_dismissed(&holding, &folder) => {}
                () = saving => {}
            }
            lock(&holding.known).take();
            self.serve(&holding, Finding::Leaving);
            folder.erase().await;
            lock(&self.holdings).remove(&cell);
        })
    }

    async fn check_in_until_dismissed(&self, holding: &Holding, folder: &Folder) {
        let (mut unreported, mut saved) = (CacheUse::default(), holding.known());
        let is_over_quota = saved.is_none() && self.exceeds_quota(holding).await;
        loop {
            let Ok(Reply::Status(status)) = self.host.apps.ask(Command::Status).await else {
                sleep(RETRY_EVERY).await;
                continue;
            };
            let finding = if is_over_quota { Finding::Declining } else { self.finding(holding, &status) };
            if let Some(cache) = self.serve(holding, finding) {
                unreported = unreported.plus(accounts::taken_from(&cache));
            }
            let pause = match self.check_in(holding, &status, finding, &mut unreported).await {
                Next::Erase => return,
                Next::GoOnAlone if holding.known().is_none_or(|it| it.contact + ALONE_MAX < time::passed()) => return,
                Next::GoOnAlone => RETRY_EVERY,
                Next::Serve(position, assignment) => {
                    let known = self.confirm(holding, position, *assignment).await;
                    self.serve(holding, finding);
                    let is_saved =
                        |it: &Known| !known.differs_from(it) && known.contact < it.contact + CONTACT_SAVED_EVERY;
                    if !saved.as_ref().is_some_and(is_saved) && folder.write(&known).await {
                        saved = Some(known);
                    }
                    CHECK_IN_EVERY
                }
            };
            sleep(CHECK_IN_PAUSE_MIN).await;
            let _ = timeout(pause, holding.due.notified()).await;
        }
    }

    /// Asks every voter, so that none can hide a purge, and a new leader knows this node.
    async fn check_in(&self, holding: &Holding, me: &NodeStatus, finding: Finding, unreported: &mut CacheUse) -> Next {
        let (cell, known) = (holding.cell, holding.known());
        let bound = self.public.bound(holding.tenant, &holding.app, cell).await;
        let named = known.iter().flat_map(|known| &known.assignment.voters);
        let voters: BTreeSet<_> = named.chain(bound.iter().flat_map(|bound| &bound.replicas)).copied().collect();
        self.host.want_links(voters.iter().copied());
        let is_voter = |node: &NodeId| known.as_ref().is_some_and(|known| known.assignment.voters.contains(node));
        let counter = voters.iter().copied().find(|node| is_voter(node) && self.host.mesh.is_up(*node));
        let counted = *unreported;
        let ask = |voter: NodeId| async move {
            let counted = if Some(voter) == counter { counted } else { CacheUse::default() };
            Some((voter, self.call::<Answer>(voter, CHECK_IN_PATH, &CheckIn { cell, finding, counted }).await?))
        };
        let mut answers = Vec::new();
        for (voter, answer) in join_all(voters.into_iter().map(ask)).await.into_iter().flatten() {
            if Some(voter) == counter {
                *unreported = CacheUse::default();
            }
            let is_for_tenant = |it: &Assignment| it.warrant.open().is_ok_and(|it| it.tenant == holding.tenant);
            if answer
                .assignment
                .as_ref()
                .is_none_or(|it| it.is_granted_by(me.node, me.jurisdiction, cell) && is_for_tenant(it))
            {
                answers.push(answer);
            }
        }
        Answer::judge(known.as_ref().map(|known| (known.position, &known.assignment)), answers)
    }

    /// Also has the router follow the app, so that requests find its instances and its purges.
    async fn confirm(&self, holding: &Holding, position: Position, assignment: Assignment) -> Known {
        let claimed = assignment.warrant.open().map(|warrant| warrant.hosts).unwrap_or_default();
        let node = &self.host.apps.node;
        if let Some(host) = claimed.first().filter(|_| node.table().of_cell(holding.cell).is_none()) {
            let _ = node.ask(Ask::within(RESOLVE_MAX), Command::Resolve { host: host.clone() }).await;
        }
        let bound = self.public.bound(holding.tenant, &holding.app, holding.cell).await;
        let hosts = self.public.confirmed_hosts(holding.tenant, bound.as_ref(), claimed).await;
        let known = Known { position, assignment, hosts, contact: time::now() };
        *lock(&holding.known) = Some(known.clone());
        known
    }

    /// Makes the edge, the nameservers and the offer follow what is known. Returns the cache if it serves.
    fn serve(&self, holding: &Holding, finding: Finding) -> Option<Arc<AppCache>> {
        let (cell, known) = (holding.cell, holding.known());
        let known = known.filter(|known| finding == Finding::Willing && time::now() < known.contact + ALONE_MAX);
        let plan = known.as_ref().and_then(|known| plan_of(holding, known));
        let served = known.map(|Known { assignment, hosts, .. }| Served {
            hosts: if plan.is_some() { hosts } else { Vec::new() },
            warrant: assignment.warrant,
            voters: assignment.voters,
            certificates: assignment.certificates,
        });
        self.public.serve_remotely(cell, served);
        let reserved = self.cached_apps().iter().fold(Resources::default(), |sum, app| sum.plus(&app.reserved));
        self.host.conditions.send_if_modified(|conditions| {
            let before = conditions.remote_caches();
            conditions.set_remote_caches(reserved);
            before != reserved
        });
        let own = lock(&self.own);
        match plan {
            _ if own.contains(&cell) => None,
            Some(plan) => Some(self.caches.put(cell, plan, || Box::new(Counted::new(&self.host, cell, None)))),
            None => self.caches.remove(cell).and(None),
        }
    }

    fn finding(&self, holding: &Holding, status: &NodeStatus) -> Finding {
        let conditions = self.host.conditions.borrow();
        let is_refused = conditions.objection(holding.tenant, holding.cell).is_some()
            || self.host.denylist.borrow().reason(holding.tenant, &holding.app).is_some();
        let is_offered = status.offer.is_some() && conditions.capabilities.contains(Capabilities::REMOTE_CACHE);
        if is_refused {
            Finding::Declining
        } else if status.draining.is_some() || !is_offered {
            Finding::Leaving
        } else {
            Finding::Willing
        }
    }

    /// The state machine checked the quota when it granted this cache, but knows none of the tenant's other caches.
    async fn exceeds_quota(&self, holding: &Holding) -> bool {
        let (me, tenant) = (self.host.apps.me, holding.tenant);
        let caches: Vec<_> = self.cached_apps().into_iter().filter(|it| it.tenant == tenant).collect();
        let apps = self.host.apps.all().await;
        let hosted = apps.iter().filter(|app| app.tenant == tenant && app.removed.is_none());
        let reserved = hosted.map(|app| app.reserved_on(me)).chain(caches.iter().map(|cache| cache.reserved));
        let add = |sum: Usage, one: Resources| Usage { apps: sum.apps + 1, resources: sum.resources.plus(&one) };
        let usage = reserved.fold(Usage { apps: 1, ..Usage::default() }, add);
        !caches.is_empty() && self.host.conditions.borrow().check_quota(tenant, &usage).is_err()
    }
}

fn plan_of(holding: &Holding, known: &Known) -> Option<CachePlan> {
    let Assignment { settings, generation, is_changing, voters, .. } = &known.assignment;
    let mut settings = Settings::parse(settings)?;
    settings.size_bytes = settings.size_bytes.min(known.reserved().memory_bytes);
    let mut http = HttpPolicy::default();
    http.cache_generation = *generation;
    let route = AppRoute {
        cell: holding.cell,
        tenant: holding.tenant,
        app: holding.app.clone(),
        hosts: known.hosts.iter().map(|host| host.as_str().into()).collect(),
        voters: voters.clone(),
        http,
        ..AppRoute::default()
    };
    Some(CachePlan { settings, generation: (*generation)?, is_changing: *is_changing, remote: Some(Arc::new(route)) })
}
