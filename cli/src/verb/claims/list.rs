//! `bocage claims list`

use bocage_api::claims::Claim;
use bocage_client::{failure::Failure, invocation::Invocation, whose::Whose};
use clap::Args;

use crate::{
    say::{self, Results as _},
    verb::mesh::status::{fetch, find_operator},
};

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Show only claims about this operator (name or ID)
    operator: Option<String>,
    #[command(flatten)]
    whose: Whose,
}

impl List {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let control = self.whose.control(at)?;
        let mesh = fetch(&control).await?;
        let mut claims: Vec<Claim> = control.get("/v1/claims").await?;
        if let Some(operator) = &self.operator {
            let id = find_operator(&mesh, operator)?.to_string();
            claims.retain(|claim| claim.operator_id == id);
        }
        let headers = ["CLAIM", "OPERATOR", "SITE", "KIND", "VALUE", "ATTESTOR", "STATE"];
        at.say.result(&claims, |claims| say::printable(&say::table(headers, claims.iter().cloned().map(row))));
        Ok(())
    }
}

fn row(claim: Claim) -> [String; 7] {
    let state = match claim.state.as_str() {
        "valid" => format!("valid until {}", say::time(claim.expires_ms)),
        "revoked" => format!("revoked {}", say::time(claim.issued_ms)),
        state => format!("{state} {}", say::time(claim.expires_ms)),
    };
    let attestor = claim.attestor.unwrap_or_else(|| format!("{} (unlisted)", say::short(&claim.attestor_id)));
    let site = claim.site.unwrap_or_else(|| "(all)".into());
    [say::short(&claim.id), claim.operator, site, claim.kind, claim.value, attestor, state]
}
