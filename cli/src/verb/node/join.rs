//! `bocage node join INVITE`: from an empty machine, or from a node that `node init` made, to a member of a mesh. It runs the
//! node, asks to be admitted, and waits until others count it; or it leaves nothing behind, and says why.
//!
//! With addresses instead of an invite it tells a node that is a member already whom to dial first.
use std::{
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};

use bocage_api::{
    keyfile::{KeyFile, Kind},
    roll::Roll,
    time::wall,
};
use bocage_client::{
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
};
use bocage_node::{
    daemon::Daemon,
    handle::Ask,
    settings::{Entry, Folder as NodeFolder, Settings, SettingsError},
};
use bocage_protocol::{
    charter::{BadToken, CaseShown, Counted, RollShown},
    command::{Command, NodeStatus, Reply},
    id::{ContentHash, MeshId, OperatorId},
    reach::CLOCK_OFF_MAX,
};
use clap::Args;
use serde_json::json;

use super::{
    Folder,
    attempt::Attempt,
    edit,
    init::refused,
    make::{self, LOCAL_ZONE, Make},
    run::{self, Run},
};
use crate::{
    say::{self, Results as _},
    verb::mesh::invitation::Invitation,
};

/// What an invite begins with.
const INVITE: &str = "bocage-invite-";
/// A sponsor whose invite counts, and who is not enough, is waited for so long before others are named.
const PENDING: Duration = Duration::from_secs(3);
/// Between two looks.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage node join bocage-invite-1.… --name birch --jurisdiction DE --site cellar    create a node and join
  bocage node join bocage-invite-1.… --run                                           join, then run the node
  bocage node join /ip4/203.0.113.7/udp/4001/quic-v1/p2p/PEER --mesh ID              add a bootstrap address")]
pub(crate) struct Join {
    /// An invite, or bootstrap addresses ending in /p2p/PEER if the node is already a member
    #[arg(required = true, value_name = "INVITE|ADDR")]
    what: Vec<String>,
    /// Fail unless the mesh has this ID
    #[arg(long, value_name = "ID")]
    mesh: Option<MeshId>,
    #[command(flatten)]
    folder: Folder,
    /// Run the node after joining
    #[arg(long)]
    run: bool,
    /// Seconds to wait for admission
    #[arg(long, default_value = "60", value_name = "SECONDS", value_parser = crate::quantity::seconds)]
    wait: Duration,
    #[command(flatten)]
    make: Make,
}

impl Join {
    pub(super) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        match &self.what[..] {
            [invite] if invite.starts_with(INVITE) => self.with_invite(at),
            _ => self.with_addresses(at),
        }
    }

    fn with_invite(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let Invitation { token, zone } = Invitation::parse(&self.what[0]).map_err(|error| bad_token(&error))?;
        let invite = token.usable(wall()).map_err(|error| bad_token(&error))?;
        if let Some(mesh) = self.mesh.filter(|mesh| *mesh != invite.mesh) {
            let what = format!("this invite is for mesh {} ({}), not {mesh}", invite.mesh, token.founding.name);
            return Err(Failure::new(Exit::Conflict, "other-mesh", what).next("ask for an invite to the intended mesh"));
        }
        let (path, flag) = (self.folder.for_writing()?, self.folder.flag());
        Attempt::clean_up(&path);
        let made = self.may_join(&path, &flag, invite.mesh)?;
        let attempt = Attempt::begin(&path)?;
        let operator = self.operator(&path, &flag, made)?;
        let genesis = operator.genesis().expect("an operator's key file has a genesis");
        // A founder is a member: it only needs to know where the others are.
        let is_founder = token.founding.operators.contains(&genesis);
        let request = (!is_founder).then(|| token.request(&operator.keys, &genesis, wall())).transpose();
        let request = request.map_err(|error| bad_token(&error))?;
        let entry = Entry { mesh: invite.mesh, founding: Some(token.founding.clone()), request };
        NodeFolder::enter(&path, &entry, &operator, wall()).map_err(|error| refused(&error, &flag))?;
        edit::mesh(&path, invite.mesh, &token.addresses)?;
        adopt_zone(&path, &flag, zone.as_deref())?;
        let (wait, start) = (self.wait, self.folder.start_command());
        let runtime = run::runtime()?;
        let mesh = token.founding.name.clone();
        let came = runtime.block_on(be_admitted(&path, &flag, genesis.operator(), wait, at))?;
        drop(runtime);
        attempt.succeeded();
        let said = json!({ "dir": path, "mesh": invite.mesh, "operator_id": genesis.operator(), "member": came.member,
            "missing": came.missing, "seconds": came.took.as_secs_f64() });
        if !came.member {
            let missing = came.missing.join(", ");
            at.say.done(
                &said,
                format!(
                    "Requested to join {mesh}: {} of {} votes received. Not voted yet: {missing}.\nElectors approve \
                     it with: bocage operator admit {}\nStart the node now, and it will host apps once admitted: \
                     {start}",
                    came.ballots, came.needed, genesis.name
                ),
            );
            let what = format!("the request to join has {} of {} votes", came.ballots, came.needed);
            return Err(Failure::explained(Exit::Partial, "pending", what)
                .next(format!("ask the electors to run: bocage operator admit {}", genesis.name)));
        }
        at.say.step(format!("{} joined {mesh} in {:.1} s.", genesis.name, came.took.as_secs_f64()));
        if self.run {
            return Run::of(self.folder).run(at);
        }
        at.say.done(&said, format!("Run the node: {start}"));
        Ok(ExitCode::SUCCESS)
    }

    /// Whether the folder holds a node that may join; whether there is one at all. Nothing is changed.
    fn may_join(&self, path: &Path, flag: &str, mesh: MeshId) -> Result<bool, Failure> {
        let settings = match Settings::read(path) {
            Ok(settings) => settings,
            Err(SettingsError::Missing(_)) => return Ok(false),
            Err(error) => return Err(refused(&error, flag)),
        };
        if let Some(id) = settings.mesh.id {
            let what = format!("the node in {} already belongs to mesh {id}", path.display());
            let next = if id == mesh {
                format!("no invite is needed; start it with: bocage node run{flag}")
            } else {
                "use another directory: bocage node join INVITE --dir OTHER".to_owned()
            };
            return Err(Failure::new(Exit::Conflict, "other-mesh", what).next(next));
        }
        if self.make.says_something() {
            let what = format!("{} is already initialised, so node setup flags cannot be used", path.display());
            return Err(
                Failure::new(Exit::Usage, "node-folder", what).next("omit the flags and edit bocage.toml instead")
            );
        }
        Ok(true)
    }

    /// The operator of the folder's node, which is made where there is none.
    fn operator(&self, path: &Path, flag: &str, made: bool) -> Result<KeyFile, Failure> {
        if !made {
            return self.make.make(path, flag, None).map(|made| made.operator);
        }
        let key = self.make.operator_key.clone().unwrap_or_else(|| path.join("keys/operator.key"));
        KeyFile::load(&key, Kind::Operator)
            .map_err(|error| Failure::new(Exit::Unauthorised, "no-key", error.to_string()))
    }

    fn with_addresses(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let peers = make::peers(&self.what)?;
        let (path, flag) = (self.folder.path()?, self.folder.flag());
        let node = NodeFolder::open(&path, wall()).map_err(|error| refused(&error, &flag))?;
        if let Some(mesh) = self.mesh.filter(|mesh| *mesh != node.mesh) {
            let what = format!("the node in {} is certified for mesh {}", path.display(), node.mesh);
            return Err(Failure::new(Exit::Conflict, "other-mesh", what)
                .next(format!("create another node: bocage node init --dir OTHER --mesh {mesh} …")));
        }
        let added = edit::bootstrap(&path, &peers)?;
        let known = say::counted(added, "bootstrap peer");
        if self.run {
            at.say.step(format!("Added {known}."));
            return Run::of(self.folder).run(at);
        }
        let runs = folders::is_running(&path);
        let next = if runs { "Restart the node to apply the change:" } else { "Run it:" };
        at.say.done(
            &json!({ "dir": path, "added": added, "running": runs }),
            format!("Added {known}. {next} bocage node run{flag}"),
        );
        Ok(ExitCode::SUCCESS)
    }
}

/// Takes the mesh's zone, unless the hoster has chosen another.
fn adopt_zone(path: &Path, flag: &str, of_mesh: Option<&str>) -> Result<(), Failure> {
    let own = Settings::read(path).map_err(|error| refused(&error, flag))?.mesh.zone;
    match of_mesh {
        Some(zone) if own == LOCAL_ZONE => edit::zone(path, zone)?,
        Some(zone) if own != zone => {
            say::warning(format!("the mesh's zone is {zone:?}, not {own:?}: change mesh.zone to serve its hostnames"));
        }
        None if own == LOCAL_ZONE => say::warning("the invite names no zone: if the mesh has one, set mesh.zone to it"),
        _ => {}
    }
    Ok(())
}

/// How far an operator came.
struct Came {
    member: bool,
    ballots: usize,
    needed: usize,
    /// Whose ballots are missing.
    missing: Vec<String>,
    took: Duration,
}

/// Runs the node until others count it, or until it is known why they do not.
async fn be_admitted(
    path: &Path,
    flag: &str,
    operator: OperatorId,
    wait: Duration,
    at: &Invocation,
) -> Result<Came, Failure> {
    let signals = run::Signals::listen()?;
    let daemon = Daemon::start(path, run::compiler(), None).await.map_err(|error| run::not_started(&error, flag))?;
    let node = daemon.node.clone();
    at.say.step("Requesting admission…");
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let mut ended = Box::pin(daemon.run_until(async {
        // An error says that nobody waits any more.
        let _ = stopped.await;
    }));
    let came = tokio::select! {
        came = watch(&node, operator, wait) => came,
        name = signals.stop(path) => {
            Err(Failure::new(Exit::Interrupted, "interrupted", format!("interrupted by {name} while joining"))
                .next("run the command again; local changes were rolled back"))
        }
        ended = &mut ended => {
            let why = ended.err().map_or_else(|| "no error was reported".to_owned(), |error| error.to_string());
            return Err(Failure::new(Exit::Failed, "node", format!("the node stopped while it was joining: {why}")));
        }
    };
    let _ = stop.send(());
    // How the node ends is not what was asked.
    let _ = ended.await;
    came
}

async fn watch(node: &bocage_node::handle::NodeHandle, operator: OperatorId, wait: Duration) -> Result<Came, Failure> {
    let began = Instant::now();
    let mut counted_since = None;
    loop {
        let status = ask_status(node).await?;
        let roll = ask_roll(node).await?;
        clock_is_right(status.last_clock_ms)?;
        let requests = roll.cases.iter().filter(|case| is_request_of(case, operator));
        // Of two requests with one invite only the first is counted.
        let case = requests.min_by_key(|case| case.stamp.is_none());
        if let Some(case) = case {
            invite_counts(case)?;
        }
        let (ballots, needed) = case.map_or((0, 0), |case| (case.yes.len(), case.needed));
        if roll.counts && status.neighbours > 0 {
            return Ok(Came { member: true, ballots, needed, missing: Vec::new(), took: began.elapsed() });
        }
        if let Some(case) = case.filter(|case| !roll.counts && matches!(case.stamp, Some(Counted::Use(_)))) {
            let since: Instant = *counted_since.get_or_insert_with(Instant::now);
            if since.elapsed() > PENDING && case.yes.len() < case.needed {
                let shown = Roll::of(&roll).motions.into_iter().find(|it| it.id == ContentHash(case.id).to_string());
                let missing = shown.map(|motion| motion.silent.into_iter().map(|it| it.name).collect());
                let missing = missing.unwrap_or_default();
                return Ok(Came { member: false, ballots, needed, missing, took: began.elapsed() });
            }
        }
        if status.peers.is_empty()
            && let Some((_, reason)) = status.turned_away.as_ref().filter(|_| began.elapsed() > PENDING)
        {
            let what = format!("cannot join through the node in the invite: {reason}");
            return Err(Failure::new(Exit::Conflict, "turned-away", what).next("ask for a new invite"));
        }
        if began.elapsed() > wait {
            return Err(too_late(&status, case, wait));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn is_request_of(case: &CaseShown, operator: OperatorId) -> bool {
    matches!(&case.motion.matter, bocage_protocol::charter::Matter::Admit { operator: asks, .. } if asks.operator() == operator)
}

/// `peers_ms`: a peer's clock less this machine's.
fn clock_is_right(peers_ms: Option<i64>) -> Result<(), Failure> {
    let Some(off) = peers_ms.filter(|off| Duration::from_millis(off.unsigned_abs()) > CLOCK_OFF_MAX) else {
        return Ok(());
    };
    let way = if off > 0 { "behind" } else { "ahead of" };
    let what = format!(
        "the system clock is {} s {way} the peer's clock, so peers would reject this node's signed statements",
        off.unsigned_abs() / 1_000
    );
    Err(Failure::new(Exit::Failed, "clock", what)
        .next("synchronise the clock (timedatectl set-ntp true) and retry; local changes were rolled back"))
}

fn invite_counts(case: &CaseShown) -> Result<(), Failure> {
    let why = match case.stamp {
        Some(Counted::Used) => "it has no uses left",
        Some(Counted::Expired) => "it expired, or the charter has changed",
        Some(Counted::Use(_)) | None => return Ok(()),
    };
    let what = format!("this invite is no longer valid: {why}");
    Err(Failure::new(Exit::Conflict, "invite", what)
        .next("ask an elector for a new one (bocage mesh invite); local changes were rolled back"))
}

fn too_late(status: &NodeStatus, case: Option<&CaseShown>, wait: Duration) -> Failure {
    let seconds = wait.as_secs();
    if status.peers.is_empty() {
        let what = format!("could not reach any node in the mesh within {seconds} s");
        return Failure::new(Exit::Failed, "unreachable", what).next(
            "check that the inviting node is running and that UDP and TCP are open on both sides; local changes \
             were rolled back",
        );
    }
    let what = match case {
        None => format!("no response to the join request within {seconds} s"),
        Some(case) if case.stamp.is_none() => {
            format!("the node that issued the invite did not respond within {seconds} s")
        }
        Some(_) => format!("not admitted within {seconds} s: the charter limits admissions per day"),
    };
    Failure::new(Exit::Failed, "not-admitted", what)
        .next("retry while the inviting node is running, or ask for another invite; local changes were rolled back")
}

async fn ask_status(node: &bocage_node::handle::NodeHandle) -> Result<NodeStatus, Failure> {
    match node.ask(Ask::within(Duration::from_secs(5)), Command::Status).await {
        Ok(Reply::Status(status)) => Ok(*status),
        Ok(_) => Err(Failure::new(Exit::Failed, "bug", "unexpected reply type from the node (this is a bug)")),
        Err(refusal) => Err(Failure::new(Exit::Failed, "node", refusal.detail)),
    }
}

async fn ask_roll(node: &bocage_node::handle::NodeHandle) -> Result<RollShown, Failure> {
    match node.ask(Ask::within(Duration::from_secs(5)), Command::Roll).await {
        Ok(Reply::Roll(roll)) => Ok(*roll),
        Ok(_) => Err(Failure::new(Exit::Failed, "bug", "unexpected reply type from the node (this is a bug)")),
        Err(refusal) => Err(Failure::new(Exit::Failed, "node", refusal.detail)),
    }
}

pub(crate) fn bad_token(error: &BadToken) -> Failure {
    let exit = match error {
        BadToken::Damaged => Exit::Usage,
        BadToken::Unsigned => Exit::Unauthorised,
        BadToken::OtherMesh | BadToken::Expired(_) | BadToken::NotYet(_) => Exit::Conflict,
    };
    let (what, next) = match error {
        BadToken::Expired(at) => (
            format!("this invite expired on {}", say::time(at.0)),
            "ask for a new one (bocage mesh invite); if that time is in the future, synchronise the system clock \
             (timedatectl set-ntp true)",
        ),
        BadToken::NotYet(at) => {
            let what = format!("this invite was created on {}, which is ahead of the system clock", say::time(at.0));
            (what, "synchronise the clock: timedatectl set-ntp true")
        }
        BadToken::Damaged | BadToken::Unsigned | BadToken::OtherMesh => {
            (error.to_string(), "ask an elector for a new invite: bocage mesh invite")
        }
    };
    Failure::new(exit, "invite", what).next(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_ten_minutes_off_is_named_with_its_direction_and_the_command_that_sets_it() {
        assert!(clock_is_right(None).is_ok() && clock_is_right(Some(-29_000)).is_ok());
        for (off, way) in [(600_000, "600 s behind"), (-600_000, "600 s ahead of")] {
            let failure = clock_is_right(Some(off)).unwrap_err();
            assert!(failure.what.contains(way), "{}", failure.what);
            assert!(failure.next.unwrap().contains("timedatectl set-ntp true"));
        }
    }
}
