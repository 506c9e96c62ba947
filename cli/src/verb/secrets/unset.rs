//! `bocage secrets unset`: deletes all of the named secrets, or none.
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
    regroup,
    secrets::Updated,
};
use clap::Args;

use crate::say::Results as _;

#[derive(Debug, Args)]
pub(crate) struct Unset {
    /// App name
    app: String,
    /// Secrets to delete
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

impl Unset {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let Self { app, names } = self;
        let owned = regroup::secrets::holder(at, &app).await?;
        let Updated { applied, .. } = regroup::secrets::change(&owned, |before| {
            let mut values = bocage_client::secrets::decrypt(&owned.tenant, &app, before)?;
            if let Some(missing) = names.iter().find(|name| !values.contains_key(*name)) {
                let what = format!("{app} has no secret {missing:?}; nothing was deleted");
                return Err(Failure::new(Exit::NotFound, "not-found", what)
                    .next(format!("list its secrets: bocage secrets list {app}")));
            }
            values.retain(|name, _| !names.contains(name));
            Ok(values)
        })
        .await?;
        at.say.done(&applied, format!("Deleted {}.", names.join(", ")));
        Ok(())
    }
}
