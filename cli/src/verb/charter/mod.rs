//! `bocage charter`: the rules that the operators agreed on, and how they change them.
pub(super) mod amend;
mod show;
mod vote;

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Charter {
    /// Show the current charter and proposals
    Show(show::Show),
    /// Propose a charter version with new parameters, electors or elector keys
    Amend(amend::Amend),
    /// Vote on a proposal
    Vote(vote::Vote),
}

impl Charter {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Show(show) => show.run(at).await,
            Self::Amend(amend) => amend.run(at).await,
            Self::Vote(vote) => vote.run(at).await,
        }
    }
}

/// Of two motions for one version the one that is carried first counts.
fn overtaken(version: u64) -> Failure {
    let what = format!("version {version} has already passed, so another proposal for it cannot take effect");
    Failure::new(Exit::Conflict, "overtaken", what)
}
