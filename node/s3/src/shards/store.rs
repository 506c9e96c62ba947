//! A holder's shards of one bucket: a file for each, named by its hash. It has no key, and knows no object.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::{blocking, lock};
use data_encoding::HEXLOWER;
use http::StatusCode;
use s3s::s3_error;

use super::{Confirmed, Id, ShardMessage, id_of, path_of};
use crate::{Data, Node, Reply, Result, error, replica::SCRUB, wire};

/// An upload of a shard that has not grown for this long is deleted.
const UPLOAD_IDLE_MAX: Duration = Duration::from_hours(1);
/// One read of a shard.
const READ_BYTES_MAX: u32 = 1 << 20;

/// Cheap to clone.
#[derive(Clone)]
pub struct ShardStore(Arc<Shared>);

struct Shared {
    dir: PathBuf,
    /// Locked while a shard is named, confirmed or deleted.
    reviews: Mutex<Vec<std::sync::Weak<Doomed>>>,
    state: Mutex<State>,
}

type Doomed = Mutex<BTreeSet<Id>>;

#[derive(Default)]
struct State {
    stored_bytes: u64,
    room_bytes: u64,
    allowed_bytes: u64,
    /// The stored bytes and the room when an upload last failed for lack of it.
    full_at: Option<(u64, u64)>,
    is_leaving: bool,
}

/// The shards that were here before the members were asked, less those that any has confirmed since.
pub struct Review(Arc<Doomed>);

impl ShardStore {
    /// It accepts nothing before [`Self::set_limits`].
    pub async fn open(dir: PathBuf) -> Result<Self> {
        let this = Self(Arc::new(Shared { dir, reviews: Mutex::default(), state: Mutex::default() }));
        this.on_disk(|shared| fs::create_dir_all(&shared.dir).and_then(|()| shared.recount())).await?;
        Ok(this)
    }

    /// `room_bytes` is what the hoster allows, and `allowed_bytes` what the bucket has reason to send.
    pub fn set_limits(&self, room_bytes: u64, allowed_bytes: u64) {
        let mut state = lock(&self.0.state);
        (state.room_bytes, state.allowed_bytes) = (room_bytes, allowed_bytes);
    }

    /// Asks to be replaced. Returns whether that has changed.
    #[must_use]
    pub fn set_leaving(&self, is_leaving: bool) -> bool {
        std::mem::replace(&mut lock(&self.0.state).is_leaving, is_leaving) != is_leaving
    }

    /// Including unfinished uploads.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        lock(&self.0.state).stored_bytes
    }

    /// The caller checks that `from` may write.
    pub async fn answer(&self, from: Node, message: ShardMessage) -> Result<Reply> {
        let upload = self.0.dir.join(format!("{}.part", HEXLOWER.encode(&from)));
        match message {
            ShardMessage::Append { offset, data: Data(data) } => {
                self.0.reserve(data.len() as u64)?;
                let append = move |shared: &Shared| {
                    let file = File::options().write(true).create(true).truncate(offset == 0).open(upload)?;
                    if file.metadata()?.len() != offset {
                        return Err(io::Error::other("the upload was interrupted"));
                    }
                    file.write_all_at(&data, offset)?;
                    if offset == 0 { shared.recount() } else { Ok(()) }
                };
                self.on_disk(append).await.map(|()| Reply::Done)
            }
            ShardMessage::Finish(id) => self.on_disk(move |it| it.finish(&upload, &id)).await.map(|()| Reply::Done),
            ShardMessage::Read { shard, offset, bytes } => {
                let read = move |shared: &Shared| {
                    let mut data = vec![0; bytes.min(READ_BYTES_MAX) as usize];
                    File::open(path_of(&shared.dir, &shard))?.read_exact_at(&mut data, offset)?;
                    Ok(Reply::Data(Data(data.into())))
                };
                self.on_disk(read).await
            }
            ShardMessage::Confirm(ids) => {
                let missing = self.on_disk(move |shared| shared.confirm(&ids)).await?;
                let State { stored_bytes, room_bytes, full_at, is_leaving, .. } = *lock(&self.0.state);
                let is_full = full_at.is_some_and(|(stored, room)| stored_bytes >= stored && room_bytes <= room);
                Ok(Reply::Data(Data(wire::encode(&Confirmed { missing, is_leaving, is_full }))))
            }
            ShardMessage::Segments | ShardMessage::Manifest(_) | ShardMessage::Changed => Err(error::unexpected()),
        }
    }

    /// Call this before asking the members which shards they need.
    pub async fn review(&self) -> Result<Review> {
        self.on_disk(|shared| {
            let mut reviews = lock(&shared.reviews);
            let doomed = Arc::new(Mutex::new(shared.list()?));
            reviews.retain(|it| it.strong_count() > 0);
            reviews.push(Arc::downgrade(&doomed));
            Ok(Review(doomed))
        })
        .await
    }

    /// Deletes the shards that no member has `claimed`, and abandoned uploads.
    pub async fn sweep(&self, review: Review, claimed: BTreeSet<Id>) -> Result {
        self.on_disk(move |shared| {
            let _naming = lock(&shared.reviews);
            for file in fs::read_dir(&shared.dir)? {
                let file = file?;
                let is_abandoned = || {
                    file.metadata()
                        .and_then(|it| it.modified())
                        .is_ok_and(|at| bocage_task::internal::agreed::age(at) > UPLOAD_IDLE_MAX)
                };
                let is_garbage = match id_of(&file) {
                    Some(id) => lock(&review.0).contains(&id) && !claimed.contains(&id),
                    None => file.path().extension().is_some_and(|it| it == "part") && is_abandoned(),
                };
                if is_garbage {
                    fs::remove_file(file.path())?;
                }
            }
            shared.recount()
        })
        .await
    }

    /// Reads every shard, slowly, and deletes those that differ from their hashes. Returns whether there were any.
    pub async fn scrub(&self) -> Result<bool> {
        let mut has_lost = false;
        for id in self.on_disk(Shared::list).await? {
            let check = move |shared: &Shared| {
                let path = path_of(&shared.dir, &id);
                let (hash, bytes) = hash_of(&File::open(&path)?)?;
                if hash != id {
                    tracing::warn!("{} is damaged", path.display());
                    fs::remove_file(path)?;
                }
                Ok((hash == id, bytes))
            };
            let (is_intact, bytes) = self.on_disk(check).await.unwrap_or((true, 0));
            has_lost |= !is_intact;
            SCRUB.spend(bytes).await;
        }
        Ok(has_lost)
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let shared = self.0.clone();
        blocking(move || work(&shared)).await.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => s3_error!(NoSuchKey, "The shard is missing."),
            io::ErrorKind::StorageFull => lock(&self.0.state).refuse(),
            _ => error::unavailable(format_args!("A holder of shards failed: {error}.")),
        })
    }
}

impl State {
    /// The upload's own bytes will be deleted, which must not count as new room.
    fn refuse(&mut self) -> crate::Error {
        self.full_at = Some((self.stored_bytes.saturating_sub(128 << 20), self.room_bytes));
        error::custom(StatusCode::INSUFFICIENT_STORAGE, "InsufficientStorage", "A holder of shards has no room.")
    }
}

impl Shared {
    fn reserve(&self, bytes: u64) -> Result {
        let mut state = lock(&self.state);
        let after = state.stored_bytes.saturating_add(bytes);
        if after > state.allowed_bytes {
            return Err(s3_error!(SlowDown, "The bucket's voters have not reported the shards that were sent before."));
        }
        if after > state.room_bytes {
            return Err(state.refuse());
        }
        state.stored_bytes = after;
        Ok(())
    }

    fn finish(&self, upload: &std::path::Path, id: &Id) -> io::Result<()> {
        let file = File::open(upload)?;
        if hash_of(&file)?.0 != *id {
            return Err(io::Error::other("the upload differs from its hash"));
        }
        file.sync_all()?;
        {
            let reviews = lock(&self.reviews);
            fs::rename(upload, path_of(&self.dir, id))?;
            spare(&reviews, id);
        }
        File::open(&self.dir)?.sync_all()?;
        lock(&self.state).full_at = None;
        self.recount()
    }

    fn confirm(&self, ids: &[Id]) -> io::Result<Vec<u32>> {
        let reviews = lock(&self.reviews);
        // An operator may have deleted the whole directory.
        fs::create_dir_all(&self.dir)?;
        let here = self.list()?;
        for id in ids {
            spare(&reviews, id);
        }
        Ok((0..).zip(ids).filter(|(_, id)| !here.contains(*id)).map(|(place, _)| place).collect())
    }

    fn list(&self) -> io::Result<BTreeSet<Id>> {
        fs::read_dir(&self.dir)?.filter_map(|file| file.map(|it| id_of(&it)).transpose()).collect()
    }

    fn recount(&self) -> io::Result<()> {
        let sizes = fs::read_dir(&self.dir)?.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
        lock(&self.state).stored_bytes = sizes.sum();
        Ok(())
    }
}

fn spare(reviews: &[std::sync::Weak<Doomed>], id: &Id) {
    for doomed in reviews.iter().filter_map(std::sync::Weak::upgrade) {
        lock(&doomed).remove(id);
    }
}

fn hash_of(file: &File) -> io::Result<(Id, u64)> {
    let mut hasher = blake3::Hasher::new();
    hasher.update_reader(file)?;
    Ok((Id::from(*hasher.finalize().as_bytes()), hasher.count()))
}
