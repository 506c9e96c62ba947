//! Keeps the [`Ledger`] on disk, and gives it what other nodes and the apps' cells know.

use std::{collections::BTreeSet, io, net::TcpListener, ops::RangeInclusive, time::Duration};

use bocage_protocol::{
    app::internal::endpoints_without_ports,
    app::ports::{Allotter, Claim, Facts, Ledger, QUARANTINE, Request},
    cell::Description,
    codec,
    command::{Command, Reply},
    id::NodeId,
};
use bocage_task::{blocking, internal::Interval, lock};
use futures::future::join_all;

use crate::{
    apps::Executor,
    durable,
    public::{Public, survey::Call},
    time,
};

pub(super) const FILE: &str = "tcp-ports";
const REVIEW_EVERY: Duration = Duration::from_hours(6);
/// Time for a new daemon to connect to its peers.
const FIRST_REVIEW: Duration = Duration::from_mins(1);
/// Peers that are asked for their claims.
const CLAIMANTS_MAX: usize = 256;
/// Ports in one claim, so that it fits in a call.
const CLAIMED_MAX: usize = 1_500;

impl Executor<Allotter> for Public {
    async fn facts(&self, app: &Description) -> Facts {
        Facts::of(app)
    }

    async fn execute(&self, app: &Description, request: Request) -> Vec<u16> {
        let Some(settings) = &self.setup.tcp else { return Vec::new() };
        let is_free = |port| TcpListener::bind((self.tcp_address(), port)).is_ok();
        let allot = async {
            let endpoints = endpoints_without_ports(app);
            let inherited = self.inherited_ports(app, &endpoints).await?;
            let mut fresh = Vec::new().into_iter();
            if endpoints.iter().any(|endpoint| !inherited.contains_key(endpoint)) {
                self.compare_claims(&settings.allot).await?;
                fresh = self.change_ledger(|it| it.allot(settings.allot.clone(), &request, is_free)).await?.into_iter();
            }
            let port_for = |endpoint| inherited.get(endpoint).copied().or_else(|| fresh.next());
            io::Result::Ok(endpoints.iter().map_while(port_for).collect())
        };
        allot
            .await
            .inspect_err(|error| tracing::warn!(%error, app = app.app, "cannot allot a port"))
            .unwrap_or_default()
    }
}

impl Public {
    /// Frees the ports that apps have given up. It never ends.
    pub(super) async fn review_ports(&self, range: &RangeInclusive<u16>) {
        let round = || async {
            let review = async {
                for cell in self.compare_claims(range).await?.apps() {
                    let app = self.host.apps.current(cell).await;
                    self.change_ledger(|it| it.review(cell, app.as_ref(), time::now(), QUARANTINE)).await?;
                }
                io::Result::Ok(())
            };
            if let Err(error) = review.await {
                tracing::warn!(%error, "cannot update {FILE}");
            }
        };
        Interval::every(REVIEW_EVERY).after(FIRST_REVIEW).run(round).await;
    }

    pub(in crate::public) async fn claim(&self, range: &RangeInclusive<u16>) -> Claim {
        let (ledger, mut claim) = (self.read_ledger().await.unwrap_or_default(), Claim::default());
        let held = lock(&self.held);
        let hosted = held.iter().flat_map(|(cell, it)| it.ports.iter().map(|port| (*port, *cell)));
        claim.used = ledger.used().chain(hosted).filter(|(port, _)| range.contains(port)).take(CLAIMED_MAX).collect();
        claim.range = self.setup.tcp.as_ref().map(|it| it.allot.clone());
        claim
    }

    /// The peers that are asked about their ports.
    pub(super) async fn claimants(&self) -> io::Result<BTreeSet<NodeId>> {
        let Ok(Reply::Status(status)) = self.host.apps.ask(Command::Status).await else {
            return Err(io::Error::other("the node is overloaded"));
        };
        let is_member = |node: &NodeId| self.host.mesh.member_operator(*node).is_some();
        Ok(status.peers.iter().map(|it| it.node).filter(is_member).take(CLAIMANTS_MAX).collect())
    }

    pub(super) async fn compare_claims(&self, range: &RangeInclusive<u16>) -> io::Result<Ledger> {
        let peers = self.claimants().await?;
        let ask = |node| async move { Some((node, self.call::<Claim>(node, &Call::Ports(range.clone())).await?)) };
        let claims = join_all(peers.into_iter().map(ask)).await;
        let mut own = self.claim(range).await;
        own.range = None;
        self.change_ledger(|ledger| {
            for (node, claim) in claims.into_iter().flatten().chain([(self.host.apps.me, own)]) {
                ledger.observe(range.clone(), node, &claim);
            }
            ledger.clone()
        })
        .await
    }

    /// A damaged file is an error, because an empty ledger would give its ports out again.
    pub(super) async fn read_ledger(&self) -> io::Result<Ledger> {
        match tokio::fs::read(self.host.folder.join(FILE)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Ledger::default()),
            bytes => codec::decode("the ledger of ports", &bytes?).map_err(io::Error::other),
        }
    }

    pub(super) async fn change_ledger<T>(&self, change: impl FnOnce(&mut Ledger) -> T) -> io::Result<T> {
        let turn = self.tcp.ledger.clone().lock_owned().await;
        let before = self.read_ledger().await?;
        let (mut after, path) = (before.clone(), self.host.folder.join(FILE));
        let result = change(&mut after);
        if after != before {
            // The write keeps the lock, even if this future is dropped.
            blocking(move || durable::write(&path, codec::encode(&after).0).inspect(|()| drop(turn))).await?;
        }
        Ok(result)
    }
}
