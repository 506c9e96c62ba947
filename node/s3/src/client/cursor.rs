//! Reads a range of rows in pages. It sees every row that exists throughout, but is not a snapshot.

use std::collections::VecDeque;

use super::Client;
use crate::{
    Data, Reply, Result, Row, error,
    wire::{self, Query, Stored},
};

/// Pages start small and double, because a listing with a delimiter skips most of each.
const PAGE_ROWS_MIN: u32 = 8;
/// Rows in one page of a scan.
const PAGE_ROWS_MAX: u32 = 512;

pub(crate) struct Cursor {
    client: Client,
    prefix: Row,
    after: Option<String>,
    page: VecDeque<(String, Data)>,
    limit: u32,
    has_more: bool,
}

impl Client {
    pub(crate) fn scan(&self, prefix: Row, after: Option<String>) -> Cursor {
        Cursor { client: self.clone(), prefix, after, page: VecDeque::new(), limit: PAGE_ROWS_MIN, has_more: true }
    }
}

impl Cursor {
    pub(crate) async fn next<T: Stored>(&mut self) -> Result<Option<(String, T)>> {
        while self.page.is_empty() && self.has_more {
            let query = Query::Scan { prefix: self.prefix.clone(), after: self.after.clone(), limit: self.limit };
            let Reply::Page { rows, next, .. } = self.client.query(query).await? else {
                return Err(error::unexpected());
            };
            (self.page, self.has_more, self.after) = (rows.into(), next.is_some(), next);
            self.limit = PAGE_ROWS_MAX.min(self.limit * 2);
        }
        self.page.pop_front().map(|(key, value)| Ok((key, wire::decode(&value.0)?))).transpose()
    }

    /// Moves past all keys that start with `prefix`.
    pub(crate) fn skip(&mut self, prefix: &str) {
        while self.page.pop_front_if(|(key, _)| key.starts_with(prefix)).is_some() {}
        if self.page.is_empty() {
            // Longer than any key, so that it sorts after all of them.
            self.after = self.after.take().max(Some(prefix.to_owned() + &"\u{10ffff}".repeat(256)));
            self.limit = PAGE_ROWS_MIN;
        }
    }
}
