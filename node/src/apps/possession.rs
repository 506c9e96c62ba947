//! Shows an app's nodes that its tenant has supplied a component which they already stored for another tenant.

use std::{sync::Arc, time::Duration};

use axum::body::{Body, to_bytes};
use bocage_protocol::{
    cell::{Description, Workload},
    command::Command,
    id::{CellId, ContentHash, NodeId, TenantId},
};
use futures::future::join_all;
use tokio::time::timeout;

use super::Host;
use crate::owners::Proof;

/// The body is a proof, or empty to ask for one.
pub(crate) const PEER_PATH: &str = "/v1/peer/components/{content}/owners/{tenant}";
/// The time for a node to check or make a proof.
const PROOF_MAX: Duration = Duration::from_secs(5);
const AGAIN: Duration = Duration::from_mins(10);

impl Host {
    /// For the node that has coordinated a deploy. It waits only briefly for nodes that are down.
    pub(crate) async fn prove_possession(self: &Arc<Self>, cell: CellId, workload: &Workload) {
        let (&Workload::Component { hash, .. }, host) = (workload, self.clone()) else { return };
        let send = tokio::spawn(async move {
            let app = host.apps.current(cell).await?;
            let proof = host.trees.owners.prove(hash, app.tenant).await?;
            Some(join_all(host.others(&app).map(|node| host.exchange(node, hash, app.tenant, &proof))).await)
        });
        let _ = timeout(PROOF_MAX / 20, send).await;
    }

    /// Whether the app may read this node's copy of a component. It asks the app's other nodes if necessary.
    pub(crate) async fn is_owner(&self, app: &Description, content: ContentHash) -> bool {
        let owners = &self.trees.owners;
        if !owners.include(content, app.tenant).await {
            let proofs = join_all(self.others(app).map(|node| self.exchange(node, content, app.tenant, &[]))).await;
            for proof in proofs.into_iter().flatten() {
                owners.accept(content, app.tenant, proof).await;
            }
        }
        owners.include(content, app.tenant).await
    }

    /// So that a node which joins an app can pass its components on.
    pub(crate) async fn collect_proofs(self: Arc<Self>) {
        let host = &self;
        let collect = |cell| async move {
            let (app, mut lacks) = (host.apps.get(cell).await?, false);
            for release in &app.releases {
                if let Workload::Component { hash, .. } = release.workload {
                    lacks |= !host.is_owner(&app, hash).await;
                }
            }
            lacks.then_some(AGAIN)
        };
        self.apps.reconcile(collect).await;
    }

    /// Whether one of the tenant's apps on this node names the component.
    pub(crate) async fn hosts_component(&self, owner: TenantId, root: ContentHash) -> bool {
        self.apps.ask(Command::AuthoriseTree { root, peer: self.apps.me, owner }).await.is_ok()
    }

    fn others(&self, app: &Description) -> impl Iterator<Item = NodeId> {
        app.members.iter().map(|it| it.node).filter(|node| *node != self.apps.me)
    }

    async fn exchange(&self, node: NodeId, content: ContentHash, tenant: TenantId, proof: &[u8]) -> Option<Proof> {
        let path = PEER_PATH.replace("{content}", &content.to_string()).replace("{tenant}", &tenant.to_string());
        let ask = async {
            if !self.mesh.is_up(node) {
                self.link_to(node).await;
            }
            let request = http::Request::post(path).body(Body::from(proof.to_vec())).ok()?;
            let response = self.mesh.request(node, request).await.ok()?;
            to_bytes(response.into_body(), size_of::<Proof>()).await.ok()?[..].try_into().ok()
        };
        timeout(PROOF_MAX, ask).await.ok()?
    }
}
