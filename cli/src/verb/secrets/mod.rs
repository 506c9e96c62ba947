//! `bocage secrets`: what only the app and its tenant may read. Sealed on this machine, to the nodes that hold the app;
//! the mesh carries bytes that it cannot open.
pub(crate) mod set;
mod import;
mod unset;
mod list;
mod get;

use bocage_client::{failure::Failure, invocation::Invocation};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Secrets {
    /// Set a secret; its value is read from stdin, never from the command line
    Set(set::Set),
    /// Set the secrets in a .env file
    Import(import::Import),
    /// Delete secrets
    Unset(unset::Unset),
    /// List the names of an app's secrets
    List(list::List),
    /// Print the value of a secret
    Get(get::Get),
}

impl Secrets {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Set(set) => set.run(at).await,
            Self::Import(import) => import.run(at).await,
            Self::Unset(unset) => unset.run(at).await,
            Self::List(list) => list.run(at).await,
            Self::Get(get) => get.run(at).await,
        }
    }
}
