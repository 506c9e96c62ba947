//! `bocage customers token`

use bocage_client::{control, failure::Failure, invocation::Invocation};
use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Whose;
use crate::say::Results as _;

const PATH: &str = "/v1/provisioning-token";

#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    /// Print a new token for your billing system, and revoke the previous one
    Create(Whose),
    /// Revoke the token, which closes the API
    Revoke(Whose),
}

#[derive(Serialize, Deserialize)]
struct Created {
    token: String,
    url: String,
}

impl Token {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Create(whose) => {
                let created: Created =
                    control::read(&whose.control(at)?.call(Method::POST, PATH, Bytes::new()).await?)?;
                at.say.result(&created, |it| format!("{}\n", it.token));
                at.say.step(format!("Send it to {} as a bearer token. It cannot be shown again.", created.url));
            }
            Self::Revoke(whose) => {
                whose.control(at)?.call(Method::DELETE, PATH, Bytes::new()).await?;
                at.say.done(&json!({ "revoked": true }), "Revoked the provisioning token.");
            }
        }
        Ok(())
    }
}
