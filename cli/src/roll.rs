//! The charter, members and motions as a node tells them, and what an operator signs about them, at home with his own key.
use std::path::{Path, PathBuf};

use bocage_api::{
    keyfile::{KeyFile, Kind},
    roll::{Attestor, Motion as MotionShown, Operator, Roll},
    time::wall,
};
use bocage_client::{
    control::Control,
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
    whose::{Whose, is_id},
};
use bocage_protocol::{
    charter::{Ballot, Charter, Matter, Motion, Papers, Seat},
    codec,
    id::ContentHash,
    identity::{Envelope, Founding, Signed},
};
use clap::Args;
use data_encoding::BASE64;

/// The operator key to sign with, and the node to submit through.
#[derive(Clone, Debug, Args)]
pub(crate) struct Elector {
    /// Node directory [default: `$XDG_DATA_HOME/bocage/node`]
    #[arg(long, value_name = "DIR", env = "BOCAGE_DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Operator key file [default: keys/operator.key in the node directory]
    #[arg(long, value_name = "FILE")]
    pub(crate) operator_key: Option<PathBuf>,
}

/// A mesh's roll, read by somebody who may sign.
pub(crate) struct Known {
    pub(crate) control: Control,
    pub(crate) roll: Roll,
    pub(crate) charter: Charter,
    #[cfg_attr(not(feature = "node"), expect(dead_code, reason = "only hosters' commands use it"))]
    pub(crate) founding: Founding,
}

impl Elector {
    pub(crate) fn control(&self, at: &Invocation) -> Result<Control, Failure> {
        Whose { dir: self.dir.clone(), operator_key: self.operator_key.clone() }.control(at)
    }

    fn key_path(&self) -> Result<PathBuf, Failure> {
        match &self.operator_key {
            Some(path) => Ok(path.clone()),
            None => Ok(self.dir.clone().map_or_else(folders::node, Ok)?.join("keys/operator.key")),
        }
    }

    /// The operator's key.
    pub(crate) fn key(&self) -> Result<KeyFile, Failure> {
        KeyFile::load(&self.key_path()?, Kind::Operator).map_err(|error| {
            Failure::new(Exit::Unauthorised, "no-key", error.to_string())
                .next("pass --operator-key FILE, or the node directory with --dir DIR")
        })
    }

    /// What the node knows.
    pub(crate) async fn known(&self, at: &Invocation) -> Result<Known, Failure> {
        let control = self.control(at)?;
        let roll: Roll = control.get("/v1/roll").await?;
        let (Some(charter), Some(founding)) = (&roll.charter, &roll.founding) else {
            return Err(Failure::new(
                Exit::Conflict,
                "no-charter",
                "this node has not received the mesh's charter yet",
            )
            .next("check that it is connected to peers: bocage node status"));
        };
        let (charter, founding) = (read(&charter.document)?, read(founding)?);
        Ok(Known { control, roll, charter, founding })
    }

    /// The key of an elector under the charter in force. That may know him by an earlier one, which lies beside whichever he has now.
    pub(crate) fn elector_key(&self, known: &Known) -> Result<KeyFile, Failure> {
        let key = self.key()?;
        let genesis = key.genesis().expect("an operator's key file has a genesis");
        let seats = &known.charter.electorate;
        if seats.iter().any(|seat| seat.names(&genesis)) {
            let path = self.key_path()?;
            let votes = |key: &KeyFile| seats.contains(&Seat::new(&genesis, key.keys.public()));
            let voting = std::iter::once(key).chain(KeyFile::retired(&path)).find(votes);
            return voting.ok_or_else(|| no_voting_key(&genesis.name, &path));
        }
        let electors: Vec<_> = seats.iter().map(Seat::name).collect();
        let what =
            format!("{} is not an elector of this mesh; the electors are: {}", genesis.name, electors.join(", "));
        Err(Failure::new(Exit::Unauthorised, "no-elector", what)
            .next("ask an elector to do this, or to add you to the charter: bocage charter amend"))
    }

    /// Casts this elector's ballot on a motion: the motion as it stands then.
    pub(crate) async fn cast(
        &self,
        at: &Invocation,
        known: &Known,
        id: &str,
        yes: bool,
    ) -> Result<MotionShown, Failure> {
        let key = self.elector_key(known)?;
        known.vote(&id_of(id)?, &key, yes).await?;
        self.known(at).await?.find_motion(id).cloned()
    }
}

impl Known {
    /// A motion under the charter in force, opened by `key`.
    pub(crate) fn motion(&self, key: &KeyFile, matter: Matter) -> Signed<Motion> {
        let motion = Motion { mesh: self.charter.mesh, charter: self.charter.hash(), matter, made: wall() };
        Signed::seal(&key.keys, &motion)
    }

    /// Brings papers to the node.
    pub(crate) async fn bring(&self, statements: Vec<Envelope>) -> Result<(), Failure> {
        self.control.papers(&Papers { statements, founding: None }).await
    }

    /// The motion of this id, or the beginning of one.
    pub(crate) fn find_motion(&self, id: &str) -> Result<&MotionShown, Failure> {
        let mut found = self.roll.motions.iter().filter(|motion| !id.is_empty() && motion.id.starts_with(id));
        match (found.next(), found.next()) {
            (Some(motion), None) => Ok(motion),
            (Some(_), Some(_)) => {
                Err(Failure::new(Exit::Usage, "motion", format!("more than one proposal ID starts with {id}")))
            }
            (None, _) => Err(Failure::new(Exit::NotFound, "not-found", format!("proposal {id} not found"))
                .next("list proposals with `bocage charter show` or `bocage operator requests`")),
        }
    }

    /// The operator of this name or id.
    pub(crate) fn find_operator(&self, who: &str) -> Result<&Operator, Failure> {
        let mut found = self.roll.operators.iter().filter(|it| it.name == who || is_id(&it.operator_id, who));
        match (found.next(), found.next()) {
            (Some(operator), None) => Ok(operator),
            (Some(_), Some(_)) => {
                Err(Failure::new(Exit::Usage, "operator", format!("more than one operator is named {who}"))
                    .next("use the operator ID from: bocage operator list --output json"))
            }
            (None, _) => Err(Failure::new(Exit::NotFound, "not-found", format!("operator {who} not found"))
                .next("list operators: bocage operator list")),
        }
    }
}

fn no_voting_key(name: &str, path: &Path) -> Failure {
    let path = path.display();
    let what = format!("the charter's key for {name} matches neither {path} nor a retired key next to it");
    Failure::new(Exit::Unauthorised, "no-key", what).next(format!(
        "restore that key as {path}.retired-0 (or the next free number); if it is lost, ask the other electors to \
         register your current key: bocage charter amend"
    ))
}

/// A ballot on a motion.
pub(crate) fn ballot(key: &KeyFile, motion: [u8; 32], yes: bool) -> Signed<Ballot> {
    let elector = Seat::new(&key.genesis().expect("an operator's key file has a genesis"), key.keys.public()).id();
    Signed::seal(&key.keys, &Ballot { motion, elector, yes, at: wall() })
}

/// A motion's id as text.
pub(crate) fn id_of(text: &str) -> Result<[u8; 32], Failure> {
    let id: Result<ContentHash, _> = text.parse();
    id.map(|id| id.0).map_err(|error| Failure::new(Exit::Usage, "motion", error.to_string()))
}

/// CBOR in base64, as the control API sends documents.
pub(crate) fn read<T: for<'b> minicbor::Decode<'b, ()>>(text: &str) -> Result<T, Failure> {
    let wrong = |why: String| {
        Failure::new(Exit::Failed, "other-version", format!("cannot parse the node's response: {why}"))
            .next("compare the CLI's version (`bocage --version`) with the node's (GET /version)")
    };
    let bytes = BASE64.decode(text.as_bytes()).map_err(|error| wrong(error.to_string()))?;
    codec::decode("document", &bytes).map_err(|error| wrong(error.to_string()))
}

/// A request whose invite does not count, and that no elector wants: whoever made it was told so, and is gone.
pub(crate) fn is_void(motion: &MotionShown) -> bool {
    motion.yes.is_empty() && void_invite(motion).is_some()
}

/// Why its invite does not count, if it has one that does not.
fn void_invite(motion: &MotionShown) -> Option<&str> {
    motion.invite.as_deref().filter(|invite| matches!(*invite, "used" | "expired"))
}

/// How a motion stands, in a few words.
pub(crate) fn stands(motion: &MotionShown, now_ms: u64) -> String {
    match motion.effective_ms {
        None if motion.overtaken => "overtaken".to_owned(),
        Some(at) if at <= now_ms => "passed".to_owned(),
        Some(at) => format!("passed, effective {}", crate::say::time(at)),
        None => {
            let invite = void_invite(motion).map(|why| format!(", invite {why}")).unwrap_or_default();
            format!("{} of {}{invite}", motion.yes.len(), motion.needed)
        }
    }
}

/// Names, in one line.
pub(crate) fn names(parties: &[bocage_api::roll::Party]) -> String {
    parties.iter().map(|party| party.name.as_str()).collect::<Vec<_>>().join(", ")
}

/// How the ballots on a motion stand, as a document.
pub(crate) fn tally(motion: &MotionShown) -> serde_json::Value {
    let MotionShown { id, yes, needed, effective_ms, .. } = motion;
    serde_json::json!({ "motion": id, "yes": yes.len(), "needed": needed, "effective_ms": effective_ms })
}

/// The same in words, with those that were not heard while that matters.
pub(crate) fn told(about: &str, motion: &MotionShown) -> String {
    let unheard = match (motion.effective_ms, names(&motion.silent)) {
        (None, silent) if !silent.is_empty() => format!(" Not voted yet: {silent}."),
        _ => String::new(),
    };
    format!("{about}: {}.{unheard}", stands(motion, wall().0))
}

/// The charter's attestors as a table.
pub(crate) fn attestors(all: &[Attestor]) -> String {
    crate::say::table(["ATTESTOR", "ID"], all.iter().map(|it| [it.name.clone(), it.attestor_id.clone()]))
}
