//! Replaces volumes with those of a replay.
use std::{collections::BTreeMap, io::Read, sync::Arc};

use bocage_task::try_blocking;

use super::Group;
use crate::{
    Error, Result, Snapshot,
    batch::{BLOCK, Header, Key, files_max},
    codec::decode,
    replay::reader::Reader,
};

impl Group {
    pub(crate) async fn load(
        self: &Arc<Self>,
        input: impl Read + Send + 'static,
        until_ms: Option<u64>,
        only: Option<String>,
    ) -> Result<Snapshot> {
        let reader = try_blocking(move || Reader::open(input, until_ms)).await?;
        let control = self.current_view().await?.control.clone();
        let (listed, mut sizes) = (control.listed(), BTreeMap::new());
        for (name, volume) in &listed {
            if reader.volumes.contains_key(name) && only.as_ref().is_none_or(|only| only == name) {
                sizes.insert(name.clone(), control.limit(name, *volume));
            }
        }
        if sizes.is_empty() {
            let lead = only.map(|name| format!("cannot restore {name:?}: ")).unwrap_or_default();
            return Err(Error::NotFound(format!(
                "{lead}the backup has the volumes {:?}, and the app has {:?}\nChoose or deploy one that is in both.",
                reader.volumes.keys(),
                listed.keys()
            )));
        }
        self.replace(sizes.clone(), move |overlay, staged| {
            reader.run(true, |name, batch| {
                let Some(size) = sizes.get(name) else { return Ok(()) };
                // A header precedes the data that it counts.
                if let Some(Some(row)) = batch.rows.get(&Key::header(0)) {
                    let header: Header = decode(&row.0)?;
                    let files = if header.files > files_max(*size) { header.files } else { 0 };
                    check_fit(name, header.blocks.max(files).saturating_mul(BLOCK), *size)?;
                }
                overlay.push(batch.moved_to(staged[name].tree)).or(Err(Error::Fenced))
            })?;
            // The headers may be false. Replicas then refuse all but the first batch beyond the size.
            overlay.sync()?;
            sizes.iter().try_for_each(|(name, size)| check_fit(name, overlay.store.used(staged[name].tree)?, *size))
        })
        .await
    }
}

fn check_fit(name: &str, needed: u64, size: u64) -> Result<()> {
    if needed <= size {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "the backup of volume {name:?} needs at least {} MiB, and the volume has {} MiB\nExtend the volume first.",
        needed.div_ceil(1 << 20),
        size >> 20
    )))
}
