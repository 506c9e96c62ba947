//! Images as blobs: writing and reading them, and copying them between replicas.
use std::{
    io::{self, BufWriter, Read, Write},
    sync::Arc,
    time::Duration,
};

use bocage_blob::{Hash, Owner, Quota, STALL_MAX, Tree};
use bocage_task::{lock, try_blocking};
use tokio::{
    net::UnixStream,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{Group, limits::Allowance};
use crate::{
    Error, Node, Result,
    codec::{decode, encode},
    host::unix_seconds,
    links::Purpose,
    replica::{
        command::{Content, Reason},
        version,
    },
    socket::{CHUNK_BYTES, read_frame, write_frame},
    store::{
        View,
        image::{self, Image},
    },
};

/// The only file of a blob tree.
const FILE: &str = "image";
const KEEPALIVE_EVERY: Duration = Duration::from_secs(2);
/// The wait for peers to confirm an image, beyond the time that its copy took.
const CONFIRM_MAX: Duration = Duration::from_secs(15);
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Reads a blob until the group stops.
pub(super) struct BlobReader(bocage_blob::Reader, CancellationToken);

impl Read for BlobReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.1.is_cancelled() { Err(Error::stopped().into()) } else { self.0.read(buffer) }
    }
}

impl Group {
    /// The blob is safe from collection while the tree is held. Dropping the future cancels the work.
    pub(super) async fn write_blob(
        self: &Arc<Self>,
        view: impl Future<Output = Result<View>>,
        reason: Reason,
    ) -> Result<(Content, Arc<Tree>)> {
        let turn = self.imaging.clone().lock_owned().await;
        let (view, time) = (view.await?, unix_seconds());
        let (allowance, cancelled) = (Allowance::to_take(self, reason).await?, self.stop.child_token());
        let (group, _wanted) = (self.clone(), cancelled.clone().drop_guard());
        try_blocking(move || {
            let written = group.store_image(view, &allowance, cancelled);
            if written.is_err() {
                // Frees the partial packs, and no tree.
                let _ = group.blobs()?.collect(&[], Duration::MAX);
                group.garbage.notify_one();
            }
            drop(turn);
            written.map(|tree| (Content { root: tree.root().0, bytes: tree.size_bytes(), time, reason }, tree))
        })
        .await
    }

    fn store_image(&self, view: View, allowance: &Allowance, cancelled: CancellationToken) -> Result<Arc<Tree>> {
        let blobs = self.blobs()?;
        // At best, it shares everything that is stored.
        self.admit_blob(allowance, image::estimate(&view)?.saturating_sub(blobs.total_usage()))?;
        let (mut writer, (input, output)) = (blobs.writer(Owner(self.id.0)), io::pipe()?);
        let dump = std::thread::Builder::new().spawn(move || {
            let mut output = BufWriter::with_capacity(CHUNK_BYTES, output);
            image::write(&view, &mut output).and_then(|()| output.flush())
        })?;
        writer.add(FILE, self.share().pace(allowance.clone().meter(input, cancelled)))?;
        dump.join().map_err(|_| Error::stopped())??;
        let tree = writer.finish()?;
        allowance.check(0).map(|_| tree)
    }

    /// Checks that `bytes` fit, and makes the blob store refuse a tree or pack that does not.
    fn admit_blob(&self, allowance: &Allowance, bytes: u64) -> Result<()> {
        let blobs = self.blobs()?;
        blobs.set_quota(Quota { total_bytes: allowance.check(bytes)? + blobs.total_usage(), ..Quota::default() });
        Ok(())
    }

    pub(super) fn read_blob(&self, content: Content) -> Result<BlobReader> {
        let root = Hash(content.root);
        let tree = self.blobs()?.tree(root)?.ok_or(bocage_blob::Error::UnknownTree(root))?;
        Ok(BlobReader(self.blobs()?.reader(&tree, FILE)?, self.stop.clone()))
    }

    /// Calls `progress` with the bytes that have been stored.
    pub(super) async fn pull_blob(
        self: &Arc<Self>,
        content: Content,
        stream: UnixStream,
        progress: impl Fn(u64),
    ) -> Result<()> {
        let (blobs, root) = (self.blobs()?, Hash(content.root));
        let before = blobs.total_usage();
        let admit = || {
            let group = self.clone();
            try_blocking(move || group.admit_blob(&Allowance::to_hold(&group, content.reason), 0))
        };
        admit().await?;
        // Other groups compete for the unreserved space.
        let watch = async {
            loop {
                sleep(CHECK_EVERY).await;
                admit().await?;
                progress(blobs.total_usage().saturating_sub(before));
            }
        };
        tokio::select! {
            pulled = bocage_blob::pull_for(&blobs, Owner(self.id.0), root, content.bytes, stream) => Ok(pulled?),
            full = watch => full,
        }
    }

    pub(crate) async fn serve_blob(&self, to: Node, content: Content, stream: UnixStream) -> Result<()> {
        self.authorise(to).await?;
        Ok(bocage_blob::serve(&self.blobs()?, Hash(content.root), stream, |_| ()).await?)
    }

    pub(super) async fn authorise(&self, node: Node) -> Result<()> {
        let is_member = self.with(move |running| running.replica.trusts(node) && !running.replica.is_dormant()).await?;
        is_member.then_some(()).ok_or_else(|| Error::Invalid(format!("node {node:?} is not a member of the group")))
    }

    /// For a build of version 1.
    ///
    /// Sends empty frames while it writes a fresh image, then the image's description, then the blob.
    pub(crate) async fn serve_image(self: &Arc<Self>, to: Node, mut stream: UnixStream) -> Result<()> {
        self.authorise(to).await?;
        let view = async {
            let view = Some(self.with(|running| running.view()).await?)
                .filter(|view| view.control.version() == version::FIRST);
            view.ok_or_else(|| Error::Invalid(format!("node {to:?} must be upgraded to join the group")))
        };
        let mut writing = std::pin::pin!(self.write_blob(view, Reason::Safety));
        let (content, tree) = loop {
            match timeout(KEEPALIVE_EVERY, &mut writing).await {
                Ok(written) => {
                    break written.inspect_err(
                        |error| tracing::warn!(group = ?self.id, %error, "cannot write an image of the volumes"),
                    )?;
                }
                Err(_) => write_frame(&mut stream, &[]).await?,
            }
        };
        write_frame(&mut stream, &encode(&content)).await?;
        self.serve_blob(to, content, stream).await?;
        drop(tree);
        self.garbage.notify_one();
        Ok(())
    }

    /// From a build of version 1.
    pub(super) async fn fetch_image(self: &Arc<Self>, from: Node) -> Result<()> {
        let mut stream = self.links.dial(from, Purpose::Image(self.id)).await?;
        let content: Content = loop {
            let frame = timeout(STALL_MAX, read_frame(&mut stream)).await.map_err(io::Error::from)??;
            if !frame.is_empty() {
                break decode(&frame)?;
            }
        };
        self.pull_blob(content, stream, |bytes| lock(&self.health).copied(bytes, content.bytes)).await?;
        let group = self.clone();
        self.install_image(try_blocking(move || group.read_blob(content)).await?).await
    }

    /// Dropping the future cancels the work.
    pub(super) async fn install_image(self: &Arc<Self>, input: impl Read + Send + 'static) -> Result<()> {
        let (built, cancelled) = (self.scratch(), self.stop.child_token());
        let input = Allowance::urgent(self, "a copy of the volumes").meter(input, cancelled.clone());
        let (input, _wanted) = (self.share_of_copies().pace(input), cancelled.drop_guard());
        let began = Instant::now();
        let unpack = try_blocking::<_, Error>(move || {
            let view = Image::open(input)?.unpack(&built.0, None)?;
            let root = view.root()?;
            view.store.close();
            Ok(Arc::new((built, view.control.clone(), root)))
        });
        let image = unpack.await?;
        let deadline = Instant::now() + began.elapsed() + CONFIRM_MAX;
        while Instant::now() < deadline {
            let image = image.clone();
            if self.call(move |driver| driver.install(&image.0.0, &image.1, image.2)).await? {
                return Ok(());
            }
            sleep(CHECK_EVERY).await;
        }
        Err(Error::Unavailable("no second operator has confirmed the image".into()))
    }
}
