//! Backups outside the mesh. See `docs/design/backups.md`.
//!
//! `parts` reads an app as a few streams, for backups, exports and copies. `upload` sends them to the tenant's
//! repository when the protocol's controllers say so, and `operation` loads them into an app.

mod parts;
mod upload;
pub(crate) mod operation;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_protocol::{
    app::{
        Record as _,
        backup::{Archiver, Plan, Scheduler, window},
        internal::{Copier, LagWatch},
    },
    id::{CellId, TenantId},
};
use bocage_task::lock;
use bocage_volume::GroupId;
use tokio::sync::Semaphore;

use crate::{apps::Host, content::Contents, outbound::Outbound, public::certificates::reseal, workloads::Workloads};

pub use bocage_api::backup_format as format;

/// Backups that one node uploads at once, and as many batches of changes and restores. Others wait.
const UPLOADS_MAX: usize = 8;
/// Of those, for one tenant.
const UPLOADS_PER_TENANT_MAX: usize = 2;
const AGAIN: Duration = Duration::from_secs(10);

pub(crate) struct Backups {
    pub(crate) host: Arc<Host>,
    workloads: Arc<Workloads>,
    contents: Arc<Contents>,
    outbound: Arc<Outbound>,
    uploads: Turns,
    shipments: Turns,
    copies: Turns,
    copied: operation::Counters,
}

/// One tenant's slow target must not take every place.
struct Turns {
    all: Semaphore,
    tenants: Mutex<BTreeMap<TenantId, Arc<Semaphore>>>,
}

impl Turns {
    fn new() -> Self {
        Self { all: Semaphore::new(UPLOADS_MAX), tenants: Mutex::default() }
    }

    async fn take(&self, tenant: TenantId) -> impl Sized {
        let own = {
            let mut tenants = lock(&self.tenants);
            tenants.retain(|_, places| Arc::strong_count(places) > 1);
            tenants.entry(tenant).or_insert_with(|| Arc::new(Semaphore::new(UPLOADS_PER_TENANT_MAX))).clone()
        };
        (own.acquire_owned().await, self.all.acquire().await)
    }
}

impl Backups {
    pub(crate) fn new(workloads: Arc<Workloads>, contents: Arc<Contents>, outbound: Arc<Outbound>) -> Self {
        Self {
            host: workloads.host.clone(),
            workloads,
            contents,
            outbound,
            uploads: Turns::new(),
            shipments: Turns::new(),
            copies: Turns::new(),
            copied: operation::Counters::default(),
        }
    }

    /// Never ends.
    pub(crate) async fn run(self: Arc<Self>) {
        let apps = &self.host.apps;
        tokio::join!(
            apps.control::<Scheduler>(self.clone()),
            apps.control::<Archiver>(self.clone()),
            apps.control::<LagWatch>(self.clone()),
            apps.control::<Copier>(self.clone()),
            apps.reconcile(|cell| self.share_access(cell)),
            apps.reconcile(|cell| self.keep_history(cell)),
        );
    }

    /// Passes the plan's credentials on to new members.
    async fn share_access(&self, cell: CellId) -> Option<Duration> {
        let apps = &self.host.apps;
        let Some((before, app)) = apps.get(cell).await.and_then(|app| Some((Plan::of(&app)?, app))) else {
            let _ = tokio::fs::remove_dir_all(self.cache(cell)).await;
            return None;
        };
        let mut plan = before.clone();
        reseal(&mut plan.access, &apps.keys, &app.members.iter().map(|it| (it.node, it.sealing)).collect());
        if plan == before {
            return None;
        }
        let _ = apps.write(&app, &Some(plan).replacing(&app)).await;
        Some(AGAIN)
    }

    /// Repeated, in case the runner has lost its disk.
    async fn keep_history(&self, cell: CellId) -> Option<Duration> {
        let app = self.host.apps.get(cell).await.filter(|app| app.policy.has_volumes() && app.removed.is_none())?;
        let result = self.volumes().ok()?.keep_history(GroupId(cell.0), window(&app)).await;
        Some(if matches!(result, Err(bocage_volume::Error::NotFound(_))) { AGAIN / 10 } else { AGAIN })
    }

    fn volumes(&self) -> Result<&bocage_volume::Client, &'static str> {
        Ok(&self.workloads.containers.runner()?.volumes.client)
    }

    fn cache(&self, cell: CellId) -> PathBuf {
        self.host.folder.join("backups").join(cell.to_string())
    }
}
