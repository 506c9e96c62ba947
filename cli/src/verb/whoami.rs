//! `bocage whoami`: in whose name commands are signed, and which node is asked.
use std::process::ExitCode;

use bocage_client::{failure::Failure, invocation::Invocation, target::Target};
use clap::Args;
use serde_json::json;

use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Whoami {}

impl Whoami {
    pub(crate) fn run(at: &Invocation) -> Result<ExitCode, Failure> {
        let tenant = at.tenant()?;
        let node = Target::find(at.node.as_ref()).ok().map(|target| target.to_string());
        let token = tenant.token().map(|it| (it.delegation, it.role.map(|role| role.to_string())));
        let said = json!({
            "tenant": tenant.id(),
            "name": tenant.key.name,
            "serial": tenant.key.successions.len(),
            "key": tenant.path.display().to_string(),
            "node": node,
            "token": token.as_ref().map(|(it, role)| json!({ "name": it.name, "role": role, "expires_ms": it.expires.0 })),
        });
        at.say.result(&said, |_| {
            let row = |name: &str, value: String| [name.to_owned(), value];
            let rows = [
                row("tenant", tenant.id().to_string()),
                row("name", tenant.key.name.clone()),
                row("key", format!("{} (serial {})", tenant.path.display(), tenant.key.successions.len())),
                row("node", node.clone().unwrap_or_else(|| "none (pass --node)".to_owned())),
            ];
            let token = token.as_ref().map(|(it, role)| {
                let role = role.as_deref().unwrap_or("none (deploys any manifest)");
                row("token", format!("{}, role {role}, until {}", say::printable(&it.name), say::time(it.expires.0)))
            });
            say::table(["", ""], rows.into_iter().chain(token)).trim_start_matches('\n').to_owned()
        });
        Ok(ExitCode::SUCCESS)
    }
}
