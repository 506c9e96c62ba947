//! Remembers who other nodes are, so that a peer keeps its name while it is down.

use std::{collections::BTreeMap, sync::Mutex};

use bocage_protocol::{
    cell::{Description, history::Location},
    command::{Command, Reply},
    id::NodeId,
    notice::Notice,
    resources::{Jurisdiction, Site},
};
use bocage_task::lock;
use tokio::sync::mpsc;

use super::Host;
use crate::driver::log::{self, Names};

/// Nodes whose names are kept. Further ones appear by their ids.
const NAMED_NODES_MAX: usize = 4_096;

#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) operator: String,
    pub(crate) site: Site,
    pub(crate) jurisdiction: Jurisdiction,
}

#[derive(Default)]
pub(crate) struct Peers(Mutex<BTreeMap<NodeId, Peer>>);

impl Peers {
    pub(crate) fn get(&self, node: NodeId) -> Option<Peer> {
        lock(&self.0).get(&node).cloned()
    }

    /// Takes in the nodes of an app, whether or not they are up.
    pub(crate) fn learn_from(&self, app: &Description) {
        for at in app.members.iter().map(Location::from).chain(app.leases.iter().map(Location::from)) {
            self.learn(at.node, Peer { operator: at.operator, site: at.site, jurisdiction: at.jurisdiction });
        }
    }

    fn learn(&self, node: NodeId, peer: Peer) {
        let mut known = lock(&self.0);
        if known.len() < NAMED_NODES_MAX || known.contains_key(&node) {
            known.insert(node, peer);
        }
    }
}

impl Host {
    /// Writes the state machine's notices to the log, with the names of their apps and nodes.
    pub(crate) async fn log_notices(&self, notices: &mut mpsc::Receiver<Notice>) {
        let mut names = Names::default();
        while let Some(notice) = notices.recv().await {
            let (node, cell) = log::subjects(&notice);
            if let Some(cell) = cell
                && let Some(app) = self.apps.get(cell).await
            {
                self.peers.learn_from(&app);
                // The last app's name stays, for the notices that follow its departure.
                names.apps = [(cell, app.app.clone())].into();
            }
            names.nodes = match node {
                Some(node) => self.name_of(node).await.map(|name| (node, name)).into_iter().collect(),
                None => BTreeMap::new(),
            };
            log::write(&notice, &names);
        }
    }

    async fn name_of(&self, node: NodeId) -> Option<String> {
        if node == self.apps.me {
            return Some("this node".into());
        }
        if self.peers.get(node).is_none()
            && self.mesh.is_up(node)
            && let Ok(Reply::Status(status)) = self.apps.ask(Command::Status).await
        {
            for it in status.peers {
                self.peers
                    .learn(it.node, Peer { operator: it.operator_name, site: it.site, jurisdiction: it.jurisdiction });
            }
        }
        self.peers.get(node).map(|it| format!("{} in {} ({})", it.operator, it.site, it.jurisdiction))
    }
}
