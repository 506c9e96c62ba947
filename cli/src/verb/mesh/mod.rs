//! `bocage mesh`: create a mesh, invite operators and show their shares.
mod cosign;
mod found;
mod invite;
pub(crate) mod invitation;
pub(crate) mod status;

use std::process::ExitCode;

use clap::Subcommand;

use super::wait;
use crate::{failure::Failure, invocation::Invocation};

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
pub(crate) enum Mesh {
    /// Create a mesh with you as its first elector
    Found(found::Found),
    /// Create an invite for an operator you trust
    Invite(invite::Invite),
    /// Add your vote to another elector's invite
    Cosign(cosign::Cosign),
    /// Show shares of the placed work by operator, owner and country
    Status(status::Status),
}

impl Mesh {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        match self {
            Self::Found(found) => found.run(at),
            Self::Invite(invite) => wait(invite.run(at)),
            Self::Status(status) => wait(status.run(at)),
            Self::Cosign(cosign) => wait(cosign.run(at)),
        }
    }
}
