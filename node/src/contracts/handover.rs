//! Lets any of an operator's nodes take over its contracts, including one that was restored from a backup.

use std::time::Duration;

use bocage_protocol::{
    cell::contract::Directive,
    command::{Command, Reply},
    id::{NodeId, OperatorId, TenantId},
    identity::{NodeCertificate, Signed},
    refusal::{Code, Refusal},
};
use bocage_task::{blocking, lock};
use futures::future::join_all;

use super::{Contracts, peers::Call};
use crate::{settings::Folder, time};

/// Serials are times. One that is further ahead would outrank every later order.
const SERIAL_AHEAD_MAX: Duration = Duration::from_hours(24);

/// A directive, and a certificate that ties its signer to an operator.
pub(super) type Attributed = (Signed<Directive>, Signed<NodeCertificate>);

impl Contracts {
    /// The certificate is renewed while the node runs.
    pub(super) async fn read_certificate(&self) {
        let folder = self.host.folder.clone();
        if let Ok(certificate) = blocking(move || Folder::certificate(&folder)).await {
            *lock(&self.certificate) = Some(certificate);
        }
    }

    /// The newest that this node has stored from any node of the operator.
    pub(super) async fn newest_of(&self, operator: OperatorId, tenant: TenantId) -> Option<Attributed> {
        // A directive of release 0.3.0 has no certificate, but the terms of the tenant's apps do.
        let apps = self.host.apps.all().await;
        let mandates = apps.iter().filter(|app| app.tenant == tenant).filter_map(|app| app.account()?.mandate.as_ref());
        let issuers: Vec<_> = mandates.filter_map(|mandate| Some(mandate.sponsorship()?.certificate)).collect();
        let attribute = |signed: Signed<Directive>| {
            let mut certificates = signed.open().ok()?.certificate.into_iter().chain(issuers.iter().cloned());
            let certificate = certificates.find(|it| operator_of(it, NodeId(signed.key().0)) == Some(operator))?;
            Some((signed, certificate))
        };
        self.host.directives.about(tenant).into_iter().filter_map(attribute).max_by_key(|it| serial(&it.0))
    }

    /// Adopts any later order that another of the operator's nodes has given, or that a backup lacks. Otherwise this
    /// node's next directive would undo it. Returns whether any peer has answered.
    pub(super) async fn catch_up(&self, tenant: TenantId) -> Result<bool, Refusal> {
        let (peers, call) = (self.connected().await?, &Call::Newest(tenant));
        let answers = join_all(peers.iter().map(|(peer, _)| self.call::<Option<Attributed>>(*peer, call))).await;
        let is_answered = answers.iter().any(Option::is_some);
        let own = self.newest_of(self.billing.operator, tenant).await;
        let is_genuine = |(signed, certificate): &Attributed| {
            signed.verify().is_ok_and(|it| it.tenant == tenant && it.serial <= (time::now() + SERIAL_AHEAD_MAX).0)
                && certificate.verify().is_ok()
                && operator_of(certificate, NodeId(signed.key().0)) == Some(self.billing.operator)
        };
        let all = answers.into_iter().flatten().chain([own]).flatten().filter(is_genuine);
        if let Some(newest) = all.filter_map(|(signed, _)| signed.open().ok()).max_by_key(|it| it.serial) {
            self.adopt(&newest).await?;
        }
        if is_answered {
            lock(&self.caught_up).insert(tenant);
        }
        Ok(is_answered)
    }

    /// Before an order. A node that has never heard from its peers may know only a backup.
    pub(super) async fn catch_up_or_refuse(&self, tenant: TenantId) -> Result<(), Refusal> {
        let is_current = self.catch_up(tenant).await? || lock(&self.caught_up).contains(&tenant);
        let me = self.host.apps.me;
        let is_elsewhere = self.apps_of(tenant).await?.iter().any(|app| app.replicas.iter().any(|node| *node != me));
        if is_current || !is_elsewhere || !self.connected().await?.is_empty() {
            return Ok(());
        }
        let detail = "no other node can be reached to check for later orders about this tenant: see bocage doctor";
        Err(Refusal::definite(Code::Unreachable, detail))
    }

    /// Two registers would give the same number to different invoices.
    pub(crate) async fn check_numbering(&self) -> Result<(), Refusal> {
        if self.billing.has_invoices().await {
            return Ok(());
        }
        for (node, _) in self.connected().await?.into_iter().filter(|(_, operator)| *operator == self.billing.operator)
        {
            if self.call(node, &Call::HasInvoices).await == Some(true) {
                let detail = format!("your node {} numbers your invoices: run the command there", node.short());
                return Err(Refusal::definite(Code::Conflict, detail));
            }
        }
        Ok(())
    }

    async fn connected(&self) -> Result<Vec<(NodeId, OperatorId)>, Refusal> {
        let Reply::Status(status) = self.host.apps.ask(Command::Status).await? else {
            return Err(crate::billing::unexpected());
        };
        Ok(status.peers.iter().filter_map(|it| Some((it.node, self.host.mesh.member_operator(it.node)?))).collect())
    }
}

/// Whether or not the certificate is still valid.
fn operator_of(signed: &Signed<NodeCertificate>, node: NodeId) -> Option<OperatorId> {
    let stated = signed.open().ok().filter(|certificate| certificate.node == node)?;
    NodeCertificate::accept(signed, stated.mesh, stated.not_before).ok().map(|certificate| certificate.operator_id())
}

fn serial(signed: &Signed<Directive>) -> u64 {
    signed.open().map_or(0, |directive| directive.serial)
}
