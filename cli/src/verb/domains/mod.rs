//! `bocage domains`: an app's custom domains and their certificates.

mod add;
pub(crate) mod report;

use bocage_api::domains::Domains as Report;
use bocage_client::{
    addresses,
    authority::Owned,
    control::{self, Repeat},
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes::explain_old_node,
};
use bocage_protocol::cell::{AuthorityAction, TenantAction};
use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use serde_json::json;

use crate::say::{self, Results as _};

#[derive(Debug, Subcommand)]
pub(crate) enum Domains {
    /// Add a domain to an app, and show the DNS records that it needs
    Add(add::Add),
    /// List an app's hostnames and their certificates
    List {
        /// App name
        app: String,
    },
    /// Check an app's domains in DNS now; exits with 4 if one is not proven
    Check {
        /// App name
        app: String,
        /// Only this domain
        #[arg(value_parser = bocage_dns::hostname)]
        domain: Option<String>,
    },
    /// Remove a domain from an app
    Rm {
        /// App name
        app: String,
        /// The domain
        #[arg(value_parser = bocage_dns::hostname)]
        domain: String,
        /// Keep the domain, and replace its uploaded certificate with an automatic one
        #[arg(long)]
        cert_only: bool,
    },
}

impl Domains {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Add(add) => add.run(at).await,
            Self::List { app } => {
                at.say.result(&list(&Owned::find(at, &app).await?).await?, report::in_full);
                Ok(())
            }
            Self::Check { app, domain } => {
                let unproven = check(&Owned::find(at, &app).await?, domain.as_deref()).await?;
                if unproven.is_empty() {
                    return Ok(());
                }
                Err(Failure::new(Exit::Conflict, "unproven", format!("DNS does not prove {}", unproven.join(", ")))
                    .next("create the records above, allow a few minutes for DNS caches, and check again"))
            }
            Self::Rm { app, domain, cert_only } => remove(&Owned::find(at, &app).await?, &domain, cert_only).await,
        }
    }
}

async fn list(owned: &Owned) -> Result<Report, Failure> {
    owned.control.get(&addresses::domains_path(owned.cell)).await.map_err(explain_old_node)
}

/// Prints the result, and returns the domains that are not proven.
async fn check(owned: &Owned, only: Option<&str>) -> Result<Vec<String>, Failure> {
    let checked =
        owned.control.post(&(addresses::domains_path(owned.cell) + "/check"), Bytes::new(), Repeat::Safely).await;
    let mut all: Report = control::read(&checked.map_err(explain_old_node)?)?;
    let host = all.domains.first().map(|own| own.name.clone()).unwrap_or_default();
    all.domains.retain(|domain| only.is_none_or(|only| domain.name == only));
    if let Some(only) = only.filter(|_| all.domains.is_empty()) {
        return Err(unknown(only));
    }
    let checked = report::Checked::of(all, &host, owned.tenant.id());
    owned.control.say.result(&checked, report::Checked::text);
    Ok(checked.all.domains.into_iter().filter(|it| it.proven != Some(true)).map(|it| it.name).collect())
}

async fn remove(owned: &Owned, domain: &String, cert_only: bool) -> Result<(), Failure> {
    let (control, removed) = (&owned.control, json!({ "domain": domain }));
    if !list(owned).await?.domains.iter().any(|it| it.name == *domain && (it.custom || cert_only)) {
        return Err(unknown(domain));
    }
    if cert_only {
        control.call(Method::DELETE, &certificate_path(owned, domain), Bytes::new()).await?;
        control.say.done(&removed, format!("{domain} has no uploaded certificate now."));
        return Ok(());
    }
    owned.change(AuthorityAction::RemoveDomain(domain.clone())).await?;
    let mut release = control.current_release(owned.cell).await?;
    if release.domains.contains(domain) {
        release.domains.retain(|it| it != domain);
        owned.submit(TenantAction::Release(Box::new(release))).await?;
        say::warning(format!(
            "unless another app serves {domain}, remove it from the manifest too, or the next deploy adds it again"
        ));
    }
    control
        .say
        .done(&removed, format!("Removed {domain}. Unless another app needs its DNS records, delete those too."));
    Ok(())
}

fn certificate_path(owned: &Owned, domain: &str) -> String {
    format!("/v1/cells/{}/certificates/{domain}", owned.cell)
}

fn unknown(domain: &str) -> Failure {
    Failure::new(Exit::NotFound, "not-found", format!("{domain} is not a custom domain of this app"))
        .next("list its domains: bocage domains list APP")
}
