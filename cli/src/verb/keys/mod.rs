//! `bocage keys`: change, recover and revoke keys, keep copies of them. What is said goes to one node, which tells the mesh.
pub(crate) mod card;
pub(super) mod backup;
mod handover;
mod kit;
pub(super) mod passphrase;
pub(crate) mod recover;
mod resolve;
pub(super) mod restore;
mod revoke;
mod rewrap;
mod rotate;
mod show;
mod subject;

use std::path::{Path, PathBuf};

use bocage_api::{
    keyfile::{KeyFile, KeyFileError, Kind},
    words::Code,
};
use bocage_client::{
    control::Control,
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
    target::Target,
};
use bocage_protocol::{
    codec,
    id::{NodeId, OperatorId, PartyId},
    identity::{Lineage, NodeCertificate, Signed, Standing},
};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Show a key file's owner, serial and recovery settings
    Show(show::Show),
    /// Replace an operator or tenant key and invalidate the old one
    Rotate(rotate::Rotate),
    /// Replace a lost or stolen key using a recovery kit or recovery keys
    Recover(recover::Recover),
    /// Let your present tenant key open the backups that were set with an earlier one
    Rewrap(rewrap::Rewrap),
    /// Revoke a node's certificates, removing it from the mesh
    Revoke(revoke::Revoke),
    /// Mark a node's equivocation as resolved, so that it can receive voters and leases again
    Resolve(resolve::Resolve),
    /// Add your logins, backup URLs and present key to your recovery kit
    Kit(kit::Kit),
    /// Write a passphrase-encrypted backup of a key, which for a tenant is also a recovery kit
    Backup(backup::Backup),
    /// Restore a key from a backup
    Restore(restore::Restore),
}

impl Keys {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Show(show) => show.run(at),
            Self::Rotate(rotate) => Box::pin(rotate.run(at)).await,
            Self::Recover(recover) => recover.run(at).await,
            Self::Rewrap(rewrap) => rewrap.run(at).await,
            Self::Revoke(revoke) => revoke.run(at).await,
            Self::Resolve(resolve) => resolve.run(at).await,
            Self::Kit(kit) => kit.run(at).await,
            Self::Backup(backup) => backup.run(at).await,
            Self::Restore(restore) => restore.run(at),
        }
    }
}

/// A key file, or what is wrong with it.
fn load(path: &Path) -> Result<KeyFile, Failure> {
    KeyFile::load_any(path).map_err(|error| match bocage_client::kit::read_if_kit(path) {
        Ok(Some(_)) => not_a_key_file(path),
        _ => no_key(&error),
    })
}

fn not_a_key_file(kit: &Path) -> Failure {
    Failure::new(Exit::Usage, "kit", format!("{} is a recovery kit", kit.display()))
        .next(format!("to replace a lost key with it: bocage keys recover --kit {}", kit.display()))
}

fn load_kind(path: &Path, kind: Kind) -> Result<KeyFile, Failure> {
    KeyFile::load(path, kind).map_err(|error| no_key(&error))
}

fn no_key(error: &KeyFileError) -> Failure {
    Failure::new(Exit::Unauthorised, "no-key", error.to_string())
}

/// The lineage of a party's key.
fn lineage_of(key: &KeyFile, path: &Path) -> Result<Lineage, Failure> {
    key.lineage().filter(|_| matches!(key.kind, Kind::Operator | Kind::Tenant)).ok_or_else(|| {
        let what = format!("{} contains a {:?} key; expected an operator or tenant key", path.display(), key.kind);
        let failure = Failure::new(Exit::Usage, "no-party", what);
        match key.kind {
            Kind::Node => failure.next(
                "to replace a node key, revoke the node (`bocage keys revoke NODE`) and create a new one (`bocage \
                 node init`)",
            ),
            Kind::Operator | Kind::Tenant | Kind::Recovery | Kind::Attestor => {
                failure.next("inspect the key: bocage keys show FILE")
            }
        }
    })
}

/// The node that is told: `--node`, else the folder's own if it runs, else this machine's, else a demo's. Over TCP `key`
/// signs.
fn control(at: &Invocation, folder: Option<&Path>, key: &KeyFile) -> Result<Control, Failure> {
    let runs = |path: &Path| path.join("control.sock").exists();
    let own = folders::node().ok().filter(|path| runs(path));
    let target = match (&at.node, folder.filter(|path| runs(path)), own) {
        (Some(node), ..) => node.clone(),
        (None, Some(folder), _) => Target::socket(folder),
        (None, None, Some(own)) => Target::socket(&own),
        (None, None, None) => Target::find(None)?,
    };
    Ok(at.control_at(target, Some(key.clone().into())))
}

/// What a node knows of a party's changes of keys; `None`: of none.
async fn known(control: &Control, party: PartyId) -> Result<Option<Lineage>, Failure> {
    let answer: bocage_api::node::Lineage = match control.get(&format!("/v1/keys/{party}")).await {
        Ok(answer) => answer,
        Err(failure) if failure.exit == Exit::NotFound => return Ok(None),
        Err(failure) => return Err(failure),
    };
    let nonsense =
        |why: String| Failure::new(Exit::Failed, "other-version", format!("cannot parse the node's response: {why}"));
    let bytes = data_encoding::BASE64.decode(answer.lineage.as_bytes()).map_err(|error| nonsense(error.to_string()))?;
    let lineage: Lineage = codec::decode("lineage", &bytes).map_err(|error| nonsense(error.to_string()))?;
    lineage.verify().map_err(nonsense)?;
    Ok(Some(lineage))
}

/// What a node knows that an operator has ruled about a node.
async fn ruling(control: &Control, operator: OperatorId, node: NodeId) -> Result<bocage_api::node::Ruling, Failure> {
    control.get(&format!("/v1/rulings/{operator}/{node}")).await
}

/// Whichever of two lineages of one party is in force.
fn stronger(one: Lineage, other: Option<Lineage>) -> Lineage {
    let Some(other) = other else { return one };
    match (one.descent(), other.descent()) {
        (Ok(ours), Ok(theirs)) if ours.against(&theirs) != Standing::Outranked => one,
        _ => other,
    }
}

/// The node folder that a key file lies in, if it lies in one.
fn folder_around(key: &Path) -> Option<PathBuf> {
    let folder = key.parent()?.parent()?;
    folder.join("bocage.toml").exists().then(|| folder.to_owned())
}

/// Of the one power that an operator's first key keeps when he has another.
fn warn_an_elector(at: &Invocation, key: &KeyFile) {
    if key.kind == Kind::Operator {
        at.say.step(format!(
            "If {} is an elector, anyone with the key listed in the charter can still cast their votes. Keep that \
             key until an amendment with the new key takes effect: bocage charter amend",
            key.name
        ));
    }
}

/// Certifies the nodes of these folders by `operator` and tells those that run. How many run.
pub(crate) async fn certify(at: &Invocation, folders: &[PathBuf], operator: &KeyFile) -> Result<usize, Failure> {
    let mut running = 0;
    for folder in folders {
        let signed = certify_directory(folder, operator)?;
        let socket = Target::socket(folder);
        if folder.join("control.sock").exists() {
            match at.control_at(socket, None).certificate(&signed).await {
                Ok(()) => running += 1,
                // A socket that a dead daemon left.
                Err(failure) if failure.code() == Code::NoNode => {}
                Err(failure) => return Err(failure),
            }
        }
    }
    Ok(running)
}

#[cfg(feature = "node")]
fn certify_directory(directory: &Path, operator: &KeyFile) -> Result<Signed<NodeCertificate>, Failure> {
    bocage_node::settings::Folder::certify(directory, operator, bocage_api::time::wall())
        .map_err(|error| Failure::new(Exit::Failed, "node-folder", error.to_string()))
}

#[cfg(not(feature = "node"))]
fn certify_directory(directory: &Path, _: &KeyFile) -> Result<Signed<NodeCertificate>, Failure> {
    let what = format!("the client cannot certify the node in {}", directory.display());
    Err(Failure::new(Exit::Usage, "full-build", what).next("with the full build, run: bocage node renew"))
}
