//! `bocage claims publish`, and the last step of `issue` and `revoke`.

use std::path::{Path, PathBuf};

use bocage_api::words::Code;
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes::require_sovereignty,
    whose::Whose,
};
use bocage_protocol::{claims::Attestation, codec, id::AttestorId, identity::Signed, refusal::Refusal};
use clap::Args;
use http::Method;
use serde_json::json;

use super::file;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Publish {
    /// File written by `claims issue --out` or `claims revoke --out`
    file: PathBuf,
    #[command(flatten)]
    publisher: Publisher,
}

impl Publish {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        self.publisher.deliver(at, &file::read(&self.file)?, None).await
    }
}

#[derive(Debug, Args)]
pub(super) struct Publisher {
    /// Accept an attestor that only manifests name, and not the charter (for the node's operator)
    #[arg(long)]
    unlisted: bool,
    #[command(flatten)]
    pub(super) whose: Whose,
}

impl Publisher {
    /// Writes the claim to `out`, or else publishes it.
    pub(super) async fn deliver(
        &self,
        at: &Invocation,
        signed: &Signed<Attestation>,
        out: Option<&Path>,
    ) -> Result<(), Failure> {
        let claim = verify(signed)?;
        let done = if let Some(path) = out {
            file::write(path, signed)?;
            format!("To publish it: bocage claims publish {}", path.display())
        } else {
            self.publish(at, signed).await?;
            "Published.".to_owned()
        };
        let id = claim.id(AttestorId(signed.key().0));
        let state =
            if claim.revoked { "revoked".into() } else { format!("valid until {}", say::time(claim.expires.0)) };
        at.say.done(
            &json!({ "id": id, "expires_ms": claim.expires, "revoked": claim.revoked, "published": out.is_none() }),
            format!("Claim {} about operator {}: {}, {state}. {done}", id.short(), claim.operator.short(), claim.fact),
        );
        Ok(())
    }

    async fn publish(&self, at: &Invocation, signed: &Signed<Attestation>) -> Result<(), Failure> {
        let control = self.whose.control(at)?;
        require_sovereignty(&control, "claims").await?;
        let path = format!("/v1/claims?unlisted={}", self.unlisted);
        let result = control.call(Method::POST, &path, codec::encode(signed).0).await;
        result.map(drop).map_err(|failure| match failure.code() {
            Code::Unauthorised => failure.next(
                "the electors can run `bocage attestor appoint`; if only manifests name the attestor, an operator can \
                 publish the claim with --unlisted",
            ),
            Code::Invalid | Code::Conflict => failure.next("ask the attestor for a new claim"),
            _ if failure.exit == Exit::Indefinite => failure.next("check whether it arrived: bocage claims list"),
            _ => failure,
        })
    }
}

pub(super) fn verify(signed: &Signed<Attestation>) -> Result<Attestation, Failure> {
    Attestation::verify(signed).map_err(|why| Failure::new(Exit::Usage, "claim", Refusal::from(why).detail))
}
