//! Since when the apps that have a replica here claim their domains, as their cells said last. It is on disk, for bindings are not: after
//! a power cut of all nodes nobody else knows who was first.
use std::collections::BTreeMap;

use super::Output;
use crate::{
    codec::{self, Blob},
    id::CellId,
    kept::{self, key_of},
    machine::Outbox,
    time::Timestamp,
};

const PREFIX: &[u8] = b"claimed/";

/// See the module. Of each app at most [`crate::cell::DOMAINS_MAX`].
#[derive(Debug, Default)]
pub(super) struct Claimed {
    by_cell: BTreeMap<CellId, BTreeMap<String, Timestamp>>,
}

impl Claimed {
    /// As it was kept.
    pub(super) fn open(keyed: &BTreeMap<Blob, Blob>) -> Self {
        Self { by_cell: kept::by_cell(keyed, PREFIX) }
    }

    pub(super) fn since(&self, cell: CellId, domain: &str) -> Option<Timestamp> {
        self.by_cell.get(&cell)?.get(domain).copied()
    }

    /// An app claims a domain since then, or no more: written down if it is news.
    pub(super) fn note(&mut self, outbox: &mut Outbox<Output>, cell: CellId, domain: &str, since: Option<Timestamp>) {
        if self.since(cell, domain) == since {
            return;
        }
        let claims = self.by_cell.entry(cell).or_default();
        match since {
            Some(since) => drop(claims.insert(domain.to_owned(), since)),
            None => drop(claims.remove(domain)),
        }
        if claims.is_empty() {
            return self.forget(outbox, cell);
        }
        outbox.push(Output::Keep { key: key_of(PREFIX, cell), value: Some(codec::encode(claims)) });
    }

    /// The replica here is gone.
    pub(super) fn forget(&mut self, outbox: &mut Outbox<Output>, cell: CellId) {
        if self.by_cell.remove(&cell).is_some() {
            outbox.push(Output::Keep { key: key_of(PREFIX, cell), value: None });
        }
    }
}
