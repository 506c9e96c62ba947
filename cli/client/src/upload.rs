//! Brings a release's content to a node, and follows it from there to the app's other nodes.

use std::time::{Duration, Instant};

use bocage_api::{transfers::Copied, words::Code};
use bocage_blob::{Hash, Local};
use bocage_protocol::{cell::Workload, id::ContentHash};
use bytes::Bytes;

use crate::{
    control::{Control, Repeat},
    failure::{Exit, Failure},
    progress::Progress,
    say,
};

/// A deploy whose copies make no progress for this long is not repeated.
const STALL_MAX: Duration = Duration::from_secs(45);

pub enum Content {
    Component(Bytes),
    Site(Local),
    Containers(Local),
}

impl From<bocage_blob::Error> for Failure {
    fn from(error: bocage_blob::Error) -> Self {
        Self::new(Exit::Failed, "content", error.to_string())
    }
}

fn root(local: &Local) -> ContentHash {
    ContentHash(local.tree().root().0)
}

impl Content {
    pub fn workload(&self) -> Workload {
        match self {
            Self::Component(bytes) => {
                Workload::Component { hash: ContentHash::of(bytes), size_bytes: bytes.len() as u64 }
            }
            Self::Site(local) => Workload::Site { hash: root(local), size_bytes: local.tree().size_bytes() },
            Self::Containers(local) => Workload::containers(root(local), local.tree().size_bytes()),
        }
    }

    /// Sends what the node lacks.
    pub async fn upload(&self, control: &Control) -> Result<(), Failure> {
        let local = match self {
            Self::Component(bytes) => {
                let (hash, size) = (ContentHash::of(bytes), say::in_bytes(bytes.len() as u64));
                control.say.step(format!("uploading {size}, {}", say::short(&hash.to_string())));
                return control.upload(hash, bytes.clone()).await;
            }
            Self::Site(local) | Self::Containers(local) => local,
        };
        upload_tree(control, local).await.map_err(|failure| match failure.code() {
            Code::NoControl => {
                failure.next("the node may be too old for sites and containers: choose another with --node")
            }
            Code::Lost | Code::NoNode => {
                Failure::new(Exit::Failed, "upload", failure.what).next("repeat the command to resume")
            }
            _ => failure,
        })
    }

    /// Makes a request that waits for this content to be copied, and repeats it while the copies make progress.
    pub async fn while_copying<T>(
        &self,
        control: &Control,
        request: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (Self::Site(local) | Self::Containers(local)) = self else { return request().await };
        let (path, progress) = (format!("/v1/trees/{}/copies", root(local)), Progress::new(control.say, "replicating"));
        let (mut done_bytes, mut moved) = (0, Instant::now());
        loop {
            let watch = async {
                loop {
                    tokio::time::sleep(Duration::from_millis(500)).await;
                    if let Ok(copied) = control.get::<Copied>(&path).await
                        && copied.done_bytes != done_bytes
                    {
                        (done_bytes, moved) = (copied.done_bytes, Instant::now());
                        progress.set(done_bytes, copied.total_bytes);
                    }
                }
            };
            let result = tokio::select! { result = request() => result, never = watch => never };
            match result {
                Err(failure) if failure.is_definite_timeout() && moved.elapsed() < STALL_MAX => {}
                Err(failure) => {
                    control.get::<Copied>(&path).await.unwrap_or_default().errors.iter().for_each(say::warning);
                    return Err(failure);
                }
                done => return done,
            }
        }
    }
}

async fn upload_tree(control: &Control, local: &Local) -> Result<(), Failure> {
    let missing = control.post("/v1/trees", local.tree().encode(), Repeat::Safely).await?;
    let missing: Vec<_> = missing.as_chunks().0.iter().copied().map(Hash).collect();
    let (root, total, mut done) = (root(local), local.upload_bytes(&missing), 0);
    let size = say::in_bytes(local.tree().size_bytes());
    control.say.step(if total == 0 {
        format!("{size} already stored")
    } else {
        format!("uploading {} of {size}", say::in_bytes(total))
    });
    let progress = Progress::new(control.say, "uploading");
    for batch in local.batches(&missing) {
        let batch = batch?;
        progress.set(done, total);
        done += batch.len() as u64;
        control.post(&format!("/v1/trees/{root}/chunks"), batch, Repeat::Safely).await?;
    }
    control.post(&format!("/v1/trees/{root}/commit"), Bytes::new(), Repeat::Safely).await.map(drop)
}
