//! `bocage customers`: the hoster's customer register, its API token and its mail.

mod edit;
mod list;
mod token;

use bocage_client::{
    control::{self, Control, Repeat},
    failure::{Exit, Failure},
    invocation::Invocation,
    whose::Whose,
};
use bocage_customers::CustomerView;
use bytes::Bytes;
use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;

use crate::say::Results as _;

#[derive(Debug, Subcommand)]
pub(crate) enum Customers {
    /// List customers and sign-ups
    List(Whose),
    /// Show a customer's details, contract and unused invite
    Show(Which),
    /// Register a tenant that you invited by hand, or invite a new customer
    Add(edit::Add),
    /// Change a customer's details
    Edit(edit::Edit),
    /// Send an invite to a customer who signed up, or whose invite has expired
    Approve(Which),
    /// Decline a sign-up
    Reject(WithReason),
    /// Lift a customer's trial quota
    EndTrial(Which),
    /// Give notice of suspension, or withdraw an unused invite
    Suspend(WithReason),
    /// Cancel a suspension or a termination
    Resume(Which),
    /// Suspend a customer, and delete their apps 30 days after the notice period
    Terminate(WithReason),
    /// Erase a customer's record; their apps and invoices remain
    Forget(Which),
    /// Manage the token of the provisioning API
    #[command(subcommand)]
    Token(token::Token),
    /// Send a test mail through your relay
    TestMail {
        /// Recipient
        address: String,
        #[command(flatten)]
        whose: Whose,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Which {
    /// Customer ID, email address or tenant ID
    customer: String,
    #[command(flatten)]
    whose: Whose,
}

#[derive(Debug, Args)]
pub(crate) struct WithReason {
    #[command(flatten)]
    which: Which,
    /// Reason sent to the customer
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

impl Customers {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (action, which, reason) = match self {
            Self::List(whose) => return list::run(&whose.control(at)?, at).await,
            Self::Show(which) => return which.show(at).await,
            Self::Add(add) => return add.run(at).await,
            Self::Edit(edit) => return edit.run(at).await,
            Self::Forget(which) => return which.forget(at).await,
            Self::Token(token) => return token.run(at).await,
            Self::TestMail { address, whose } => return test_mail(&whose.control(at)?, &address, at).await,
            Self::Approve(which) => ("approve", which, None),
            Self::EndTrial(which) => ("end-trial", which, None),
            Self::Resume(which) => ("resume", which, None),
            Self::Reject(it) => ("reject", it.which, it.reason),
            Self::Suspend(it) => ("suspend", it.which, it.reason),
            Self::Terminate(it) => ("terminate", it.which, it.reason),
        };
        let ((control, id), body) = (which.find(at).await?, json!({ "reason": reason }).to_string());
        let answer = control.post(&format!("{}/{action}", path(&id)), body.into(), Repeat::Safely).await?;
        at.say.result(&control::read(&answer)?, list::described);
        Ok(())
    }
}

impl Which {
    /// Returns the node and the customer's id.
    async fn find(&self, at: &Invocation) -> Result<(Control, String), Failure> {
        let (control, typed) = (self.whose.control(at)?, self.customer.trim());
        let all = list::all(&control).await?;
        if all.iter().any(|it| it.id == typed) {
            return Ok((control, typed.into()));
        }
        let is_meant = |it: &CustomerView| {
            let tenant = it.tenant.into_iter().flat_map(|it| [it.to_string(), crate::say::short(&it.to_string())]);
            tenant.chain([it.details.email.clone()]).any(|name| name.eq_ignore_ascii_case(typed))
        };
        match &all.into_iter().filter(is_meant).map(|it| it.id).collect::<Vec<_>>()[..] {
            [id] => Ok((control, id.clone())),
            [] => Err(Failure::new(Exit::NotFound, "not-found", format!("there is no customer {typed:?}"))
                .next("list them: bocage customers list")),
            ids => Err(Failure::new(Exit::Usage, "ambiguous", "more than one customer could be meant")
                .next(format!("name one of: {}", ids.join(", ")))),
        }
    }

    async fn show(self, at: &Invocation) -> Result<(), Failure> {
        let (control, id) = self.find(at).await?;
        at.say.result(&control.get(&path(&id)).await?, list::described);
        Ok(())
    }

    async fn forget(self, at: &Invocation) -> Result<(), Failure> {
        let (control, id) = self.find(at).await?;
        control.call(Method::DELETE, &path(&id), Bytes::new()).await?;
        at.say.done(&json!({ "id": id }), format!("Erased the record of customer {id}."));
        Ok(())
    }
}

fn path(id: &str) -> String {
    format!("/v1/customers/{}", control::encode(id))
}

async fn test_mail(control: &Control, address: &str, at: &Invocation) -> Result<(), Failure> {
    control.post("/v1/test-mail", json!(address).to_string().into(), Repeat::Never).await?;
    at.say.done(&json!({ "to": address }), format!("Your relay accepted a mail to {address}."));
    Ok(())
}
