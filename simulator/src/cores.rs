//! Work for all cores: each thread takes the next piece when it is done with one, and runs know whether a core is left for more.
use std::{
    collections::BTreeMap,
    num::NonZero,
    ops::Range,
    sync::{
        LazyLock, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

static CORES: LazyLock<usize> = LazyLock::new(|| thread::available_parallelism().map_or(1, NonZero::get));

/// Runs under way in this process.
static RUNS: AtomicUsize = AtomicUsize::new(0);

/// A run that keeps a core busy, until this is dropped.
#[derive(Debug)]
pub(crate) struct Busy(());

impl Busy {
    pub(crate) fn begin() -> Self {
        RUNS.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        RUNS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// How many cores this process may use.
pub(crate) fn all() -> usize {
    *CORES
}

/// Whether there is a second core for each run under way.
pub(crate) fn is_one_free() -> bool {
    2 * RUNS.load(Ordering::Relaxed) <= *CORES
}

/// Does something with each of `pieces` on so many threads. After an error nothing more is begun.
///
/// # Errors
/// The first.
pub(crate) fn each<T, E: Send>(
    pieces: impl Iterator<Item = T> + Send,
    threads: NonZero<usize>,
    work: impl Fn(T) -> Result<(), E> + Sync,
) -> Result<(), E> {
    let (pieces, failed) = (Mutex::new(pieces), Mutex::new(None));
    let next = || if held(&failed).is_some() { None } else { held(&pieces).next() };
    thread::scope(|scope| {
        for _ in 0..threads.get() {
            scope.spawn(|| {
                while let Some(piece) = next() {
                    if let Err(error) = work(piece) {
                        held(&failed).get_or_insert(error);
                    }
                }
            });
        }
    });
    failed.into_inner().unwrap_or_else(PoisonError::into_inner).map_or(Ok(()), Err)
}

/// What comes of each seed, in their order, whichever thread is done first. `told` hears how many are done.
///
/// # Errors
/// That of the least seed that has one; after an error nothing more is begun.
pub(crate) fn in_order<T: Send, E: Send>(
    seeds: Range<u64>,
    threads: NonZero<usize>,
    told: &(dyn Fn(u64) + Sync),
    work: impl Fn(u64) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let done = Mutex::new(BTreeMap::new());
    // Seeds are begun in their order, and what was begun is finished: none before one that fails is missing.
    let _stopped = each(seeds, threads, |seed| {
        let result = work(seed);
        let goes_on = if result.is_ok() { Ok(()) } else { Err(()) };
        let mut done = held(&done);
        done.insert(seed, result);
        told(done.len() as u64);
        goes_on
    });
    done.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect()
}

/// Whatever panicked with it in hand: the scope panics in the end.
pub(crate) fn held<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_piece_is_worked_on_once_and_after_an_error_none_is_begun() {
        let two = NonZero::new(2).unwrap();
        let seen = Mutex::new(Vec::new());
        let add = |piece| {
            held(&seen).push(piece);
            Ok::<(), u64>(())
        };
        assert_eq!(each(0..100, two, add), Ok(()));
        let mut all = held(&seen).clone();
        all.sort_unstable();
        assert_eq!(all, (0..100).collect::<Vec<u64>>());
        let one = NonZero::<usize>::MIN;
        let begun = Mutex::new(0);
        let fails = |piece: u64| {
            *held(&begun) += 1;
            if piece == 3 { Err(piece) } else { Ok(()) }
        };
        assert_eq!((each(0..100, one, fails), *held(&begun)), (Err(3), 4));
    }

    #[test]
    fn results_and_errors_come_by_seed_though_a_later_one_is_done_first() {
        let two = NonZero::new(2).unwrap();
        for (result, expected) in [(Ok as fn(u64) -> Result<u64, u64>, Ok(vec![5, 6])), (Err, Err(5))] {
            let (tell, heard) = std::sync::mpsc::channel();
            let heard = Mutex::new(heard);
            let first_waits = |seed| {
                if seed == 5 {
                    assert_eq!(held(&heard).recv(), Ok(1));
                }
                result(seed)
            };
            assert_eq!(in_order(5..7, two, &|done| tell.send(done).unwrap(), first_waits), expected);
            assert_eq!(held(&heard).try_recv(), Ok(2));
        }
    }
}
