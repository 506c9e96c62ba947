//! `bocage mesh`: create a mesh, invite operators and show their shares.
#[cfg(feature = "node")]
mod cosign;
#[cfg(feature = "node")]
mod found;
#[cfg(feature = "node")]
mod invite;
#[cfg(feature = "node")]
pub(crate) mod invitation;
pub(crate) mod status;

use std::process::ExitCode;

use bocage_client::{failure::Failure, invocation::Invocation};
use clap::Subcommand;

use super::wait;

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
pub(crate) enum Mesh {
    /// Create a mesh with you as its first elector
    #[cfg(feature = "node")]
    Found(found::Found),
    /// Create an invite for an operator you trust
    #[cfg(feature = "node")]
    Invite(invite::Invite),
    /// Add your vote to another elector's invite
    #[cfg(feature = "node")]
    Cosign(cosign::Cosign),
    /// Show shares of the placed work by operator, owner and country
    Status(status::Status),
}

impl Mesh {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        match self {
            #[cfg(feature = "node")]
            Self::Found(found) => found.run(at),
            #[cfg(feature = "node")]
            Self::Invite(invite) => wait(invite.run(at)),
            Self::Status(status) => wait(status.run(at)),
            #[cfg(feature = "node")]
            Self::Cosign(cosign) => wait(cosign.run(at)),
        }
    }
}
