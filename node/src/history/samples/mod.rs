//! Keeps a week of each app's requests and resource use, through the loss of the node that measured them.
//!
//! `sampler` closes a sample each minute for the apps that have run a container or served a request, `files` stores
//! them, and `copies` brings them to the app's voters. They never pass through the cell, so they wake none.

mod sampler;
pub(crate) mod files;
pub(crate) mod copies;

use std::time::Duration;

use bocage_task::{blocking, internal::Interval};
use tokio::sync::Mutex;

use self::sampler::Sampler;
use crate::{time, workloads::Workloads};

/// Between two looks at the containers' memory, and so the most by which a minute is closed late.
const LOOK_EVERY: Duration = Duration::from_secs(5);
const SWEEP: Duration = Duration::from_mins(10);

pub(super) async fn run(workloads: &Workloads) {
    let (host, sampler) = (&workloads.host, Mutex::new(Sampler::new(time::now())));
    let sample = Interval::every(LOOK_EVERY).run(|| async {
        let closed = sampler.lock().await.look(workloads, time::now()).await;
        copies::share(host, closed).await;
    });
    let sweep = Interval::every(SWEEP).after(SWEEP).run(|| async {
        let hosted = host.apps.all().await.iter().filter(|app| !app.is_erased()).map(|app| app.cell).collect();
        host.samples.keep_only(&hosted);
        let folder = host.folder.clone();
        blocking(move || files::sweep(&folder, &hosted)).await;
    });
    tokio::join!(sample, sweep, copies::catch_up(host));
}
