//! The ids by which the cell deduplicates a guest's writes.
use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use bocage_protocol::{
    cell::Write,
    codec,
    id::{OpId, SessionId},
};

use super::{Error, definite};

/// Writes of one request with an `Idempotency-Key`.
const WRITES_MAX: u64 = 4_096;

/// An instance's idle sessions. The cell remembers a fixed number of sessions, so with a new one for each request, a
/// busy app would evict a write's result before its retry arrived.
#[derive(Default)]
pub(crate) struct OpPool(Mutex<Vec<OpId>>);

impl OpPool {
    pub(super) fn take(&self) -> OpId {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).pop().unwrap_or_else(|| {
            let mut session = SessionId::default();
            getrandom::fill(&mut session.0).expect("the operating system provides randomness");
            OpId { session, seq: 1 }
        })
    }

    /// Call it once the node has stopped retrying the op.
    pub(super) fn release(&self, op: OpId) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(OpId { seq: op.seq + 1, ..op });
    }
}

/// Derives a write's op from the request's key and the write's content, so that a rerun gets the same one.
pub(super) struct KeyedOps {
    key: SessionId,
    written: u64,
    repetitions: BTreeMap<SessionId, u64>,
}

impl KeyedOps {
    pub(super) fn new(key: SessionId) -> Self {
        Self { key, written: 0, repetitions: BTreeMap::new() }
    }

    pub(super) fn of(&mut self, writes: &[Write]) -> Result<OpId, Error> {
        self.written += 1;
        if self.written > WRITES_MAX {
            return Err(definite("a request with an Idempotency-Key makes at most 4,096 writes"));
        }
        let session = SessionId::of(&[b"guest", &self.key.0[..], &codec::encode(&writes)].concat());
        let seq = self.repetitions.entry(session).or_default();
        *seq += 1;
        Ok(OpId { session, seq: *seq })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(key: &str) -> Vec<Write> {
        vec![Write::Delete { store: "s".into(), key: key.into() }]
    }

    fn repeatable(key: &str) -> KeyedOps {
        KeyedOps::new(SessionId::of(key.as_bytes()))
    }

    #[test]
    fn a_repeated_request_names_the_writes_that_it_repeats_alike_and_only_those() {
        let (mut first, mut again) = (repeatable("key"), repeatable("key"));
        let claim = first.of(&write("claim")).unwrap();
        let entry = first.of(&write("entry")).unwrap();
        // The first attempt died behind its writes; the second need not claim again and writes the entry at once.
        assert_eq!(again.of(&write("entry")).unwrap(), entry);
        assert_ne!(claim, entry);
        assert_ne!(repeatable("another").of(&write("claim")).unwrap(), claim);
    }

    #[test]
    fn the_same_write_twice_in_one_request_is_two_ops() {
        let mut ops = repeatable("key");
        assert_ne!(ops.of(&write("tally")).unwrap(), ops.of(&write("tally")).unwrap());
    }

    #[test]
    fn concurrent_writes_have_their_own_sessions_and_later_ones_reuse_them() {
        let pool = OpPool::default();
        let (first, second) = (pool.take(), pool.take());
        assert_ne!(first.session, second.session);
        pool.release(first);
        assert_eq!(pool.take(), OpId { seq: 2, ..first });
        assert_eq!(pool.take().seq, 1);
    }
}
