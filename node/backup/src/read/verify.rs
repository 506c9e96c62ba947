//! Checks that entries can be restored.
use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};

use super::{Place, Reader};
use crate::{
    Entry, Error, Result,
    error::ALTERED,
    pack::{Chunk, Pack},
    store::TRANSFERS,
};

impl Reader {
    /// Decrypts and hashes every chunk, and reads each pack once however many entries share it.
    ///
    /// Returns each entry's problems, in the order of `entries`. It fails only if the service does.
    pub async fn verify(&self, entries: &[Entry]) -> Result<Vec<Vec<Error>>> {
        let mut problems = vec![Vec::new(); entries.len()];
        let mut needed = BTreeMap::<Place, BTreeSet<Chunk>>::new();
        self.each_pack(entries, &mut problems, |place, pack| {
            needed.entry(place).or_default().extend(pack.chunks);
            None
        })
        .await?;

        let mut checks = stream::iter(needed)
            .map(|(place, chunks)| async move {
                let bad =
                    self.fetch(&place, Vec::from_iter(chunks), |chunk, plain| plain.is_none().then_some(chunk)).await;
                (place, bad.map(|bad| bad.into_iter().flatten().collect::<BTreeSet<_>>()))
            })
            .buffer_unordered(TRANSFERS);
        let mut damage = BTreeMap::new();
        while let Some((place, bad)) = checks.next().await {
            match bad {
                Ok(bad) if bad.is_empty() => {}
                Err(error) if !error.is_unreadable() => return Err(error),
                bad => drop(damage.insert(place, bad)),
            }
        }

        // Damage is rare, so reading the indexes again is better than holding them all.
        if !damage.is_empty() {
            self.each_pack(entries, &mut problems, |place, pack| match damage.get(&place)? {
                Ok(bad) => {
                    pack.chunks.iter().any(|chunk| bad.contains(chunk)).then(|| Error::damaged(place.object, ALTERED))
                }
                Err(error) => Some(error.clone()),
            })
            .await?;
        }
        Ok(problems)
    }

    async fn each_pack(
        &self,
        entries: &[Entry],
        problems: &mut [Vec<Error>],
        mut visit: impl FnMut(Place, Pack) -> Option<Error>,
    ) -> Result<()> {
        let mut indexes =
            stream::iter(0..entries.len()).map(|at| self.index(&entries[at])).buffered(TRANSFERS).enumerate();
        while let Some((at, index)) = indexes.next().await {
            match index {
                Ok(packs) => problems[at]
                    .extend(packs.into_iter().filter_map(|pack| visit(Place::of(&entries[at], &pack), pack))),
                Err(error) if error.is_unreadable() => problems[at] = vec![error],
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn index(&self, entry: &Entry) -> Result<Vec<Pack>> {
        let (contents, listed) = tokio::try_join!(self.load(entry), self.archive.packs(entry))?;
        let agree = contents.packs.iter().filter_map(Pack::object).eq(listed);
        if agree { Ok(contents.packs) } else { Err(Error::damaged(entry.name, ALTERED)) }
    }
}
