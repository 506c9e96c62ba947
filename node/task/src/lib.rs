//! How the tasks of every server lock, block, accept connections, limit rates and restart.
#![forbid(unsafe_code)]

pub mod bridge;
pub mod pace;
#[doc(hidden)]
pub mod internal;

use std::{
    io,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::task::{JoinError, spawn_blocking};

/// Without it, a process that has no descriptors left would spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// Ignores poisoning, so that a panic ends one task and not all that share its data.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `work` on a thread that may block. A panic continues in the caller.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await.map_err(JoinError::try_into_panic) {
        Ok(output) => output,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Blocking work panicked, or the runtime shut down before it began. It may have been partly done.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Interrupted(JoinError);

/// Like [`blocking`], for a caller that must survive a panic, such as one caused by a corrupt file.
pub async fn try_blocking<T, E>(work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, E>
where
    T: Send + 'static,
    E: From<Interrupted> + Send + 'static,
{
    spawn_blocking(work).await.map_err(Interrupted)?
}

/// The next connection: `accept(|| listener.accept())`. It is cancel safe.
///
/// An error never ends a server, because it means that a client gave up or that descriptors are short for now.
pub async fn accept<T, F: Future<Output = io::Result<T>>>(mut attempt: impl FnMut() -> F) -> T {
    loop {
        match attempt().await {
            Ok(connection) => return connection,
            Err(error) => tracing::debug!(%error, "cannot accept a connection"),
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn accepting_outlasts_errors() {
        let mut results = [Err(io::ErrorKind::ConnectionAborted.into()), Ok("client")].into_iter();
        assert_eq!(accept(|| std::future::ready(results.next().unwrap())).await, "client");
    }

    #[tokio::test]
    async fn a_panic_reaches_the_caller_and_leaves_the_lock_usable() {
        static SHARED: Mutex<u8> = Mutex::new(0);
        let work = || -> Result<(), Interrupted> {
            let mut calls = lock(&SHARED);
            *calls += 1;
            panic!("expected")
        };
        assert!(try_blocking(work).await.is_err());
        assert!(tokio::spawn(blocking(work)).await.unwrap_err().is_panic());
        assert_eq!(*lock(&SHARED), 2);
    }
}
