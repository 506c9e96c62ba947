//! `bocage keys rotate`: a new key in the place of the current one. Made anew at any point it was broken off: the new key
//! lies beside the old one until a node was told.
use std::path::{Path, PathBuf};

use bocage_api::{
    keyfile::{KeyFile, Kind},
    time::wall,
};
use bocage_client::{
    control::Control,
    failure::{Exit, Failure},
    folders::{self, beside},
    invocation::Invocation,
    tenant::Tenant,
};
use bocage_protocol::{identity::Lineage, record::KeyWord};
use clap::Args;
use serde_json::json;

use super::{certify, control, folder_around, handover, known, lineage_of, load, no_key, stronger, warn_an_elector};
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage keys rotate                                         rotate your tenant key
  bocage keys rotate NODE/keys/operator.key                  rotate an operator key and renew that node's certificate
  bocage keys rotate operator.key --dir NODE1 --dir NODE2    the same, for several nodes

Nodes on other machines need a certificate from the new key to rejoin the mesh. Copy the new key file
to each one and run: bocage node renew --operator-key FILE")]
pub(crate) struct Rotate {
    /// Operator or tenant key file [default: your tenant key]
    file: Option<PathBuf>,
    /// Directory of a node whose certificate to renew (repeatable) [default: the one containing the key file]
    #[arg(long = "dir", value_name = "DIR")]
    dirs: Vec<PathBuf>,
}

pub(super) struct Replaced {
    pub(super) next: KeyFile,
    /// Where the old key file is now.
    pub(super) retired: PathBuf,
    /// Nodes that got their new certificate while they ran.
    pub(super) running: usize,
}

impl Rotate {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let path = self.file.or_else(|| at.key.clone()).map_or_else(folders::tenant_key, Ok)?;
        let old = load(&path)?;
        let party = lineage_of(&old, &path)?.genesis.party_id();
        let mut dirs = self.dirs;
        if old.kind == Kind::Operator && dirs.is_empty() {
            dirs.extend(folder_around(&path));
        }
        // The mesh refuses the old key if an interrupted command has published the new one.
        let signer = unfinished(&path, &old)?.unwrap_or_else(|| old.clone());
        let control = control(at, dirs.first().map(PathBuf::as_path), &signer)?;
        let known = known(&control, party).await?;
        let Replaced { next, retired, running } = publish(at, &path, &old, &control, known, &dirs).await?;
        let serial = next.successions.len();
        let said = json!({
            "party": party, "serial": serial, "key": path, "retired": retired,
            "certified": dirs.len(), "told_running": running,
        });
        let mut lines = vec![format!("Rotated the key of {} (serial {serial}): {}.", old.name, path.display())];
        if !dirs.is_empty() {
            let nodes = say::counted(dirs.len(), "node");
            lines.push(format!("Renewed certificates for {nodes} ({running} applied immediately)."));
        }
        if old.kind == Kind::Tenant {
            lines.push(format!("The old key is retired, and kept as {} to decrypt older exports.", retired.display()));
            let tenant = Tenant::of(path, next);
            let control = at.control_at(control.target, Some(tenant.signer()));
            lines.extend(Box::pin(handover::after_change(at, control, &tenant, &[])).await);
        } else {
            warn_an_elector(at, &next);
            lines.push(format!("The old key is retired, and kept as {}.", retired.display()));
            lines.push(format!("Back up the new key: bocage keys backup {}", path.display()));
        }
        at.say.done(&said, lines.join("\n  "));
        Ok(())
    }
}

/// The successor of `old` that an interrupted command has left beside it.
pub(super) fn unfinished(path: &Path, old: &KeyFile) -> Result<Option<KeyFile>, Failure> {
    let next_path = beside(path, ".next");
    let next = next_path.exists().then(|| load(&next_path)).transpose()?;
    if next.as_ref().is_some_and(|next| next.genesis() != old.genesis()) {
        let what = format!("{} is an unfinished change of another identity's key", next_path.display());
        return Err(Failure::new(Exit::Conflict, "exists", what).next("move it elsewhere, and repeat the command"));
    }
    Ok(next)
}

/// Publishes a successor of `old`, and puts it at `path`. `known` is the key history of the node at `asked`.
pub(super) async fn publish(
    at: &Invocation,
    path: &Path,
    old: &KeyFile,
    asked: &Control,
    known: Option<Lineage>,
    dirs: &[PathBuf],
) -> Result<Replaced, Failure> {
    let (lineage, next_path) = (lineage_of(old, path)?, beside(path, ".next"));
    let next = unfinished(path, old)?.map_or_else(|| made(old, &lineage, &next_path), Ok)?;
    let next_lineage = lineage_of(&next, &next_path)?;
    if stronger(next_lineage.clone(), Some(stronger(lineage, known))) != next_lineage {
        let what = "this key has already been replaced by a rotation or recovery";
        return Err(Failure::new(Exit::Conflict, "replaced", what)
            .next("use the newer key file; if you did not replace the key, run: bocage keys recover"));
    }
    let running = certify(at, dirs, &next).await?;
    let control = at.control_at(asked.target.clone(), Some(next.clone().into()));
    control.tell(&KeyWord::Lineage(next_lineage)).await?;
    let retired = KeyFile::replace(path, &next_path, old.successions.len() as u64).map_err(|error| no_key(&error))?;
    Ok(Replaced { next, retired, running })
}

fn made(old: &KeyFile, lineage: &Lineage, path: &Path) -> Result<KeyFile, Failure> {
    let keys = KeyFile::generate(old.kind, &old.name, old.created).keys;
    let refuse = |error: bocage_protocol::identity::LineageError| {
        Failure::new(Exit::Failed, "lineage", format!("cannot rotate the key: {error}"))
    };
    let lineage = lineage.succeed(&old.keys, &keys, wall()).map_err(refuse)?;
    let genesis = old
        .signed_genesis()
        .ok_or_else(|| Failure::new(Exit::Failed, "lineage", "the key file has no genesis record"))?;
    let next = old.next(keys, genesis, lineage);
    next.create(path).map_err(|error| no_key(&error))?;
    Ok(next)
}
