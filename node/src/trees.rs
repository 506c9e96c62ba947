//! The node's blob store, and the transfers of its trees.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    path::Path,
    sync::{Arc, Mutex},
};

use bocage_blob::{Hash, Progress, Store, Tree};
use bocage_protocol::{
    cell::{Description, Workload},
    command::Command,
    id::{ContentHash, NodeId, TenantId},
};
use bocage_task::{blocking, lock};
use bytes::Bytes;
use futures::TryStreamExt as _;

use crate::{
    handle::{Ask, NodeHandle, TIMEOUT_MAX},
    owners::Owners,
    transport::MeshStream,
    uploads::Uploads,
};

/// Transfers whose progress is remembered.
const REMEMBERED_MAX: usize = 1_024;

pub(crate) struct Trees {
    pub(crate) store: Store,
    node: NodeHandle,
    sent: Mutex<VecDeque<Sent>>,
    fetching: Mutex<BTreeMap<ContentHash, Arc<tokio::sync::Mutex<()>>>>,
    pub(crate) uploads: Uploads,
    pub(crate) owners: Owners,
}

struct Sent {
    root: ContentHash,
    peer: NodeId,
    state: Result<Progress, String>,
}

impl Trees {
    pub(crate) fn open(folder: &Path, node: NodeHandle) -> io::Result<Self> {
        Ok(Self {
            store: Store::open(folder.join("blobs"))?,
            node,
            sent: Mutex::default(),
            fetching: Mutex::default(),
            uploads: Uploads::default(),
            owners: Owners::new(folder.join("content")),
        })
    }

    /// The manifest of a tree, which may be incomplete.
    pub(crate) async fn manifest(&self, root: ContentHash) -> Option<Arc<Tree>> {
        let store = self.store.clone();
        blocking(move || store.manifest(Hash(root.0))).await.ok().flatten()
    }

    pub(crate) async fn is_complete(&self, root: ContentHash) -> bool {
        let store = self.store.clone();
        blocking(move || store.is_complete(Hash(root.0))).await
    }

    /// Held while pulling, so that a tree is not downloaded twice at once.
    pub(crate) fn turn(&self, root: ContentHash) -> Arc<tokio::sync::Mutex<()>> {
        let mut fetching = lock(&self.fetching);
        fetching.retain(|_, turn| Arc::strong_count(turn) > 1);
        fetching.entry(root).or_default().clone()
    }

    pub(crate) async fn serve(&self, root: ContentHash, peer: NodeId, stream: MeshStream) {
        let note = |state| {
            let mut sent = lock(&self.sent);
            sent.retain(|it| (it.root, it.peer) != (root, peer));
            sent.push_front(Sent { root, peer, state });
            sent.truncate(REMEMBERED_MAX);
        };
        if let Err(error) = bocage_blob::serve(&self.store, Hash(root.0), stream, |progress| note(Ok(progress))).await {
            note(Err(format!("copying to node {} failed: {error}", peer.short())));
        }
    }

    /// How far each peer got in fetching a tree from this node.
    pub(crate) fn transfers(&self, root: ContentHash) -> Vec<Result<Progress, String>> {
        lock(&self.sent).iter().filter(|it| it.root == root).map(|it| it.state.clone()).collect()
    }

    /// A release's tree, if it is the tenant's own.
    pub(crate) async fn tree(&self, tenant: TenantId, workload: &Workload) -> Result<Arc<Tree>, &'static str> {
        let missing = "the release's files are not on this node: deploy again";
        let tree = self.manifest(workload.stored().ok_or(missing)?.0).await;
        tree.filter(|tree| tree.owner().0 == tenant.0).ok_or(missing)
    }

    /// Fetches what is missing or corrupt of a release from the app's other nodes.
    pub(crate) async fn bring(&self, app: &Description, workload: &Workload) -> bool {
        let Some((content, size_bytes_max)) = workload.stored() else { return false };
        let from = app.holders().into_keys().collect();
        self.node.ask(Ask::within(TIMEOUT_MAX), Command::Bring { content, size_bytes_max, from }).await.is_ok()
    }

    /// Streams a file of a release, and fetches corrupt chunks again.
    pub(crate) fn read<'a>(
        &'a self,
        app: &'a Description,
        tree: &'a Arc<Tree>,
        path: &str,
    ) -> io::Result<impl tokio::io::AsyncRead + Send + Unpin + use<'a>> {
        let file =
            tree.file(path).ok_or_else(|| io::Error::other(format!("the release lacks {path}: deploy again")))?;
        let chunks = futures::stream::iter(file.chunks.clone().into_iter().map(io::Result::Ok));
        Ok(tokio_util::io::StreamReader::new(Box::pin(chunks.and_then(move |chunk| self.chunk(app, tree, chunk)))))
    }

    async fn chunk(&self, app: &Description, tree: &Arc<Tree>, chunk: bocage_blob::Chunk) -> io::Result<Bytes> {
        let read = || {
            let (store, tree) = (self.store.clone(), tree.clone());
            blocking(move || store.chunk(&tree, &chunk))
        };
        let result = read().await;
        if result.as_ref().is_err_and(bocage_blob::Error::is_damage) {
            self.bring(app, &Workload::containers(ContentHash(tree.root().0), tree.size_bytes())).await;
            return Ok(read().await?);
        }
        Ok(result?)
    }
}
