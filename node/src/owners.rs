//! Which tenants have supplied a stored component, as opposed to knowing its hash. Only their apps can read it.
//!
//! Their ids are in a file beside the content. A cell's snapshot has an empty one. Content without that file came
//! from an older node, or before an upgrade, and any app that names it can read it.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use bocage_protocol::id::{ContentHash, TenantId};
use bocage_task::{blocking, lock};

/// A component that more tenants have supplied counts as public.
pub(crate) const OWNERS_MAX: usize = 255;
pub(crate) const EXTENSION: &str = "owners";

/// Shows that somebody with the bytes supplied them for one tenant. It is of no use to another.
pub(crate) type Proof = [u8; 32];

#[derive(Clone)]
pub(crate) struct Owners {
    folder: PathBuf,
    changing: Arc<Mutex<()>>,
}

/// Where the content store in `folder` keeps the bytes.
pub(crate) fn content_path(folder: &Path, content: ContentHash) -> PathBuf {
    let name = content.to_string();
    folder.join(name.get(..2).unwrap_or("00")).join(name)
}

impl Owners {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self { folder, changing: Arc::default() }
    }

    /// `None` if the content is not restricted.
    pub(crate) async fn of(&self, content: ContentHash) -> Option<Vec<TenantId>> {
        self.with(content, read).await
    }

    pub(crate) async fn include(&self, content: ContentHash, tenant: TenantId) -> bool {
        self.of(content).await.is_none_or(|owners| owners.contains(&tenant))
    }

    /// Call it before storing the bytes. Content that is already stored stays as it is.
    pub(crate) async fn restrict_new(&self, content: ContentHash) -> io::Result<()> {
        self.with(content, |path| {
            if !path.with_extension("").try_exists()? {
                path.parent().map_or(Ok(()), fs::create_dir_all)?;
                File::options().append(true).create(true).open(path)?;
            }
            Ok(())
        })
        .await
    }

    /// On the word of someone who has shown the bytes. `None` lifts the restriction.
    pub(crate) async fn add(&self, content: ContentHash, tenants: Option<Vec<TenantId>>) -> io::Result<()> {
        self.with(content, |path| {
            let Some(known) = read(path) else { return Ok(()) };
            let new = tenants.map(|all| all.iter().filter(|it| !known.contains(it)).map(|it| it.0).collect::<Vec<_>>());
            let Some(new) = new.filter(|new| known.len() + new.len() <= OWNERS_MAX) else {
                return fs::remove_file(path);
            };
            // Overwrites what a torn write has left.
            let file = File::options().write(true).open(path)?;
            file.write_all_at(new.as_flattened(), size_of_val(&known[..]) as u64).and_then(|()| file.sync_data())
        })
        .await
    }

    pub(crate) async fn prove(&self, content: ContentHash, tenant: TenantId) -> Option<Proof> {
        self.include(content, tenant).await.then_some(())?;
        self.digest(content, tenant).await.map(Into::into)
    }

    /// Whether the tenant is an owner afterwards.
    pub(crate) async fn accept(&self, content: ContentHash, tenant: TenantId, proof: Proof) -> bool {
        self.include(content, tenant).await
            || (self.digest(content, tenant).await.is_some_and(|it| it == proof)
                && self.add(content, Some(vec![tenant])).await.is_ok())
    }

    async fn digest(&self, content: ContentHash, tenant: TenantId) -> Option<blake3::Hash> {
        let path = content_path(&self.folder, content);
        let key = blake3::derive_key("bocage/v1/possession", &tenant.0);
        blocking(move || Some(blake3::Hasher::new_keyed(&key).update_reader(File::open(path).ok()?).ok()?.finalize()))
            .await
    }

    async fn with<T: Send + 'static>(&self, content: ContentHash, work: impl FnOnce(&Path) -> T + Send + 'static) -> T {
        let (path, changing) = (content_path(&self.folder, content).with_extension(EXTENSION), self.changing.clone());
        blocking(move || {
            let _alone = lock(&changing);
            work(&path)
        })
        .await
    }
}

/// A list that cannot be read names nobody.
fn read(path: &Path) -> Option<Vec<TenantId>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        bytes => Some(bytes.unwrap_or_default().as_chunks().0.iter().copied().map(TenantId).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ownership_spreads_only_with_a_proof_for_that_tenant() {
        let (folder, content) = (tempfile::tempdir().unwrap(), ContentHash::of(b"code"));
        let [here, there] = ["a", "b"].map(|name| Owners::new(folder.path().join(name)));
        let (owner, other) = (TenantId([1; 32]), TenantId([2; 32]));
        for node in [&here, &there] {
            node.restrict_new(content).await.unwrap();
            fs::write(content_path(&node.folder, content), "code").unwrap();
        }
        here.add(content, Some(vec![owner])).await.unwrap();
        assert_eq!(here.prove(content, other).await, None);
        let proof = here.prove(content, owner).await.unwrap();
        assert!(!there.accept(content, other, proof).await && !there.accept(content, other, content.0).await);
        assert!(there.accept(content, owner, proof).await);
        assert_eq!(there.of(content).await, Some(vec![owner]));

        there.add(content, None).await.unwrap();
        there.restrict_new(content).await.unwrap();
        assert!(there.include(content, other).await, "an upload locks no existing app out");
    }
}
