//! `bocage claims`: attestors' signed statements about operators and sites.

mod file;
mod issue;
mod list;
mod publish;
mod revoke;

use bocage_client::{failure::Failure, invocation::Invocation};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Claims {
    /// List the claims about operators and sites
    List(list::List),
    /// Sign or renew a claim, and publish it (for attestors)
    Issue(issue::Issue),
    /// Publish a claim or revocation from a file
    Publish(publish::Publish),
    /// Withdraw a claim (for its attestor)
    Revoke(revoke::Revoke),
}

impl Claims {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::List(list) => list.run(at).await,
            Self::Issue(issue) => issue.run(at).await,
            Self::Publish(publish) => publish.run(at).await,
            Self::Revoke(revoke) => revoke.run(at).await,
        }
    }
}
