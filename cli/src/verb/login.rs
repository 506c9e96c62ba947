//! `bocage login`: make or load the tenant's key, and exchange an invite for access to a mesh.
use std::process::ExitCode;

use bocage_api::{
    access::{Access, from_text},
    time::wall,
};
use bocage_client::{
    control,
    failure::{Exit, Failure},
    invocation::Invocation,
    kit, kit_upkeep,
    logins::{self, INVITE_PREFIX},
    target::Target,
    tenant::{self, Tenant, first_key},
};
use bocage_protocol::codec;
use clap::Args;
use http::Method;
use serde_json::json;

use super::keys::recover;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Login {
    /// The output of an operator's `bocage tenant invite`
    invite: Option<String>,
    /// Forget the newest login, and keep the key
    #[arg(long, conflicts_with = "invite")]
    forget: bool,
    /// Display name for a new key (need not be unique)
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    recovery: first_key::Recovery,
}

impl Login {
    pub(crate) async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        if self.forget {
            return forget(at);
        }
        let invite = self.invite.as_deref().map(parse).transpose()?;
        let key = tenant::path(at.key.as_ref())?;
        let recovered = Box::pin(recover::resume(at, &key, invite.as_ref())).await?;
        let (tenant, made) = Tenant::load_or_make(Some(&key), self.name.as_deref(), self.recovery)?;
        let path = tenant.path.display().to_string();

        at.say.step(match &made {
            Some(apart) => {
                format!(
                    "Created your key: {path}. Keep it secret.{}{}",
                    first_key::told(apart),
                    first_key::told_of_kit(&tenant)
                )
            }
            None if invite.is_some() => format!("Using your key: {path}."),
            None => format!("Logged in as {} (key: {path}).", tenant.key.name),
        });
        let local_kit = Some(kit::local_path(&key, tenant.id())).filter(|kit| kit.exists());
        let mut said = json!({
            "tenant": tenant.id(), "name": tenant.key.name, "key": path, "made": made.is_some(), "recovery": made,
            "kit": local_kit,
        });
        if let Some(invite) = invite {
            let access = match recovered {
                Some(access) => access,
                None => redeem(at, &tenant, &invite).await?,
            };
            said["clauses"] = json!(invite.sponsorship(tenant.id()).map(|it| it.clauses()));
            said["mesh"] = access.mesh.to_string().into();
            said["endpoints"] = access.endpoints.iter().map(|it| format!("https://{}", it.address)).collect();
            let endpoints = say::counted(access.endpoints.len(), "endpoint");
            at.say.step(format!("Commands now go to the mesh of {}, through any of {endpoints}.", access.zone));
            kit_upkeep::refresh_after_change(at).await;
        }
        if made.is_none() {
            kit_upkeep::remind(at);
        }
        at.say.result(&said, |_| format!("{}\n", tenant.id()));
        Ok(ExitCode::SUCCESS)
    }
}

pub(super) fn parse(text: &str) -> Result<Access, Failure> {
    from_text(INVITE_PREFIX, text).ok_or_else(|| {
        let next = match text.trim().split('-').nth(1) {
            Some("invite") => "this is an operator's invite: use it with bocage node join",
            Some("token") => "this is a deploy token: set it as BOCAGE_TOKEN",
            _ => "check that it was copied completely",
        };
        Failure::new(Exit::Usage, "invite", format!("expected a tenant's invite, starting with {INVITE_PREFIX}"))
            .next(next)
    })
}

/// The mesh's endpoints, unless `--node` names another way into it.
pub(super) fn target(at: &Invocation, access: &Access) -> Target {
    at.node.clone().filter(|_| at.node_is_typed).unwrap_or_else(|| Target::mesh(access))
}

pub(super) async fn redeem(at: &Invocation, tenant: &Tenant, invite: &Access) -> Result<Access, Failure> {
    let mut all = logins::load()?;
    let control = at.control_at(target(at, invite), Some(tenant.signer()));
    let mut access: Access =
        control::decode(&control.call(Method::POST, "/v1/login", codec::encode(&invite.pass).0).await?)?;
    access.endpoints = logins::merge(access.endpoints, &invite.endpoints);
    let sponsorship = bocage_client::billing::terms::accept(invite, tenant, at.say)?;
    if all.iter().any(|it| (it.tenant, it.access.mesh) == (tenant.id(), access.mesh) && it.sponsorship != sponsorship) {
        at.say.step("This applies to new apps. To move your existing ones: bocage contract transfer");
    }
    all.retain(|login| (login.tenant, login.access.mesh) != (tenant.id(), access.mesh));
    all.insert(0, logins::Login { tenant: tenant.id(), access: access.clone(), made: wall(), sponsorship });
    logins::save(&all).map(|()| access)
}

fn forget(at: &Invocation) -> Result<ExitCode, Failure> {
    let all = logins::load()?;
    let (login, rest) =
        all.split_first().ok_or_else(|| Failure::new(Exit::NotFound, "login", "you are not logged in to a mesh"))?;
    logins::save(rest)?;
    at.say.done(&json!({ "mesh": login.access.mesh }), format!("Forgot the mesh of {}.", login.access.zone));
    Ok(ExitCode::SUCCESS)
}
