//! `bocage tenant`: a hoster's customers.

use std::{process::ExitCode, time::Duration};

use bocage_node::{
    public::invites::{Access, to_text},
    settings::wall,
};
use bocage_protocol::quantity;
use bytes::Bytes;
use clap::{Args, Subcommand};
use serde_json::json;

use super::{node::tenants::Tenants, offer::Whose};
use crate::{
    control::{self, Repeat},
    failure::Failure,
    invocation::Invocation,
    logins::INVITE_PREFIX,
    say,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Tenant {
    /// Print an invite that lets one tenant use the mesh, with you as their billing hoster
    Invite(Invite),
    #[command(flatten)]
    Conditions(Tenants),
    #[command(flatten)]
    Suspension(super::billing::suspend::Suspension),
}

#[derive(Debug, Args)]
pub(crate) struct Invite {
    /// Time within which the tenant must log in, at most 90d
    #[arg(long, default_value = "7d", value_name = "TIME", value_parser = quantity::duration)]
    expires: Duration,
    #[command(flatten)]
    whose: Whose,
}

impl Tenant {
    pub(crate) async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        match self {
            Self::Invite(invite) => invite.run(at).await.map(|()| ExitCode::SUCCESS),
            Self::Suspension(suspension) => suspension.run(at).await,
            Self::Conditions(conditions) => conditions.run(at).await,
        }
    }
}

impl Invite {
    async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let path = format!("/v1/invites?seconds={}", self.expires.as_secs());
        let access: Access =
            control::decode(&self.whose.control(at)?.post(&path, Bytes::new(), Repeat::Safely).await?)?;
        let (token, expires) = (to_text(INVITE_PREFIX, &access), (wall() + self.expires).0);
        let endpoints: Vec<_> = access.endpoints.iter().map(|it| format!("https://{}", it.address)).collect();
        at.say.result(&json!({ "token": token, "expires_ms": expires, "endpoints": endpoints }), |_| {
            format!("{token}\n")
        });
        at.say.step(format!(
            "Send this privately to one tenant, who runs `bocage login INVITE` before {}. It lists {}.",
            say::time(expires),
            say::counted(endpoints.len(), "endpoint"),
        ));
        Ok(())
    }
}
