//! Which keys have recently sent content to this node, and so may name it in a release.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Mutex,
};

use bocage_blob::{Chunk, Hash};
use bocage_protocol::{
    id::{CellId, ContentHash},
    identity::PublicKey,
};
use bocage_task::lock;

/// Uploads of components that are remembered, and as many of trees. The oldest is forgotten.
const UPLOADS_MAX: usize = 1_024;
/// Chunks that tokens have yet to send. Beyond it, all but the newest upload can be forgotten.
const OWED_CHUNKS_MAX: usize = 1 << 20;

/// A token's key and app, and a tree's root.
pub(crate) type TokenUpload = (PublicKey, CellId, Hash);

#[derive(Default)]
pub(crate) struct Uploads {
    /// The key is `None` for an unsigned request on the node's socket.
    components: Mutex<VecDeque<(Option<PublicKey>, ContentHash)>>,
    /// A tenant's apps share chunks, so a token must also send those that only other apps have.
    trees: Mutex<VecDeque<(TokenUpload, BTreeSet<Hash>)>>,
}

impl Uploads {
    pub(crate) fn note_component(&self, key: Option<PublicKey>, hash: ContentHash) {
        let mut components = lock(&self.components);
        components.push_front((key, hash));
        components.truncate(UPLOADS_MAX);
    }

    pub(crate) fn has_component(&self, key: Option<PublicKey>, hash: ContentHash) -> bool {
        lock(&self.components).contains(&(key, hash))
    }

    /// Returns the chunks that are owed, which are fewer if the upload is being resumed.
    pub(crate) fn begin_tree(&self, upload: TokenUpload, mut owed: BTreeSet<Hash>) -> BTreeSet<Hash> {
        let mut trees = lock(&self.trees);
        if let Some((_, before)) = trees.iter().position(|it| it.0 == upload).and_then(|index| trees.remove(index)) {
            owed.retain(|hash| before.contains(hash));
        }
        let mut total = owed.len();
        trees.retain(|(_, owed)| {
            total += owed.len();
            owed.is_empty() || total <= OWED_CHUNKS_MAX
        });
        trees.push_front((upload, owed.clone()));
        trees.truncate(UPLOADS_MAX);
        owed
    }

    pub(crate) fn note_chunks(&self, upload: TokenUpload, chunks: &[Chunk]) {
        if let Some((_, owed)) = lock(&self.trees).iter_mut().find(|it| it.0 == upload) {
            for chunk in chunks {
                owed.remove(&chunk.hash);
            }
        }
    }

    pub(crate) fn has_tree(&self, upload: TokenUpload) -> bool {
        lock(&self.trees).iter().any(|(it, owed)| *it == upload && owed.is_empty())
    }
}
