//! `bocage keys show`: whose key a file holds.
use std::path::{Path, PathBuf};

use bocage_api::keyfile::Kind;
use bocage_client::{
    failure::Failure,
    folders,
    invocation::Invocation,
    kit::{self, Kit},
};
use bocage_protocol::id::AttestorId;
use clap::Args;
use serde_json::json;

use super::{card, load};
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Show {
    /// Key file or recovery kit [default: your tenant key]
    file: Option<PathBuf>,
}

impl Show {
    pub(super) fn run(self, at: &Invocation) -> Result<(), Failure> {
        let path = self.file.or_else(|| at.key.clone()).map_or_else(folders::tenant_key, Ok)?;
        let key = match load(&path) {
            Ok(key) => key,
            Err(failure) => {
                show_kit(at, &path, &kit::read_if_kit(&path)?.ok_or(failure)?);
                return Ok(());
            }
        };
        let genesis = key.genesis();
        let party = genesis.as_ref().map(|genesis| genesis.party_id().to_string());
        let node = (key.kind == Kind::Node).then(|| key.keys.node().to_string());
        let attestor = (key.kind == Kind::Attestor).then(|| AttestorId(key.keys.public().0).to_string());
        let (recovery, threshold) = genesis.map_or((0, 0), |genesis| (genesis.recovery.len(), genesis.threshold));
        let kind = format!("{:?}", key.kind).to_lowercase();
        let card = card::of(&key);
        let said = json!({
            "card": card, "file": path, "kind": kind, "name": key.name, "party": party, "node": node,
            "serial": key.successions.len(), "recovery_keys": recovery, "threshold": threshold, "attestor": attestor,
        });
        at.say.result(&said, |_| {
            let row = |name: &str, value: String| [name.to_owned(), value];
            let mut rows = vec![row("kind", kind.clone())];
            rows.extend(party.clone().or(node).or(attestor).map(|id| row("id", id)));
            rows.extend((!key.name.is_empty()).then(|| row("name", key.name.clone())));
            if party.is_some() {
                rows.push(row("serial", format!("{} (number of key rotations)", key.successions.len())));
                rows.push(row(
                    "recovery",
                    match recovery {
                        0 => "none (the key cannot be recovered if lost or stolen)".to_owned(),
                        _ => format!("{threshold} of {recovery} recovery keys required"),
                    },
                ));
            }
            rows.extend(card.clone().map(|card| row("card", card)));
            say::table(["", ""], rows).trim_start_matches('\n').to_owned()
        });
        Ok(())
    }
}

fn show_kit(at: &Invocation, path: &Path, kit: &Kit) {
    let [tenant_keys, recovery_keys] = [Kind::Tenant, Kind::Recovery].map(|kind| kit.keys_of(kind).count());
    let endpoints = kit::logins_in(kit).into_iter().flat_map(|login| login.access.endpoints);
    let endpoints: Vec<String> = endpoints.map(|endpoint| format!("https://{}", endpoint.address)).collect();
    let backups: Vec<&String> = kit.backups.iter().map(|backup| &backup.url).collect();
    let result = json!({
        "file": path, "kind": "kit", "party": kit.tenant, "tenant_keys": tenant_keys, "recovery_keys": recovery_keys,
        "endpoints": endpoints, "backups": backups,
    });
    let keys = [say::counted(tenant_keys, "tenant key"), say::counted(recovery_keys, "recovery key")];
    let mut rows = vec![("kind", "kit".to_owned()), ("id", kit.tenant.to_string()), ("holds", keys.join(", "))];
    rows.extend(endpoints.iter().map(|endpoint| ("endpoint", endpoint.clone())));
    rows.extend(kit.backups.iter().map(|backup| ("backups", format!("{} of {}", backup.url, backup.app))));
    at.say.result(&result, |_| say::fields(&rows));
}
