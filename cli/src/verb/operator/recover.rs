//! `bocage operator recover FILE`: an operator whom an app names agrees that it goes on after it has lost its majority.
use std::path::PathBuf;

use bocage_client::{
    confirm::{self, Answer},
    failure::{Exit, Failure},
    invocation::Invocation,
    recovery,
};
use bocage_protocol::{cell::Recovery, identity::Lineage};
use clap::Args;
use serde_json::json;

use crate::{
    roll::Elector,
    say::{self, Results as _},
};

#[derive(Debug, Args)]
#[command(after_help = "Example:
  bocage operator recover guestbook.recovery --operator-key NODE/keys/operator.key

Verify out of band that the file came from the tenant. The details are shown before you sign.")]
pub(crate) struct Recover {
    /// Recovery file that the tenant created with `bocage recover APP`
    file: PathBuf,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    whose: Elector,
}

impl Recover {
    pub(super) fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (mut papers, recovery) = recovery::read(&self.file)?;
        let key = self.whose.key()?;
        let lineage: Lineage = key.lineage().expect("an operator's key file has a genesis");
        if bocage_api::time::wall() >= recovery.until {
            let what = format!("{} expired {}", self.file.display(), say::time(recovery.until.0));
            return Err(Failure::new(Exit::Conflict, "expired", what)
                .next("ask the tenant to create a new one: bocage recover APP"));
        }
        if !self.yes {
            self.confirm(&recovery, &papers.tenant.genesis.name)?;
        }
        let party = lineage.genesis.party_id();
        papers.operators.retain(|other| other.genesis.party_id() != party);
        papers.operators.push(lineage);
        papers.statement = papers.statement.with(&key.keys);
        recovery::write(&self.file, &papers)?;
        let said = json!({ "file": self.file, "operators": papers.operators.len() });
        let signed = say::counted(papers.operators.len(), "operator");
        at.say.done(
            &said,
            format!("{} is signed by the tenant and {signed}. Return it to the tenant.", self.file.display()),
        );
        Ok(())
    }

    fn confirm(&self, recovery: &Recovery, tenant: &str) -> Result<(), Failure> {
        let unsure = |what: &str| {
            Failure::new(Exit::Usage, "unconfirmed", format!("{what}; nothing was signed"))
                .next(format!("to skip confirmation: bocage operator recover {} --yes", self.file.display()))
        };
        let fork = if recovery.fork { ", accepting the risk of a split brain" } else { "" };
        let question = format!(
            "Tenant {tenant} wants to end recovery epoch {} of cell {} and resume from index {} on node \
             {}{fork}.\nCreated {}. Type yes to sign: ",
            recovery.line,
            recovery.cell.short(),
            recovery.base.index,
            recovery.base.node.short(),
            say::time(recovery.made.0),
        );
        match confirm::ask(&question, "yes")? {
            Answer::Yes => Ok(()),
            Answer::Other => Err(unsure("not confirmed")),
            Answer::Nobody => Err(unsure("signing needs confirmation, but stdin is not a terminal")),
        }
    }
}
