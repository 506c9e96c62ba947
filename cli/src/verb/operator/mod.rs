//! `bocage operator`: who is a member of the mesh, who asks to be, and who shall be none any more.
mod admit;
mod exclude;
mod list;
mod recover;
mod requests;

use bocage_client::{failure::Failure, invocation::Invocation};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Operator {
    /// List the operators of the mesh
    List(list::List),
    /// List pending admission requests and missing votes
    Requests(requests::Requests),
    /// Vote on an operator's admission request
    Admit(admit::Admit),
    /// Propose or vote for an operator's exclusion
    Exclude(exclude::Exclude),
    /// Cosign the recovery of an app that lists you as an approver
    Recover(recover::Recover),
}

impl Operator {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::List(list) => list.run(at).await,
            Self::Requests(requests) => requests.run(at).await,
            Self::Admit(admit) => admit.run(at).await,
            Self::Exclude(exclude) => exclude.run(at).await,
            Self::Recover(recover) => recover.run(at),
        }
    }
}
