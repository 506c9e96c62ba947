//! `bocage charter`: the rules that the operators agreed on, and how they change them.
mod amend;
mod show;
mod vote;

use clap::Subcommand;

use crate::{
    failure::{Exit, Failure},
    invocation::Invocation,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Charter {
    /// Show the charter in force, and the motions
    Show(show::Show),
    /// Move the next version: other values, another electorate, or its electors' new keys
    Amend(amend::Amend),
    /// Say yes or no to a motion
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
    let what = format!("version {version} has been carried already: another motion for it would never take effect");
    Failure::new(Exit::Conflict, "overtaken", what)
}
