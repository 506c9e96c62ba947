//! `bocage customers add` and `edit`.

use bocage_client::{
    control::{self, Control},
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::id::TenantId;
use clap::Args;
use http::Method;
use serde::Serialize;
use serde_json::{Value, json};

use super::{Which, Whose, list, path};
use crate::say::Results as _;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage customers add 1042 --email ada@example.org --name 'Example Ltd' --trial
  bocage customers add 1043 --email bob@example.org --tenant TENANT")]
pub(crate) struct Add {
    /// Your own ID for the customer, such as a customer number
    #[arg(requires = "email")]
    id: String,
    /// Apply the trial quota to the invite
    #[arg(long, conflicts_with = "tenant")]
    trial: bool,
    #[command(flatten)]
    fields: Fields,
    #[command(flatten)]
    whose: Whose,
}

#[derive(Debug, Args)]
pub(crate) struct Edit {
    #[command(flatten)]
    which: Which,
    #[command(flatten)]
    fields: Fields,
}

#[derive(Debug, Args, Serialize)]
struct Fields {
    /// Address for notices
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// Legal name
    #[arg(long)]
    name: Option<String>,
    /// Street and number
    #[arg(long)]
    street: Option<String>,
    /// Postcode
    #[arg(long)]
    postcode: Option<String>,
    /// City
    #[arg(long)]
    city: Option<String>,
    /// Country code, such as FR
    #[arg(long, value_name = "CODE")]
    country: Option<String>,
    /// VAT identification number, or '' for none
    #[arg(long, value_name = "ID")]
    vat_id: Option<String>,
    /// Full ID of a tenant that has logged in, as printed by their `bocage whoami`
    #[arg(long, value_name = "ID")]
    tenant: Option<TenantId>,
}

impl Add {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (control, id) = (self.whose.control(at)?, self.id);
        if list::all(&control).await?.iter().any(|it| it.id == id) {
            return Err(Failure::new(Exit::Conflict, "conflict", format!("customer {id} already exists"))
                .next(format!("choose another ID, or change it: bocage customers edit {id}")));
        }
        let mut body = json!(self.fields);
        body["is_trial"] = self.trial.into();
        put(&control, &id, &body, at).await
    }
}

impl Edit {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (control, id) = self.which.find(at).await?;
        put(&control, &id, &json!(self.fields), at).await
    }
}

async fn put(control: &Control, id: &str, body: &Value, at: &Invocation) -> Result<(), Failure> {
    let answer = control.call(Method::PUT, &path(id), body.to_string().into()).await?;
    at.say.result(&control::read(&answer)?, list::described);
    Ok(())
}
