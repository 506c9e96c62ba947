//! A file for each deleted app, so that its data is erased on time even if its cell is gone by then.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::PathBuf,
    sync::Mutex,
};

use bocage_protocol::{
    app::Kind,
    cell::Description,
    id::{CellId, ContentHash, TenantId},
    time::Timestamp,
};
use bocage_task::{blocking, lock};
use serde::{Deserialize, Serialize};

use crate::{durable, time};

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tombstone {
    pub(crate) tenant: TenantId,
    pub(crate) due: Timestamp,
    /// The components and trees of its releases.
    pub(crate) contents: BTreeSet<ContentHash>,
    pub(crate) has_containers: bool,
    /// When this node finished erasing it.
    pub(crate) erased: Option<Timestamp>,
}

impl Tombstone {
    /// `None` for a live app.
    pub(crate) fn of(app: &Description) -> Option<Self> {
        Some(Self {
            tenant: app.tenant,
            due: if app.is_erased() { Timestamp(0) } else { app.kept_until()? },
            contents: app.releases.iter().filter_map(|it| Some(it.workload.stored()?.0)).collect(),
            has_containers: Kind::of_app(app) == Kind::Container,
            erased: None,
        })
    }
}

pub(crate) struct Tombstones {
    directory: PathBuf,
    all: Mutex<BTreeMap<CellId, Tombstone>>,
}

impl Tombstones {
    pub(super) fn open(directory: PathBuf) -> Self {
        let read = |file: fs::DirEntry| {
            Some((file.file_name().to_str()?.parse().ok()?, serde_json::from_slice(&fs::read(file.path()).ok()?).ok()?))
        };
        let all = fs::read_dir(&directory).into_iter().flatten().flatten().filter_map(read).collect();
        Self { directory, all: Mutex::new(all) }
    }

    pub(crate) fn get(&self, cell: CellId) -> Option<Tombstone> {
        lock(&self.all).get(&cell).cloned()
    }

    pub(crate) fn cells(&self, is_wanted: impl Fn(&Tombstone) -> bool) -> Vec<CellId> {
        lock(&self.all).iter().filter(|(_, it)| is_wanted(it)).map(|(cell, _)| *cell).collect()
    }

    /// Whether this node must not keep the app's data. `app` is its replica here, if there is one.
    pub(crate) fn is_due(&self, cell: CellId, app: Option<&Description>) -> bool {
        let passed = time::passed();
        app.map_or_else(|| self.get(cell).is_some_and(|it| it.due <= passed), |app| app.is_due_for_erasure(passed))
    }

    pub(crate) async fn set(&self, cell: CellId, tombstone: Option<Tombstone>) -> io::Result<()> {
        if self.get(cell) == tombstone {
            return Ok(());
        }
        let (directory, path) = (self.directory.clone(), self.directory.join(cell.to_string()));
        if let Some(tombstone) = tombstone {
            let text = serde_json::to_vec(&tombstone)?;
            blocking(move || fs::create_dir_all(directory).and_then(|()| durable::write(&path, text))).await?;
            lock(&self.all).insert(cell, tombstone);
        } else {
            lock(&self.all).remove(&cell);
            tokio::fs::remove_file(path).await?;
        }
        Ok(())
    }
}
