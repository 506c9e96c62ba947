//! Asks other nodes about their copies of an app's data, for a recovery or before this node deletes its own.

use std::{fs, io, path::PathBuf, time::Duration};

use axum::body::{Body, to_bytes};
use bocage_protocol::{
    app::data::{Departure, Testimony, witnesses_needed},
    cell::Description,
    codec,
    id::{CellId, NodeId},
};
use bocage_task::blocking;
use futures::future::join_all;
use tokio::time::timeout;

use super::Host;
use crate::durable;

pub(crate) const PEER_PATH: &str = "/v1/peer/cells/{cell}/data";
/// The time for a node to describe its copy.
const TESTIMONY_MAX: Duration = Duration::from_secs(5);
/// The size of that description.
const TESTIMONY_BYTES_MAX: usize = 64 << 10;

impl Host {
    /// `None` if the node is unreachable, does not host the app, or is too old.
    pub(crate) async fn testimony_of(&self, node: NodeId, cell: CellId) -> Option<Testimony> {
        self.link_to(node).await;
        let ask = async {
            let request =
                http::Request::get(PEER_PATH.replace("{cell}", &cell.to_string())).body(Body::empty()).ok()?;
            let response = self.mesh.request(node, request).await.ok().filter(|it| it.status().is_success())?;
            codec::decode("testimony", &to_bytes(response.into_body(), TESTIMONY_BYTES_MAX).await.ok()?).ok()
        };
        timeout(TESTIMONY_MAX, ask).await.ok()?
    }

    /// For a former member. `app` is one node's unverified description, and only says which nodes to ask.
    pub(crate) async fn departure(&self, app: &Description) -> Departure {
        self.ask_voters(app.cell, app.voters().collect()).await
    }

    /// For a node that has missed a deletion, after which the cell has gone. It asks the voters that it last knew.
    pub(crate) async fn is_erased_elsewhere(&self, cell: CellId) -> bool {
        let voters = tokio::fs::read_to_string(self.voters_path(cell)).await.unwrap_or_default();
        self.ask_voters(cell, voters.lines().filter_map(|it| it.parse().ok()).collect()).await == Departure::Removed
    }

    async fn ask_voters(&self, cell: CellId, voters: Vec<NodeId>) -> Departure {
        let ask = |node| async move {
            let testimony = self.testimony_of(node, cell).await?;
            Some((node, self.mesh.member_operator(node)?, testimony))
        };
        let asked: Vec<_> = voters.into_iter().filter(|node| *node != self.apps.me).map(ask).collect();
        let answers: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        // A node that left under an earlier release has recorded nothing.
        Departure::judge(self.apps.me, self.witnesses(cell).await.unwrap_or(2), &answers)
    }

    /// For a member: records the voters, and how many operators will have to confirm its departure.
    pub(crate) async fn record_witnesses(&self, app: &Description) -> io::Result<()> {
        let voters: Vec<_> = app.voters().map(|node| node.to_string()).collect();
        let files = [
            (self.witnesses_path(app.cell), witnesses_needed(app).to_string()),
            (self.voters_path(app.cell), voters.join("\n")),
        ];
        blocking(move || {
            for (path, text) in files {
                if !fs::read_to_string(&path).is_ok_and(|old| old == text) {
                    path.parent().map_or(Ok(()), fs::create_dir_all)?;
                    durable::write(&path, text)?;
                }
            }
            Ok(())
        })
        .await
    }

    pub(crate) async fn forget_witnesses(&self, cell: CellId) {
        let _ = tokio::fs::remove_file(self.witnesses_path(cell)).await;
        let _ = tokio::fs::remove_file(self.voters_path(cell)).await;
    }

    async fn witnesses(&self, cell: CellId) -> Option<usize> {
        tokio::fs::read_to_string(self.witnesses_path(cell)).await.ok()?.parse().ok()
    }

    fn voters_path(&self, cell: CellId) -> PathBuf {
        self.witnesses_path(cell).with_extension("voters")
    }

    fn witnesses_path(&self, cell: CellId) -> PathBuf {
        self.folder.join("witnesses").join(cell.to_string())
    }
}
