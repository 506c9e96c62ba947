//! `bocage tenant invite`, `invites` and `withdraw`.

use std::time::Duration;

use bocage_api::{
    access::{Access, from_text, to_text},
    time::wall,
};
use bocage_billing::text::percent;
use bocage_client::{
    control::{self, Control, Repeat},
    failure::{Exit, Failure},
    invocation::Invocation,
    logins::INVITE_PREFIX,
    old_nodes::explain_old_node,
    whose::{Whose, is_id},
};
use bocage_node::contracts::IssuedInvite;
use bocage_protocol::{codec, quantity};
use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use serde_json::json;

use crate::say::{self, Results as _};

const PATH: &str = "/v1/invites";

#[derive(Debug, Subcommand)]
pub(crate) enum Invitations {
    /// Print an invite that lets one tenant use the mesh, with you as their billing hoster
    Invite {
        /// Time within which the tenant must log in, at most 90d
        #[arg(long, default_value = "7d", value_name = "TIME", value_parser = quantity::duration)]
        expires: Duration,
        /// Limit the tenant to the trial quota, until `bocage tenant end-trial`
        #[arg(long)]
        trial: bool,
        #[command(flatten)]
        whose: Whose,
    },
    /// List your invites, and which tenant has used each
    Invites(Whose),
    /// Withdraw an unused invite
    Withdraw {
        /// The invite, or its ID as listed by `bocage tenant invites`
        invite: String,
        #[command(flatten)]
        whose: Whose,
    },
}

impl Invitations {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Invite { expires, trial, whose } => issue(&whose.control(at)?, expires, trial).await,
            Self::Invites(whose) => list(&whose.control(at)?).await,
            Self::Withdraw { invite, whose } => withdraw(&whose.control(at)?, invite.trim()).await,
        }
    }
}

async fn issue(control: &Control, lifetime: Duration, trial: bool) -> Result<(), Failure> {
    if trial {
        // An older node would ignore the flag.
        super::list::contracts(control).await?;
    }
    let path = format!("{PATH}?seconds={}&trial={trial}", lifetime.as_secs());
    let access: Access = control::decode(&control.post(&path, Bytes::new(), Repeat::Safely).await?)?;
    let (token, expires, id) = (to_text(INVITE_PREFIX, &access), (wall() + lifetime).0, access.pass.id());
    let endpoints: Vec<_> = access.endpoints.iter().map(|it| format!("https://{}", it.address)).collect();
    let result = json!({ "token": token, "id": id, "expires_ms": expires, "endpoints": endpoints });
    control.say.result(&result, |_| format!("{token}\n"));
    control.say.step(format!(
        "Send this privately to one tenant, who runs `bocage login INVITE` before {}. It has the ID {} and lists {}.",
        say::time(expires),
        id.short(),
        say::counted(endpoints.len(), "endpoint"),
    ));
    Ok(())
}

async fn list(control: &Control) -> Result<(), Failure> {
    let row = |it: &IssuedInvite| {
        let state = match it.tenant_id {
            Some(tenant) => format!("used by {}", tenant.short()),
            None if it.withdrawn => "withdrawn".into(),
            None if it.expires_ms <= wall().0 => "expired".into(),
            None => format!("open until {}", say::time(it.expires_ms)),
        };
        [it.id.short(), say::time(it.issued_ms), percent(it.clauses.margin_basis_points) + "%", state]
    };
    let all: Vec<IssuedInvite> = control.get(PATH).await.map_err(explain_old_node)?;
    control.say.result(&all, |all| say::table(["ID", "ISSUED", "MARGIN", "STATE"], all.iter().map(row)));
    Ok(())
}

async fn withdraw(control: &Control, typed: &str) -> Result<(), Failure> {
    let (id, method, path, body) = if let Some(Access { pass, .. }) = from_text(INVITE_PREFIX, typed) {
        (pass.id(), Method::POST, "/v1/withdrawals".into(), codec::encode(&pass).0)
    } else {
        let mut all: Vec<IssuedInvite> = control.get(PATH).await.map_err(explain_old_node)?;
        all.retain(|it| is_id(&it.id.to_string(), &typed.to_lowercase()));
        let [IssuedInvite { id, .. }] = all[..] else {
            return Err(Failure::new(
                Exit::NotFound,
                "not-found",
                format!("{} invites of this node match that", all.len()),
            )
            .next("pass a whole invite, or an ID from: bocage tenant invites"));
        };
        (id, Method::DELETE, format!("{PATH}/{id}"), Bytes::new())
    };
    control.call(method, &path, body).await.map_err(explain_old_node)?;
    control.say.done(&json!({ "id": id, "withdrawn": true }), format!("Withdrew invite {}.", id.short()));
    Ok(())
}
