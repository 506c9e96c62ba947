//! No two apps hold the same public TCP port.

use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    app::{Record as _, ports::Ports},
    cell::Description,
    id::CellId,
};

/// The newest record of each app that any node has seen, with its version.
#[derive(Debug, Default)]
pub(crate) struct Owners(BTreeMap<CellId, (u64, BTreeSet<u16>)>);

impl Owners {
    pub(crate) fn observe(&mut self, app: &Description) -> Result<(), String> {
        let version = app.annotation(Ports::KEY).map_or(0, |it| it.version);
        if self.0.get(&app.cell).is_some_and(|(known, _)| *known >= version) {
            return Ok(());
        }
        self.0.insert(app.cell, (version, Ports::of(app).numbers().collect()));
        let mut seen = BTreeSet::new();
        let shared = self.0.values().flat_map(|(_, ports)| ports).find(|port| !seen.insert(**port));
        shared.map_or(Ok(()), |port| Err(format!("two apps have port {port}")))
    }
}
