//! `bocage claims revoke`

use std::path::{Path, PathBuf};

use bocage_api::{claims::Claim, time::wall};
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes::require_sovereignty,
    whose::is_id,
};
use bocage_protocol::{claims::Attestation, id::AttestorId, identity::Signed};
use clap::Args;

use super::{
    file,
    publish::{Publisher, verify},
};
use crate::{roll::read, verb::attestor::AttestorKey};

#[derive(Debug, Args)]
pub(crate) struct Revoke {
    /// Claim ID from `claims list`, or a claim file
    claim: String,
    /// Write the revocation to this file instead of publishing it
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    key: AttestorKey,
    #[command(flatten)]
    publisher: Publisher,
}

impl Revoke {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let key = self.key.load()?;
        // An id covers the attestor, so this also checks what the node sent.
        let is_own = |(id, claim): &(String, Attestation)| claim.id(AttestorId(key.keys.public().0)).to_string() == *id;
        let Some((_, claim)) = self.candidates(at).await?.into_iter().find(is_own) else {
            return Err(Failure::new(Exit::Unauthorised, "claim", format!("another attestor issued {}", self.claim))
                .next("pass that attestor's key with --attestor-key FILE"));
        };
        self.publisher.deliver(at, &Signed::seal(&key.keys, &claim.revocation(wall())), self.out.as_deref()).await
    }

    /// The claims that the argument names, with their ids.
    async fn candidates(&self, at: &Invocation) -> Result<Vec<(String, Attestation)>, Failure> {
        if Path::new(&self.claim).is_file() {
            let signed = file::read(Path::new(&self.claim))?;
            let claim = verify(&signed)?;
            return Ok(vec![(claim.id(AttestorId(signed.key().0)).to_string(), claim)]);
        }
        let control = self.publisher.whose.control(at)?;
        require_sovereignty(&control, "claims").await?;
        let mut claims: Vec<Claim> = control.get("/v1/claims").await?;
        claims.retain(|claim| is_id(&claim.id, &self.claim));
        if claims.is_empty() {
            return Err(Failure::new(
                Exit::NotFound,
                "not-found",
                format!("there is no claim or file {:?}", self.claim),
            )
            .next("list the claims: bocage claims list"));
        }
        claims.into_iter().map(|claim| Ok((claim.id, read(&claim.document)?))).collect()
    }
}
