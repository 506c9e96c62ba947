//! Which apps must not run here: those that the hoster refuses, and those that their billing hoster holds.

use std::{
    collections::BTreeMap,
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use bocage_protocol::{
    app::contract::{hold, unbilled_from},
    cell::{Description, contract::Directive},
    codec,
    id::{CellId, NodeId, TenantId},
    identity::Signed,
    internal::Signer,
};
use bocage_task::{blocking, lock};

use super::Host;
use crate::{durable, time};

/// The directives that are kept from one node. A further tenant's is rejected.
const DIRECTIVES_BYTES_MAX: usize = 16 << 20;
/// The least that a directive counts towards that, because each is a file.
const FILE_BYTES: usize = 512;

/// The newest directive from each billing hoster's node about each tenant.
pub(crate) struct Directives {
    directory: PathBuf,
    all: Mutex<BTreeMap<NodeId, BTreeMap<TenantId, Signed<Directive>>>>,
    writing: Mutex<()>,
}

impl Directives {
    /// A damaged file is skipped, because the app's cell and the billing hoster have its directive too.
    pub(super) fn open(directory: PathBuf) -> Self {
        let mut all = BTreeMap::<_, BTreeMap<_, _>>::new();
        for bytes in fs::read_dir(&directory).into_iter().flatten().filter_map(|it| fs::read(it.ok()?.path()).ok()) {
            if let Ok(signed) = codec::decode::<Signed<Directive>>("directive", &bytes)
                && let Ok(directive) = signed.verify()
            {
                all.entry(NodeId(signed.key().0)).or_default().insert(directive.tenant, signed);
            }
        }
        Self { directory, all: Mutex::new(all), writing: Mutex::default() }
    }

    pub(crate) fn get(&self, hoster: NodeId, tenant: TenantId) -> Option<Signed<Directive>> {
        lock(&self.all).get(&hoster)?.get(&tenant).cloned()
    }

    /// From every node that has sent one.
    pub(crate) fn about(&self, tenant: TenantId) -> Vec<Signed<Directive>> {
        lock(&self.all).values().filter_map(|by_tenant| by_tenant.get(&tenant)).cloned().collect()
    }

    /// The newest that binds the app.
    pub(crate) fn of(&self, app: &Description) -> Option<Signed<Directive>> {
        let binding = self.about(app.tenant).into_iter().filter(|signed| Signer::of(signed, app).is_some());
        binding.max_by_key(|signed| signed.open().map_or(0, |directive| directive.serial))
    }

    /// It takes effect even if it cannot be written, so that a full disk does not keep an app online.
    fn store(&self, signed: &Signed<Directive>) -> io::Result<()> {
        let Directive { tenant, serial, certificate, .. } = signed.verify().map_err(io::Error::other)?.into_inner();
        certificate.map(|certificate| certificate.verify().map(drop)).transpose().map_err(io::Error::other)?;
        let (hoster, _writing) = (NodeId(signed.key().0), lock(&self.writing));
        if self.get(hoster, tenant).and_then(|it| it.open().ok()).is_some_and(|known| known.serial > serial) {
            return Ok(());
        }
        {
            let mut all = lock(&self.all);
            let kept = all.entry(hoster).or_default();
            let after = kept.iter().filter(|(other, _)| **other != tenant).map(|(_, it)| it).chain([signed]);
            if after.map(|it| it.envelope().payload.len().max(FILE_BYTES)).sum::<usize>() > DIRECTIVES_BYTES_MAX {
                return Err(io::ErrorKind::QuotaExceeded.into());
            }
            kept.insert(tenant, signed.clone());
        }
        let (path, bytes) = (self.directory.join(format!("{hoster}-{tenant}")), codec::encode(signed).0);
        if fs::read(&path).is_ok_and(|old| old == bytes) {
            return Ok(());
        }
        fs::create_dir_all(&self.directory).and_then(|()| durable::write(&path, bytes))
    }
}

impl Host {
    pub(crate) async fn take_directive(self: &Arc<Self>, signed: Signed<Directive>) -> io::Result<()> {
        let host = self.clone();
        blocking(move || host.directives.store(&signed)).await
    }

    /// Why the app must not run here, in words that any node may read.
    pub(crate) fn takedown(&self, app: &Description) -> Option<&'static str> {
        if hold(app, self.directives.of(app).as_ref()).is_some() {
            return Some("its billing hoster holds it");
        }
        if unbilled_from(app).is_some_and(|from| from <= time::now()) {
            return Some("its billing terms are not signed: run bocage contract transfer");
        }
        self.denylist.borrow().reason(app.tenant, &app.app).map(|_| "the node's hoster refuses to run it")
    }

    pub(crate) async fn takedown_of(&self, cell: CellId) -> Option<&'static str> {
        self.takedown(&*self.apps.get(cell).await?)
    }

    /// Keeps the denylist's cells current, and never ends.
    pub(crate) async fn follow_takedowns(&self) {
        let step = |cell| async move {
            let app = self.apps.get(cell).await;
            let is_down = app.as_ref().is_some_and(|app| self.takedown(app).is_some());
            self.denylist.send_if_modified(|it| if is_down { it.cells.insert(cell) } else { it.cells.remove(&cell) });
            unbilled_from(&*app?).filter(|_| !is_down).map(|from| from.since(time::now()))
        };
        self.apps.reconcile(step).await;
    }
}
