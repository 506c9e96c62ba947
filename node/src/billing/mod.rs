//! The node's billing records. See `docs/design/billing.md`.
//!
//! `delivery` stores each signed statement and sends it to its parties, `books` answers queries, and `invoices`
//! numbers invoices.

mod books;
mod estimates;
mod delivery;
mod invoices;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use bocage_billing::{Archive, Entry, Error};
use bocage_protocol::{
    cell::{
        HostAction,
        billing::{Action, Attested, Mandate, Sponsorship, Statement, StatementId},
    },
    command::{Command, Reply},
    id::{CellId, MeshId, OperatorId, TenantId},
    identity::{NodeCertificate, Signed},
    metering::{Order, Schedule},
    refusal::{Code, Refusal},
};
use bocage_task::{
    blocking,
    internal::{attempt, restarting},
};
use futures::future::BoxFuture;
use tokio::{
    sync::{Mutex, Notify},
    time::sleep,
};

use crate::{apps::Host, settings::Folder};

pub(crate) use self::books::{Call, PEER_PATH};
pub use bocage_api::billing::{Budget, Page, Query, Standing, Suspended, SuspensionNotice};

const RETRY: Duration = Duration::from_secs(2);

/// Knows which tenant each invite belongs to.
pub(crate) trait Invites: Send + Sync {
    /// Whether the invite's issuer denies that it is this tenant's.
    fn disowns<'a>(&'a self, sponsorship: &'a Sponsorship, tenant: TenantId) -> BoxFuture<'a, bool>;
}

pub(crate) struct Billing {
    pub(crate) invites: OnceLock<Weak<dyn Invites>>,
    host: Arc<Host>,
    pub(crate) mesh: MeshId,
    pub(crate) operator: OperatorId,
    /// Tells peers whose node this is.
    certificate: Signed<NodeCertificate>,
    directory: PathBuf,
    pub(crate) archive: Archive,
    outbox: Mutex<BTreeMap<StatementId, delivery::Recipients>>,
    outbox_grew: Notify,
    /// Held while the register of invoices is in use.
    numbering: Mutex<()>,
}

impl Billing {
    pub(crate) fn open(folder: &Folder, host: Arc<Host>) -> io::Result<Self> {
        let directory = folder.path.join("billing");
        for part in ["outbox", "invoices", "payments"] {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(directory.join(part))?;
        }
        Ok(Self {
            outbox: Mutex::new(delivery::pending(&directory, host.apps.me)?),
            host,
            invites: OnceLock::new(),
            mesh: folder.mesh,
            operator: folder.identity.certificate().operator_id(),
            certificate: folder.identity.signed_certificate().clone(),
            archive: Archive(directory.join("statements")),
            directory,
            outbox_grew: Notify::new(),
            numbering: Mutex::default(),
        })
    }

    /// The background work, which never ends.
    pub(crate) async fn run(self: Arc<Self>) {
        while self.order(Order::Start(Schedule::default())).await.is_err() {
            sleep(RETRY).await;
        }
        // Another order to start would reset the meters, so only these parts restart.
        let stored = Mutex::default();
        tokio::join!(
            restarting(|| self.host.apps.reconcile(|cell| self.collect(cell, &stored))),
            restarting(|| self.deliver()),
            attempt(self.weed()),
        );
    }

    async fn weed(&self) {
        let (archive, operator) = (self.archive.clone(), self.operator);
        match on_disk(move || archive.weed(Some(operator), None)).await {
            Ok(0) => {}
            Ok(count) => tracing::warn!(count, "renamed statements that only one operator vouches for to *.rejected"),
            Err(error) => tracing::warn!(%error, "cannot check the stored statements"),
        }
    }

    /// Whether it names this node's operator as billing hoster, with an invite that is not its tenant's.
    async fn is_disowned(&self, statement: &Statement) -> bool {
        let is_named = statement.billing_hoster.as_ref().is_some_and(|it| it.operator_id == self.operator);
        let sponsorship = statement.mandate.as_ref().filter(|_| is_named).and_then(Mandate::sponsorship);
        let Some((invites, it)) = self.invites.get().and_then(Weak::upgrade).zip(sponsorship) else { return false };
        invites.disowns(&it, statement.tenant).await
    }

    /// Reports to a cell that need not be on this node.
    pub(crate) async fn relay(&self, cell: CellId, action: Action) -> Result<(), Refusal> {
        let app = self.host.apps.current(cell).await;
        let app =
            app.ok_or_else(|| Refusal::definite(Code::Unreachable, "a quorum of the app's voters is unreachable"))?;
        self.host.apps.report(&app, HostAction::Billing(Box::new(action))).await
    }

    async fn order(&self, order: Order) -> Result<Reply, Refusal> {
        self.host.apps.ask(Command::Meter(order)).await
    }

    /// The billable statements among a peer's. Their signers must be, or have been, members of this mesh.
    async fn admit(&self, statements: Vec<Attested>) -> Result<Vec<Entry>, Refusal> {
        let Reply::Roll(roll) = self.host.apps.ask(Command::Roll).await? else { return Err(unexpected()) };
        let (mesh, members) =
            (self.mesh, roll.members.iter().map(|it| it.operator.operator()).collect::<BTreeSet<_>>());
        let reader = Some(self.operator);
        let check = move |signed| {
            let entry = Entry::verify(signed)?;
            if !entry.is_billable(reader) {
                return Err(Error::Invalid(format!("only one operator vouches for {}", entry.statement.id)));
            }
            // A mesh without a known founding admits everybody.
            let by_members = members.is_empty() || entry.signers().keys().all(|signer| members.contains(signer));
            if by_members && entry.statement.mesh == mesh {
                Ok(entry)
            } else {
                Err(Error::Invalid("it is not from this mesh".into()))
            }
        };
        let logged = |result: Result<Entry, Error>| {
            result.inspect_err(|error| tracing::warn!(%error, "rejected a statement")).ok()
        };
        Ok(blocking(move || statements.into_iter().map(check).filter_map(logged).collect()).await)
    }

    /// Stores those in which this node's operator is a party.
    async fn store(&self, mut offered: Vec<Entry>) -> Result<(), Refusal> {
        offered.retain(|it| it.statement.parties().any(|(_, operator, _)| operator == self.operator));
        let mut entries = Vec::new();
        for entry in offered {
            if !self.is_disowned(&entry.statement).await {
                entries.push(entry);
            }
        }
        let archive = self.archive.clone();
        on_disk(move || {
            for entry in &entries {
                match archive.store(entry) {
                    Err(error @ Error::Replayed(..)) => tracing::warn!(%error, "rejected a statement"),
                    result => result.map(drop)?,
                }
            }
            Ok(())
        })
        .await
    }
}

pub(crate) async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Refusal> {
    blocking(work).await.map_err(refusal)
}

fn refusal(error: Error) -> Refusal {
    match error {
        Error::Invalid(why) => Refusal::definite(Code::Invalid, why),
        Error::Io(..) => Refusal::definite(Code::DiskFailed, error.to_string()),
        _ => Refusal::definite(Code::Invalid, error.to_string()),
    }
}

/// Every JSON file in a directory.
pub(crate) fn read_all<T: serde::de::DeserializeOwned>(directory: &Path) -> Result<Vec<T>, Error> {
    let entries = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let paths = entries.map_err(|error| Error::Io(directory.into(), error))?.into_iter().map(|it| it.path());
    let read = |path: PathBuf| {
        fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)).map_err(|error| Error::Io(path, error))
    };
    paths.filter(|path| path.extension().is_some_and(|it| it == "json")).map(read).collect()
}

pub(crate) fn write_json(path: PathBuf, value: &impl serde::Serialize) -> Result<(), Error> {
    crate::durable::write(&path, serde_json::to_vec_pretty(value).expect("it is plain JSON"))
        .map_err(|error| Error::Io(path, error))
}

pub(crate) fn unexpected() -> Refusal {
    Refusal::definite(Code::Unsupported, "unexpected response type from the node: this is a bug")
}
