//! Blocking work that waits for a peer, a client or other blocking work.
//!
//! The daemon's blocking pool has few threads, and all its disk I/O goes through them. Streams that held those would
//! stall every bucket and site, and would deadlock as soon as each of them waited for a read.

use std::{io, thread};

use tokio::{runtime::Handle, sync::oneshot};

/// Starts `work` at once, on a thread of its own that can reach the runtime. The caller bounds how many run.
///
/// Dropping the future does not stop the work. A panic becomes an error.
pub fn on_own_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = io::Result<T>> + Send + 'static {
    let (done, output) = oneshot::channel();
    let runtime = Handle::current();
    let started = thread::Builder::new().name("stream".into()).spawn(move || {
        let _context = runtime.enter();
        // It fails only if the caller no longer waits.
        let _ = done.send(work());
    });
    async move {
        started?;
        output.await.map_err(|_| io::Error::other("the thread of a stream panicked"))
    }
}
