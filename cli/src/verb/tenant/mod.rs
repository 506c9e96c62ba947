//! `bocage tenant`: a hoster's tenants.

mod invites;
mod list;
mod orders;

use std::process::ExitCode;

use bocage_client::{failure::Failure, invocation::Invocation};
use clap::Subcommand;

use super::node::tenants::Tenants;

#[derive(Debug, Subcommand)]
pub(crate) enum Tenant {
    #[command(flatten)]
    Invitations(invites::Invitations),
    /// List the tenants that you bill, with their trials, suspensions and holds
    List(list::List),
    #[command(flatten)]
    Conditions(Tenants),
    #[command(flatten)]
    Orders(orders::Orders),
}

impl Tenant {
    pub(crate) async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        match self {
            Self::Invitations(invitations) => invitations.run(at).await,
            Self::List(list) => list.run(at).await,
            Self::Orders(orders) => orders.run(at).await,
            Self::Conditions(conditions) => return conditions.run(at).await,
        }
        .map(|()| ExitCode::SUCCESS)
    }
}
