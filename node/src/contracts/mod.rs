//! A hoster's contracts with its tenants, and its takedowns. See `docs/design/contracts.md`.
//!
//! `invites` and `orders` are the billing hoster's registers. `delivery` carries its orders to a tenant's apps, and
//! `refusals` carries this node's reasons for not serving one. `peers` is the receiving side, `admission` checks new
//! apps against a contract, and `whois` finds who answers for a hostname. `handover` lets the operator's other nodes
//! take over.

mod invites;
mod sponsors;
mod orders;
mod delivery;
mod handover;
mod refusals;
mod peers;
mod admission;
mod whois;
mod shown;

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    fs, io,
    os::unix::fs::DirBuilderExt as _,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_protocol::{
    app::contract::{Facts, Registrar},
    cell::Description,
    command::{AppShown, Command, Reply},
    id::{OperatorId, TenantId},
    identity::{NodeCertificate, Signed},
    refusal::Refusal,
    time::Timestamp,
};
use bocage_task::{internal::Interval, lock};

pub(crate) use self::peers::PEER_PATH;
pub use self::{
    invites::IssuedInvite,
    orders::{Contract, Order},
    shown::{AppContract, Holder, SignedReason},
    whois::{Contact, Whois},
};
use crate::{
    apps::{Executor, Host},
    billing::{Billing, unexpected},
    public::Public,
    settings::{Folder, wall},
};

const LOOK_EVERY: Duration = Duration::from_secs(5);
const CERTIFICATE_EVERY: Duration = Duration::from_mins(1);
/// Tenants or apps that are handled at once.
const HANDLED_AT_ONCE: usize = 16;

type Members = Arc<[(OperatorId, String, Timestamp)]>;

pub(crate) struct Contracts {
    host: Arc<Host>,
    pub(crate) public: Arc<Public>,
    billing: Arc<Billing>,
    /// The newest invite that each tenant has used.
    used: Mutex<BTreeMap<TenantId, IssuedInvite>>,
    /// Set once all invites have been read.
    has_read_invites: tokio::sync::OnceCell<()>,
    /// By tenant. `None` until the files have been read.
    orders: tokio::sync::Mutex<Option<BTreeMap<TenantId, orders::Orders>>>,
    delivered: Mutex<BTreeMap<TenantId, delivery::Delivered>>,
    members: Mutex<Members>,
    excluded: Mutex<Arc<[OperatorId]>>,
    /// This node's, which its directives carry.
    certificate: Mutex<Option<Signed<NodeCertificate>>>,
    /// The tenants about which a peer has been asked for later orders since the node started.
    caught_up: Mutex<BTreeSet<TenantId>>,
}

impl Contracts {
    pub(crate) fn open(public: Arc<Public>, billing: Arc<Billing>) -> io::Result<Self> {
        let (host, (used, has_read_invites, orders, delivered, members)) = (public.host.clone(), Default::default());
        for directory in [invites::DIRECTORY, sponsors::DIRECTORY, orders::DIRECTORY] {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(host.folder.join(directory))?;
        }
        Ok(Self {
            certificate: Mutex::new(Folder::certificate(&host.folder).ok()),
            excluded: Mutex::default(),
            caught_up: Mutex::default(),
            host,
            public,
            billing,
            used,
            has_read_invites,
            orders,
            delivered,
            members,
        })
    }

    /// The background work, which never ends.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(
            self.host.follow_takedowns(),
            self.host.apps.control::<Registrar>(self.clone()),
            self.deliver_orders(),
            self.deliver_refusals(),
            self.follow_invites(),
            self.follow_members(),
            Interval::every(CERTIFICATE_EVERY).after(CERTIFICATE_EVERY).run(|| self.read_certificate()),
        );
    }

    async fn follow_members(&self) {
        let round = || async {
            if let Ok(members) = self.members().await
                && *lock(&self.members) != members
                && let Ok(Reply::Roll(roll)) = self.host.apps.ask(Command::Roll).await
            {
                let excluded = roll.members.iter().filter(|it| it.excluded.is_some_and(|from| from <= wall()));
                *lock(&self.excluded) = excluded.map(|it| it.operator.operator()).collect();
                *lock(&self.members) = members;
                self.host.apps.changed(None);
            }
        };
        Interval::every(LOOK_EVERY).run(round).await;
    }

    pub(crate) async fn members(&self) -> Result<Members, Refusal> {
        let Reply::Roll(roll) = self.host.apps.ask(Command::Roll).await? else { return Err(unexpected()) };
        let members = roll.members.into_iter().filter(|it| it.excluded.is_none_or(|from| from > wall()));
        Ok(members.map(|it| (it.operator.operator(), it.operator.name, it.since)).collect())
    }

    /// From the hostname bindings that this node has. It wakes no cell.
    async fn apps_of(&self, tenant: TenantId) -> Result<Vec<AppShown>, Refusal> {
        let Reply::Apps(apps) = self.host.apps.ask(Command::Apps { tenant, app: None }).await? else {
            return Err(unexpected());
        };
        Ok(apps)
    }
}

impl Executor<Registrar> for Contracts {
    async fn facts(&self, app: &Description) -> Facts {
        let mut facts = Facts::default();
        (facts.directive, facts.members) = (self.host.directives.of(app), lock(&self.members).clone());
        facts.excluded = lock(&self.excluded).clone();
        facts
    }

    async fn execute(&self, _: &Description, task: Infallible) -> Infallible {
        task
    }
}
