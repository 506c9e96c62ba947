//! Takes a pod's connections to its own app from the runner, and gives them to this node's edge.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
    time::Duration,
};

use bocage_container::Client;
use bocage_edge::{Entry, Hairpin, PeerClient};
use bocage_protocol::{app::subdomains, cell::Description, id::CellId, network::Network};
use bocage_workload::UrlOwner;
use tokio::{sync::watch, time::sleep};

use super::{Containers, pod::Pod};
use crate::leaving::Leaving;

/// How long an added domain may take to resolve within a pod.
const REFRESH: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(500);

impl Containers {
    pub(crate) fn serve_hairpins_at(&self, entry: &Arc<Entry>, leaving: Leaving) {
        self.edge.get_or_init(|| (Arc::downgrade(entry), leaving));
    }

    /// The app's own comes first.
    pub(super) fn hostnames(&self, app: &Description) -> Vec<String> {
        let (own, table) = (self.origins.hostname(app), self.host.apps.node.table());
        let routed = table.of_cell(app.cell).into_iter().flat_map(|route| &route.hosts).map(ToString::to_string);
        let below = subdomains::labels(&Network::of(&app.env)).into_iter().map(|label| format!("{label}.{own}"));
        let aliases: BTreeSet<_> =
            routed.chain(below).filter(|host| self.origins.is_in_zone(host) && *host != own).collect();
        [own.clone()].into_iter().chain(aliases).chain(self.origins.custom_domains(app).cloned()).collect()
    }

    /// The hostname of the app whose URL it uses comes first.
    pub(super) fn hairpin_names(&self, app: &Description, owner: Option<&UrlOwner>) -> Vec<String> {
        let own = owner.map(|it| bocage_protocol::birth::host_of(&it.app, app.tenant, &self.origins.zone));
        own.into_iter().chain(owner.and_then(|it| it.domain.clone())).chain(self.hostnames(app)).collect()
    }

    /// Runs for as long as anything else holds the pod.
    pub(super) async fn serve_hairpins(self: Arc<Self>, client: Client, cell: CellId, name: String, pod: Weak<Pod>) {
        let Some(app) = self.host.apps.get(cell).await else { return };
        let owner = pod.upgrade().and_then(|it| it.label.url_owner().cloned());
        let sibling = owner.as_ref().map(|it| (app.tenant, it.app.clone()));
        let hostnames = watch::Sender::new(self.hairpin_names(&app, owner.as_ref()));
        drop(app);
        let refresh = async {
            while let Some(current) = self.host.apps.get(cell).await.map(|app| self.hairpin_names(&app, owner.as_ref()))
            {
                hostnames.send_replace(current.clone());
                let _ = client.set_hostnames(&name, current).await;
                sleep(REFRESH).await;
            }
        };
        let accept = async {
            while pod.strong_count() > 0 {
                match client.accept_hairpin(&name).await {
                    Ok(Some(stream)) => {
                        let hairpin = Hairpin::new(cell, &hostnames.borrow()).with_owner(sibling.clone());
                        self.serve_hairpin(hairpin, stream);
                    }
                    Ok(None) => return,
                    Err(_) => sleep(RETRY).await,
                }
            }
        };
        tokio::select! {
            () = refresh => {}
            () = accept => {}
        }
    }

    fn serve_hairpin(&self, hairpin: Hairpin, stream: tokio::net::TcpStream) {
        if let Some((entry, leaving)) = self.edge.get()
            && let Some(entry) = entry.upgrade()
        {
            tokio::spawn(hairpin.serve(stream, entry, PeerClient::new(self.host.mesh.clone()), leaving.clone()));
        }
    }
}
