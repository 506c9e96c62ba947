//! `bocage attestor`: an attestor's key, and the electors' votes on whom the mesh trusts.

use std::path::PathBuf;

use bocage_api::{
    keyfile::{KeyFile, KeyFileError, Kind},
    roll::{Motion as Proposal, Roll},
    time::wall,
};
use bocage_client::{
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
    old_nodes::require_sovereignty,
    whose::is_id,
};
use bocage_protocol::{
    charter::{Matter, Motion, Papers},
    claims::{LABEL_BYTES_MAX, is_label},
    id::{AttestorId, ContentHash},
    identity::Signed,
};
use clap::{Args, Subcommand};
use serde_json::json;

use crate::{
    roll::{Elector, Known, attestors, ballot, read, tally, told},
    say::Results as _,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Attestor {
    /// Create a key for signing claims, and print its ID
    Create {
        /// Name stored in the key file
        #[arg(value_parser = label)]
        name: String,
        #[command(flatten)]
        key: AttestorKey,
    },
    /// List the charter's attestors
    List(Elector),
    /// Propose or support the appointment of an attestor (for electors)
    Appoint {
        /// Attestor ID
        id: AttestorId,
        /// Name to show with its claims
        #[arg(long, value_parser = label)]
        name: String,
        #[command(flatten)]
        elector: Elector,
    },
    /// Propose or support the dismissal of an attestor (for electors)
    Dismiss {
        /// Attestor name or ID
        attestor: String,
        #[command(flatten)]
        elector: Elector,
    },
}

#[derive(Debug, Args)]
pub(crate) struct AttestorKey {
    /// Attestor key file [default: `$XDG_CONFIG_HOME/bocage/attestor.key`]
    #[arg(long, value_name = "FILE")]
    attestor_key: Option<PathBuf>,
}

impl AttestorKey {
    fn path(&self) -> Result<PathBuf, Failure> {
        self.attestor_key.clone().map_or_else(|| Ok(folders::tenant_key()?.with_file_name("attestor.key")), Ok)
    }

    pub(crate) fn load(&self) -> Result<KeyFile, Failure> {
        KeyFile::load(&self.path()?, Kind::Attestor).map_err(|error| {
            Failure::new(Exit::Unauthorised, "no-key", error.to_string())
                .next("pass --attestor-key FILE, or create a key: bocage attestor create NAME")
        })
    }

    fn create(&self, at: &Invocation, name: &str) -> Result<(), Failure> {
        let (path, key) = (self.path()?, KeyFile::generate(Kind::Attestor, name, wall()));
        key.create(&path).map_err(|error| match error {
            KeyFileError::Exists(_) => Failure::new(Exit::Conflict, "exists", error.to_string())
                .next(format!("show its ID: bocage keys show {}", path.display())),
            _ => Failure::new(Exit::Failed, "io", error.to_string()),
        })?;
        let id = AttestorId(key.keys.public().0);
        at.say.step(format!("Wrote {}. Back it up: only this key can revoke its claims.", path.display()));
        at.say
            .result(&json!({ "attestor_id": id, "name": name, "file": path.to_string_lossy() }), |_| format!("{id}\n"));
        Ok(())
    }
}

pub(crate) fn label(text: &str) -> Result<String, String> {
    let problem = || format!("a name needs a letter or digit, and at most {LABEL_BYTES_MAX} bytes on one line");
    Some(text.trim()).filter(|it| is_label(it)).map(str::to_owned).ok_or_else(problem)
}

impl Attestor {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Create { name, key } => key.create(at, &name),
            Self::List(elector) => {
                at.say.result(&known(at, &elector).await?.roll.attestors, |all| attestors(all));
                Ok(())
            }
            Self::Appoint { id, name, elector } => {
                let known = known(at, &elector).await?;
                if known.roll.attestors.iter().any(|it| it.attestor_id == id.to_string()) {
                    return Err(Failure::new(Exit::Conflict, "appointed", format!("{id} is already an attestor")));
                }
                support(at, &elector, &known, (id, name), true).await
            }
            Self::Dismiss { attestor, elector } => {
                let known = known(at, &elector).await?;
                support(at, &elector, &known, find(&known.roll, &attestor)?, false).await
            }
        }
    }
}

async fn known(at: &Invocation, elector: &Elector) -> Result<Known, Failure> {
    let known = elector.known(at).await?;
    require_sovereignty(&known.control, "attestors").await?;
    Ok(known)
}

fn find(roll: &Roll, typed: &str) -> Result<(AttestorId, String), Failure> {
    let named = roll.attestors.iter().filter(|it| it.name == typed || is_id(&it.attestor_id, typed));
    let mut found = named.filter_map(|it| Some((it.attestor_id.parse().ok()?, it.name.clone())));
    let failure = match (found.next(), found.next()) {
        (Some(attestor), None) => return Ok(attestor),
        (None, _) => Failure::new(Exit::NotFound, "not-found", format!("the charter names no attestor {typed:?}")),
        _ => Failure::new(Exit::Usage, "attestor", format!("more than one attestor matches {typed:?}")),
    };
    Err(failure.next("list the attestors and their IDs: bocage attestor list"))
}

/// Votes for the open proposal with this effect that has the most support, or opens one.
async fn support(
    at: &Invocation,
    elector: &Elector,
    known: &Known,
    (id, name): (AttestorId, String),
    appointed: bool,
) -> Result<(), Failure> {
    let key = elector.elector_key(known)?;
    let title = format!("{} {name}", if appointed { "Appoint" } else { "Dismiss" });
    let matching = |proposal: &Proposal| {
        let signed = Signed::<Motion>::from(read::<Papers>(&proposal.papers).ok()?.statements.into_iter().next()?);
        let motion = signed.open().ok().filter(|it| it.charter == known.charter.hash())?;
        matches!(motion.matter, Matter::Attestor { id: about, appointed: effect, .. } if (about, effect) == (id, appointed))
            .then_some((proposal.yes.len(), signed))
    };
    let open = known.roll.motions.iter().filter(|it| it.effective_ms.is_none()).filter_map(matching);
    let motion = match open.max_by_key(|(votes, _)| *votes) {
        Some((_, motion)) => motion,
        None => known.motion(&key, Matter::Attestor { id, name, appointed }),
    };
    known.bring(vec![motion.envelope().clone(), ballot(&key, motion.hash(), true).envelope().clone()]).await?;
    let after = elector.known(at).await?;
    let proposal = after.find_motion(&ContentHash(motion.hash()).to_string())?;
    at.say.done(&tally(proposal), told(&title, proposal));
    Ok(())
}
