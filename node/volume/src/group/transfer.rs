//! Images as blobs: writing and reading them, and copying them between replicas.
use std::{
    io::{self, BufWriter, Read, Write},
    sync::Arc,
    time::Duration,
};

use bocage_blob::{Hash, Owner, STALL_MAX, Tree};
use bocage_task::try_blocking;
use tokio::{net::UnixStream, time::timeout};
use tokio_util::sync::CancellationToken;

use super::Group;
use crate::{
    Error, Node, Result,
    codec::{decode, encode},
    host::unix_seconds,
    links::Purpose,
    replica::command::{Content, Reason},
    socket::{CHUNK_BYTES, read_frame, write_frame},
    store::{
        View,
        image::{self, Image},
    },
};

/// The only file of a blob tree.
const FILE: &str = "image";
const KEEPALIVE_EVERY: Duration = Duration::from_secs(2);

/// Reads a blob until the group stops.
pub(super) struct BlobReader(bocage_blob::Reader, CancellationToken);

impl Read for BlobReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.1.is_cancelled() { Err(Error::stopped().into()) } else { self.0.read(buffer) }
    }
}

impl Group {
    /// The blob is safe from collection while the tree is held.
    pub(super) async fn write_blob(
        &self,
        view: impl Future<Output = Result<View>>,
        reason: Reason,
    ) -> Result<(Content, Arc<Tree>)> {
        let turn = self.imaging.clone().lock_owned().await;
        let (view, time, mut writer) = (view.await?, unix_seconds(), self.blobs()?.writer(Owner(self.id.0)));
        try_blocking::<_, Error>(move || {
            let (input, output) = io::pipe()?;
            let dump = std::thread::Builder::new().spawn(move || {
                let mut output = BufWriter::with_capacity(CHUNK_BYTES, output);
                image::write(&view, &mut output).and_then(|()| output.flush())
            })?;
            writer.add(FILE, input)?;
            dump.join().map_err(|_| Error::stopped())??;
            let tree = writer.finish()?;
            drop(turn);
            Ok((Content { root: tree.root().0, bytes: tree.size_bytes(), time, reason }, tree))
        })
        .await
    }

    pub(super) fn read_blob(&self, content: Content) -> Result<BlobReader> {
        let root = Hash(content.root);
        let tree = self.blobs()?.tree(root)?.ok_or(bocage_blob::Error::UnknownTree(root))?;
        Ok(BlobReader(self.blobs()?.reader(&tree, FILE)?, self.stop.clone()))
    }

    pub(super) async fn pull_blob(&self, content: Content, stream: UnixStream) -> Result<()> {
        Ok(bocage_blob::pull_for(&self.blobs()?, Owner(self.id.0), Hash(content.root), content.bytes, stream).await?)
    }

    pub(crate) async fn serve_blob(&self, to: Node, content: Content, stream: UnixStream) -> Result<()> {
        self.authorise(to).await?;
        Ok(bocage_blob::serve(&self.blobs()?, Hash(content.root), stream, |_| ()).await?)
    }

    async fn authorise(&self, node: Node) -> Result<()> {
        let is_member = self.with(move |running| running.replica.trusts(node) && !running.replica.is_dormant()).await?;
        is_member.then_some(()).ok_or_else(|| Error::Invalid(format!("node {node:?} is not a member of the group")))
    }

    /// Sends empty frames while it writes a fresh image, then the image's description, then the blob.
    pub(crate) async fn serve_image(&self, to: Node, mut stream: UnixStream) -> Result<()> {
        self.authorise(to).await?;
        let mut writing = std::pin::pin!(self.write_blob(self.with(|running| running.view()), Reason::Safety));
        let (content, _tree) = loop {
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
        self.serve_blob(to, content, stream).await
    }

    pub(super) async fn fetch_image(self: &Arc<Self>, from: Node) -> Result<()> {
        let mut stream = self.links.dial(from, Purpose::Image(self.id)).await?;
        let content = loop {
            let frame = timeout(STALL_MAX, read_frame(&mut stream)).await.map_err(io::Error::from)??;
            if !frame.is_empty() {
                break decode(&frame)?;
            }
        };
        self.pull_blob(content, stream).await?;
        let group = self.clone();
        let unpack = try_blocking::<_, Error>(move || {
            let built = group.scratch();
            let view = Image::open(group.read_blob(content)?)?.unpack(&built.0, None)?;
            view.store.close();
            Ok((built, view.control.clone()))
        });
        let (built, control) = unpack.await?;
        self.call(move |driver| driver.install(&built.0, &control)).await
    }
}
