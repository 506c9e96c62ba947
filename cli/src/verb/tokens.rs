//! `bocage tokens`: keys that can work on one app until they expire or are revoked.

use std::time::Duration;

use bocage_api::{
    access::to_text,
    keyfile::{KeyFile, Kind},
    time::wall,
};
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    group::{Group, Member},
    invocation::Invocation,
    logins::{self, TOKEN_PREFIX, Token},
    old_nodes,
};
use bocage_protocol::{
    cell::{self, AuthorityAction, Delegation, TokenRole, state::RULES_OF_INTEGRITY},
    id::NodeId,
    quantity,
};
use clap::Subcommand;
use serde_json::{Value, json};

use crate::say::{self, Results as _};

const NAME_BYTES_MAX: usize = 100;
const LIFETIME_MAX: Duration = Duration::from_hours(3_650 * 24);

#[derive(Debug, Subcommand)]
pub(crate) enum Tokens {
    /// Print a new token, for use as `BOCAGE_TOKEN`
    Create {
        /// App name
        app: String,
        /// A label to recognise it by
        #[arg(long, default_value = "ci")]
        name: String,
        /// Validity period, such as 12h or 90d
        #[arg(long, default_value = "90d", value_name = "TIME", value_parser = quantity::duration)]
        expires: Duration,
        /// viewer, deployer or operator [default: none, which can deploy any manifest and do nothing else]
        #[arg(long)]
        role: Option<TokenRole>,
    },
    /// List an app's unexpired tokens
    List {
        /// App name
        app: String,
    },
    /// Revoke a token
    Revoke {
        /// App name
        app: String,
        /// The token's id or name
        token: String,
    },
}

impl Tokens {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Create { app, name, expires, role } => create(at, &app, name, expires, role).await,
            Self::Revoke { app, token } => revoke(at, &app, &token).await,
            Self::List { app } => {
                let tokens = unexpired(&Owned::find(at, &app).await?).await?;
                let rows = tokens.iter().map(|it| {
                    let role = it.role.map_or("-".into(), |role| role.to_string());
                    [id(it), say::printable(&it.delegation.name), say::time(it.delegation.expires.0), role]
                });
                let listed: Vec<_> = tokens.iter().map(as_json).collect();
                at.say.result(&listed, |_| say::table(["ID", "NAME", "EXPIRES", "ROLE"], rows));
                Ok(())
            }
        }
    }
}

async fn create(
    at: &Invocation,
    app: &str,
    name: String,
    lifetime: Duration,
    role: Option<TokenRole>,
) -> Result<(), Failure> {
    if name.len() > NAME_BYTES_MAX || lifetime.is_zero() || lifetime > LIFETIME_MAX {
        let what = format!("a token needs a name of at most {NAME_BYTES_MAX} bytes and an expiry within ten years");
        return Err(Failure::new(Exit::Usage, "token", what));
    }
    let owned = Owned::find(at, app).await?;
    if role.is_some() && !old_nodes::has_rules(&owned.control.app_status(owned.cell).await?, RULES_OF_INTEGRITY) {
        return Err(old_nodes::too_old());
    }
    let (tenant, mesh) = (&owned.tenant, owned.control.status().await?.mesh);
    let keys = KeyFile::generate(Kind::Tenant, &name, wall()).keys;
    let delegation = Delegation { cell: owned.cell, key: keys.public(), name, expires: wall() + lifetime };
    let granted = cell::Token::new(delegation, role);
    let mut parts = Vec::new();
    for Member { name, app, .. } in Group::of(&owned).await?.into_iter().flat_map(|it| it.tiers) {
        let grant =
            cell::Token::new(Delegation { cell: app.cell, ..granted.delegation.clone() }, role).sign(&tenant.key.keys);
        app.change(AuthorityAction::Delegate(grant.clone())).await?;
        parts.push((name, grant));
    }
    let token = Token {
        parts,
        secret: keys.secret(),
        tenant: tenant.key.signed_genesis().expect("a tenant's key file has a genesis"),
        successions: tenant.key.successions.clone(),
        delegation: granted.sign(&tenant.key.keys),
        login: logins::load()?.into_iter().find(|it| it.tenant == tenant.id() && it.access.mesh.to_string() == mesh),
    };
    owned.change(AuthorityAction::Delegate(token.delegation.clone())).await?;
    let (text, mut created) = (to_text(TOKEN_PREFIX, &token), as_json(&granted));
    created["token"] = text.as_str().into();
    at.say.result(&created, |_| format!("{text}\n"));
    at.say.step(format!(
        "Token {} {} {app} until {}. It is not shown again: store it as the secret BOCAGE_TOKEN{}.",
        id(&granted),
        role.map_or("can deploy, and change the placement and price of".into(), |role| format!(
            "has the {role} role for"
        )),
        say::time(granted.delegation.expires.0),
        if token.login.is_some() { "" } else { ", and set BOCAGE_NODE" },
    ));
    Ok(())
}

async fn revoke(at: &Invocation, app: &str, which: &str) -> Result<(), Failure> {
    let owned = Owned::find(at, app).await?;
    let mut tokens = unexpired(&owned).await?;
    tokens.retain(|it| id(it) == which || it.delegation.name == which);
    let [token] = &tokens[..] else {
        let (exit, count) =
            if tokens.is_empty() { (Exit::NotFound, "no token") } else { (Exit::Usage, "several tokens") };
        return Err(Failure::new(exit, "token", format!("{app} has {count} with that id or name"))
            .next(format!("use an id from: bocage tokens list {app}")));
    };
    owned.change(AuthorityAction::Revoke(token.delegation.key)).await?;
    let tiers = async {
        let group = Group::reachable(&owned).await?;
        for Member { app, .. } in group.iter().flat_map(|it| &it.tiers) {
            if unexpired(app).await?.iter().any(|it| it.delegation.key == token.delegation.key) {
                app.change(AuthorityAction::Revoke(token.delegation.key)).await?;
            }
        }
        group.and_then(|mut it| it.silent.pop()).map_or(Ok(()), |(_, failure)| Err(failure))
    };
    tiers.await.map_err(|it: Failure| {
        Failure::new(Exit::Partial, &it.code, format!("the token may still work for parts of {app}: {}", it.what))
            .next(format!("for each part in `bocage apps`, run: bocage tokens revoke PART {}", id(token)))
    })?;
    at.say.done(&as_json(token), format!("Revoked token {}.", id(token)));
    Ok(())
}

async fn unexpired(owned: &Owned) -> Result<Vec<cell::Token>, Failure> {
    let delegates = owned.authority().await?.into_iter().flat_map(|it| it.delegates.into_values());
    Ok(delegates.filter_map(|signed| cell::Token::open(&signed)).filter(|it| wall() < it.delegation.expires).collect())
}

fn id(token: &cell::Token) -> String {
    NodeId(token.delegation.key.0).short()
}

fn as_json(token: &cell::Token) -> Value {
    let Delegation { name, expires, .. } = &token.delegation;
    json!({ "id": id(token), "name": name, "expires_ms": expires.0, "role": token.role.map(|it| it.to_string()) })
}
