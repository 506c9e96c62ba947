//! `bocage recover APP`: an app that has lost the majority of its voters for good goes on from what one survivor holds.
//!
//! It looks first, shows what is left and what would be lost at worst, and asks. Where the app names operators that must
//! agree, it writes a file for them to sign; `--with FILE` then carries it out.
mod report;

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use bocage_api::{
    recover::{FullSurvey, Recovered, Survey, Survivor},
    words::Code,
};
use bocage_client::{
    confirm::{self, Answer},
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    recovery,
    tenant::Tenant,
};
use bocage_protocol::{
    cell::{Base, RECOVERY_VALID_MAX, Recovery, RecoveryPapers, data::VolumeRecovery},
    id::{CellId, ReplicaId},
    identity::Endorsed,
};
use clap::Args;
use serde::Serialize;
use tokio::time::sleep;

use self::report::shown;
use crate::say::{self, Results as _};

/// The wait for members to report that the volumes have no quorum.
const REPORTS_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage recover guestbook --look                       show surviving replicas and worst-case data loss
  bocage recover guestbook                              recover, or write a file for operators to sign
  bocage operator recover guestbook.recovery            sign that file as an operator
  bocage recover guestbook --with guestbook.recovery    recover with the signed file

Recovery is rejected while both the app and its volumes have a quorum. A replica that returns from an earlier
recovery epoch stops and retains its state, which you can export with: bocage export APP --line N")]
pub(crate) struct Recover {
    /// App name
    app: String,
    /// Show surviving replicas and worst-case data loss without changing anything
    #[arg(long, conflicts_with_all = ["with", "yes"])]
    look: bool,
    /// Recover even if an entire home jurisdiction is unreachable, which risks a split brain
    #[arg(long, conflicts_with = "with")]
    accept_fork: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
    /// Where to write the file for operators to sign [default: APP.recovery]
    #[arg(long, value_name = "FILE", conflicts_with = "with")]
    to: Option<PathBuf>,
    /// Apply this signed recovery file
    #[arg(long, value_name = "FILE")]
    with: Option<PathBuf>,
}

/// What came of it.
#[derive(Debug, Serialize)]
struct Outcome {
    app: String,
    /// What was found.
    survey: Option<FullSurvey>,
    /// The line that has begun.
    line: Option<u64>,
    /// The file that operators are to sign.
    file: Option<PathBuf>,
    /// How many of them.
    threshold: u32,
}

impl Recover {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        if let Some(file) = &self.with {
            let (papers, _) = recovery::read(file)?;
            return self.carry_out(at, &control, &papers, None).await;
        }
        let cell = control.cell_of(tenant.id(), &self.app).await?;
        let full: FullSurvey = control.get(&format!("/v1/cells/{cell}/survey")).await?;
        if self.look {
            at.say.result(&full, shown);
            return Ok(());
        }
        if !at.say.is_json() {
            say::to_stderr(&shown(&full));
        }
        let (survey, survivor) = (&full.survey, self.may_go_on(&full)?);
        if !self.yes {
            self.confirm(survey)?;
        }
        if let Some(epoch) = full.lost_volume_epoch.filter(|_| survey.majority) {
            let recovery = VolumeRecovery::new(epoch, survivor.node_id.parse().map_err(|_| unread("invalid node ID"))?);
            recover_volumes(&control, &tenant, cell, &recovery).await?;
            let (app, node) = (self.app, say::short(&survivor.node_id));
            let happened = format!(
                "Recovered the volumes of {app} from node {node}. The others now copy them: bocage status {app}"
            );
            at.say.done(
                &Outcome { app, line: Some(survey.line), survey: Some(full), file: None, threshold: 0 },
                happened,
            );
            return Ok(());
        }
        let papers = sign(&tenant, survey, survivor, self.accept_fork)?;
        if survey.threshold == 0 {
            return self.carry_out(at, &control, &papers, Some(full)).await;
        }
        let file = self.to.clone().unwrap_or_else(|| PathBuf::from(format!("{}.recovery", self.app)));
        recovery::write(&file, &papers)?;
        let threshold = survey.threshold;
        let happened = told(&self.app, &file, survey);
        let outcome = Outcome { app: self.app, survey: Some(full), line: None, file: Some(file), threshold };
        at.say.done(&outcome, happened);
        Ok(())
    }

    /// The survivor from which the app would go on, if it may.
    fn may_go_on<'a>(&self, full: &'a FullSurvey) -> Result<&'a Survivor, Failure> {
        let survey = &full.survey;
        if survey.majority && full.lost_volume_epoch.is_none() {
            let what = format!(
                "{} of {} voters of {} are reachable: the app has a quorum and needs no recovery",
                survey.voters_there, survey.voters, self.app
            );
            let next = format!("check the app: bocage status {}", self.app);
            return Err(Failure::new(Exit::Conflict, "majority", what).next(next));
        }
        if !survey.majority && !survey.cut_off.is_empty() && !self.accept_fork {
            let what = format!(
                "no node in home jurisdiction {} is reachable; {} may still be running there",
                survey.cut_off.join(", "),
                self.app
            );
            return Err(Failure::new(Exit::Conflict, "cut", what).next(
                "wait for the partition to heal, or accept a split brain with --accept-fork; later writes on the \
                 other side can be exported but are never merged",
            ));
        }
        survey.survivors.first().filter(|survivor| survivor.stopped.is_none()).ok_or_else(|| {
            let what = format!("no reachable node has a usable replica of {}", self.app);
            Failure::new(Exit::NotFound, "not-found", what)
                .next("wait for a node with a replica to return, or restore an export: bocage import FILE")
        })
    }

    /// Asks the person; without one, says which flag answers.
    fn confirm(&self, survey: &Survey) -> Result<(), Failure> {
        let app = &self.app;
        let unsure = |what: &str| {
            Failure::new(Exit::Usage, "unconfirmed", format!("{what}; nothing was changed"))
                .next(format!("to skip confirmation: bocage recover {app} --yes"))
        };
        let effect = if survey.majority {
            format!("replaces the other copies of the volumes of {app}")
        } else {
            format!("permanently ends recovery epoch {} of {app}", survey.line)
        };
        let question = format!("This {effect}. Type the app name to confirm: ");
        match confirm::ask(&question, app)? {
            Answer::Yes => Ok(()),
            Answer::Other => Err(unsure("the name does not match")),
            Answer::Nobody => {
                Err(unsure("recovery may lose recent writes and needs confirmation, but stdin is not a terminal"))
            }
        }
    }

    async fn carry_out(
        self,
        at: &Invocation,
        control: &Control,
        papers: &RecoveryPapers,
        survey: Option<FullSurvey>,
    ) -> Result<(), Failure> {
        let Recovered { line } = control.recover(papers).await?;
        let threshold = survey.as_ref().map_or(0, |full| full.survey.threshold);
        let happened = format!(
            "Recovered {} in recovery epoch {line}. It has one voter until others catch up: bocage status {}",
            self.app, self.app
        );
        let outcome = Outcome { app: self.app, survey, line: Some(line), file: None, threshold };
        at.say.done(&outcome, happened);
        Ok(())
    }
}

/// The cell agrees once its members' reports show the loss too, which takes a few seconds.
async fn recover_volumes(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    recovery: &VolumeRecovery,
) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        match control.submit(cell, &tenant.command(Some(cell), recovery.action())).await {
            Err(failure) if failure.code() == Code::Conflict && began.elapsed() < REPORTS_MAX => {
                sleep(Duration::from_secs(1)).await;
            }
            Err(failure) if failure.code() == Code::Invalid => {
                let what = "some of the app's nodes are too old to recover its volumes";
                return Err(Failure::new(Exit::Failed, "other-version", what).next("ask their operators to upgrade"));
            }
            result => return result.map(drop),
        }
    }
}

fn unread(what: &str) -> Failure {
    Failure::new(Exit::Failed, "other-version", format!("cannot parse the node's response: {what}"))
        .next("compare the CLI's version (`bocage --version`) with the node's (GET /version)")
}

/// What the tenant signs.
fn sign(tenant: &Tenant, survey: &Survey, from: &Survivor, fork: bool) -> Result<RecoveryPapers, Failure> {
    let base = Base {
        node: from.node_id.parse().map_err(|_| unread("invalid node ID"))?,
        replica: ReplicaId(from.replica),
        term: from.term,
        index: from.index,
    };
    let made = bocage_api::time::wall();
    let recovery = Recovery {
        mesh: survey.mesh.parse().map_err(|_| unread("invalid mesh ID"))?,
        cell: survey.cell.parse().map_err(|_| unread("invalid cell ID"))?,
        line: survey.line,
        base,
        fork,
        made,
        until: made + RECOVERY_VALID_MAX,
    };
    let lineage = tenant.key.lineage().expect("a tenant's key file has a genesis");
    let statement = Endorsed::draft(&recovery).with(&tenant.key.keys);
    Ok(RecoveryPapers { statement, tenant: lineage, operators: Vec::new() })
}

fn told(app: &str, file: &Path, survey: &Survey) -> String {
    let mut text = format!(
        "Signed {}. {} of the operators below must also sign it within 24 hours:\n    bocage operator recover {}\n",
        file.display(),
        survey.threshold,
        file.display()
    );
    for operator in &survey.operators {
        let _ = writeln!(text, "  {operator}");
    }
    let _ = write!(text, "Then: bocage recover {app} --with {}", file.display());
    text
}
