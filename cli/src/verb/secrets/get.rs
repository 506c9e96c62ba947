//! `bocage secrets get`: decrypts one value, such as a generated password.
use std::io::IsTerminal as _;

use bocage_api::words::Code;
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use clap::Args;

use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Get {
    /// App name
    app: String,
    /// Secret name
    name: String,
}

impl Get {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (Self { app, name }, tenant) = (self, at.tenant()?);
        if tenant.delegation.is_some() {
            return Err(Failure::new(Exit::Unauthorised, Code::Sealed, "a deploy token cannot read secrets")
                .next("use the tenant's key"));
        }
        let control = at.control(&tenant)?;
        let cell = control.cell_of(tenant.id(), &app).await?;
        let value =
            bocage_client::secrets::current(&control, &tenant, cell, &app).await?.remove(&name).ok_or_else(|| {
                Failure::new(Exit::NotFound, "no-secret", format!("{app} has no secret {name}"))
                    .next(format!("list them: bocage secrets list {app}"))
            })?;
        match str::from_utf8(&value).ok().filter(|it| !it.contains('\0')) {
            Some(text) => at.say.result(&serde_json::json!({"name": name, "value": text}), |_| format!("{text}\n")),
            None if at.say.is_json() || std::io::stdout().is_terminal() => {
                return Err(Failure::new(Exit::Usage, "not-text", format!("the secret {name} is binary"))
                    .next(format!("save it: bocage secrets get {app} {name} > FILE")));
            }
            None => say::bytes_to_stdout(&value),
        }
        Ok(())
    }
}
