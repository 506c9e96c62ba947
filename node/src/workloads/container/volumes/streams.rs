//! Carries the volume service's streams to and from other nodes.

use std::collections::BTreeSet;

use bocage_protocol::id::{CellId, NodeId};
use bocage_volume::Node;
use tokio::{io::copy_bidirectional_with_sizes, time::sleep};

use super::{AGAIN, Volumes};
use crate::{runtime::BoxError, transport::Purpose};

const BUFFER_BYTES: usize = 64 << 10;

impl Volumes {
    pub(super) async fn dial(&self) {
        let mut dials = self.client.dials();
        loop {
            let Ok((peer, mut local)) = dials.next().await else {
                sleep(AGAIN / 8).await;
                continue;
            };
            let mesh = self.host.mesh.clone();
            tokio::spawn(async move {
                let mut remote = mesh.open(NodeId(peer.0), Purpose::Volume).await?;
                Ok::<_, BoxError>(
                    copy_bidirectional_with_sizes(&mut local, &mut remote, BUFFER_BYTES, BUFFER_BYTES).await?,
                )
            });
        }
    }

    pub(super) async fn accept(&self) {
        let Some(mut incoming) = self.host.mesh.acceptor(Purpose::Volume) else { return };
        while let Some((peer, mut remote)) = incoming.recv().await {
            let client = self.client.clone();
            tokio::spawn(async move {
                let mut local = client.accept(Node(peer.0)).await?;
                copy_bidirectional_with_sizes(&mut local, &mut remote, BUFFER_BYTES, BUFFER_BYTES).await
            });
        }
    }

    /// A group may need a node for longer than its cell does.
    pub(super) async fn keep_links(&self) {
        let mut known = BTreeSet::new();
        loop {
            sleep(AGAIN).await;
            let Ok(groups) = self.client.list().await else { continue };
            let cells: BTreeSet<_> = groups.iter().map(|status| CellId(status.group.0)).collect();
            cells.symmetric_difference(&known).for_each(|cell| self.host.apps.changed(Some(*cell)));
            known = cells;
            self.host.want_links(groups.iter().flat_map(|status| &status.peers).map(|peer| NodeId(peer.0)));
        }
    }
}
