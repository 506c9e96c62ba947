//! Calls that can exceed one frame or log entry, split into parts that fit.
use bocage_protocol::{
    cell::{Answer, Query, Write},
    codec,
    refusal::Code,
};

use super::{Error, Session, bytes, checked, definite, strange};

/// Queries or writes that a cell takes at once.
const BATCH_MAX: usize = 64;

/// Keys of one `get-many`, `set-many` or `delete-many`.
const KEYS_MAX: usize = 10_000;

/// Bytes of values that one `get-many` gives.
const GET_MANY_BYTES_MAX: usize = 16 << 20;
/// A `set-many` up to this size and [`BATCH_MAX`] keys is one log entry, and so atomic. A larger one is split.
const ATOMIC_BYTES_MAX: usize = 1_799 << 10;

impl Session {
    pub(super) async fn get_many(
        &mut self,
        store: &str,
        keys: Vec<String>,
    ) -> Result<Vec<(String, Option<Vec<u8>>)>, Error> {
        if keys.len() > KEYS_MAX {
            return Err(definite("a batch is limited to 10,000 keys"));
        }
        let get = |key: &String| Ok(Query::Get { store: store.to_owned(), key: checked(key.clone())? });
        let queries: Vec<Query> = keys.iter().map(get).collect::<Result<_, Error>>()?;
        let (mut values, mut at_once, mut room) = (Vec::new(), BATCH_MAX, GET_MANY_BYTES_MAX);
        while let Some(part) = queries[values.len()..].chunks(at_once).next() {
            let answers = match self.read(part.to_vec()).await {
                // A replica on another node rejects a read whose answers exceed a frame. One answer always fits.
                Err(refusal) if refusal.code == Code::Invalid && part.len() > 1 => {
                    at_once = part.len() / 2;
                    continue;
                }
                answers => answers?,
            };
            for answer in answers {
                let Answer::Value(value) = answer else { return Err(strange()) };
                let value = bytes(value);
                room = room
                    .checked_sub(value.as_ref().map_or(0, Vec::len))
                    .ok_or_else(|| definite("get-many returns at most 16 MiB; ask for fewer keys"))?;
                values.push(value);
            }
        }
        Ok(keys.into_iter().zip(values).collect())
    }

    pub(super) async fn put_many(&mut self, writes: Result<Vec<Write>, Error>) -> Result<(), Error> {
        let writes = writes?;
        if writes.len() > KEYS_MAX {
            return Err(definite("a batch is limited to 10,000 keys"));
        }
        let mut done = 0;
        while done < writes.len() {
            let mut size = 0;
            let fits = |write: &&Write| {
                size += codec::encode(write).len();
                size <= ATOMIC_BYTES_MAX
            };
            let count = writes[done..].iter().take(BATCH_MAX).take_while(fits).count().max(1);
            match self.put(writes[done..done + count].to_vec()).await {
                Err(error) if done > 0 => {
                    return Err(Error::Other(format!("indefinite: the batch failed after {done} keys: {error}")));
                }
                result => result?,
            }
            done += count;
        }
        Ok(())
    }

    /// For the interfaces whose cursor cannot hold a key. The size of an app's state bounds the result.
    pub(super) async fn all_keys(&mut self, store: &str) -> Result<Vec<String>, Error> {
        let (mut keys, mut cursor) = (Vec::new(), None);
        loop {
            let page = self.page(store.to_owned(), cursor).await?;
            keys.extend(page.keys);
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok(keys);
            }
        }
    }
}
