//! `bocage deploy [PATH]`: a manifest's app becomes a cell with instances, or a new release of the cell that it is.
//!
//! ```text
//!   read → upload bytes → plan ─ found the cell → wait until an instance runs → the edge answers
//!                       └ there is one already: sign a new release to it ┘
//! ```
use std::{collections::BTreeMap, time::Duration};

use bocage_api::app::Deployed;
use bocage_client::{
    addresses::{self, edge_of, url},
    buckets::{attach, storage::Account},
    ceiling,
    control::Control,
    deployment::{Live, Released, release, until_answered, until_running},
    endpoints,
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes::{check_old_nodes, mention_old_nodes},
    project::{What, generated},
    regroup::{deploy::Deployment, operation},
    review::{self, Review},
    services,
    target::Target,
    tenant::Tenant,
};
use bocage_protocol::cell::{TokenRole, rollout::Intent};
use clap::Args;

use crate::{
    say::{self, Results as _},
    verb::rollback,
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage deploy
  bocage deploy compose.yaml
  bocage deploy public/
  bocage deploy --image nginx
  bocage deploy examples/guestbook
  bocage deploy app.wasm --name my-app

The last line on stdout is the app's URL. Progress goes to stderr.")]
pub(crate) struct Deploy {
    #[command(flatten)]
    what: What,
    /// App name (overrides the manifest)
    #[arg(long, value_name = "APP")]
    name: Option<String>,
    /// Return as soon as the release is committed, before an instance runs
    #[arg(long)]
    no_wait: bool,
    /// Do not ask before widening where data may go, or dropping a domain or other settings
    #[arg(long, short)]
    yes: bool,
    /// Without a terminal, fail instead of warning if a manifest widens placement or drops a domain
    #[arg(long)]
    strict: bool,
}

impl Deploy {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let mut project = self.what.read(self.name.as_deref())?;
        project.check_exposure()?;
        let tenant = at.tenant_at_first_use()?;
        let control = at.control(&tenant)?;
        Box::pin(operation::settle_named(&control, &tenant, &project.manifest().app)).await?;
        let review = Review::of(&control, &tenant, &mut project).await?;
        if !self.yes {
            review.confirm(&project, self.strict)?;
            project.allow_questions();
        }
        let (existing, bucket, folder) = (review.existing.as_ref(), project.bucket.take(), project.folder.take());
        let (account, mut intent) = (Account { control: &control, tenant: &tenant }, Intent::default());
        intent.file_secrets = project.file_secrets(existing);
        intent.commit = self.what.commit();
        let generated =
            if tenant.delegation.is_none() { generated::values(&project, existing)? } else { BTreeMap::new() };
        let mut package = project.package(tenant.id(), at.say).await?;
        package.generated = generated;
        super::plan::distances::check_near(&control, tenant.id(), &package.manifest).await;
        if let Some(ingress) = package.contents.containers.as_ref().and_then(|it| it.ingress.as_ref()) {
            let before = existing.and_then(|it| it.contents.as_ref()?.containers.as_ref()?.ingress.as_ref());
            at.say.news(before != Some(ingress), format!("the public port is {}:{}", ingress.service, ingress.port));
        }
        if let Some(bucket) = &bucket {
            Box::pin(attach::attach(account, bucket, &mut package)).await?;
        }
        if tenant.delegation.is_some() {
            package.secrets.clear();
        }
        let group = review.group.as_ref();
        let is_group = group.is_some() || package.split.is_some();
        let (manifest, is_public) = (package.manifest.clone(), package.is_public);
        let generated_names = package.generated.keys().cloned().collect::<Vec<_>>().join(", ");
        let lacks_ingress = package.contents.containers.as_ref().is_some_and(|it| it.ingress.is_none());
        let released = if is_group {
            let (control, tenant, waits) = (&control, &tenant, !self.no_wait);
            let Intent { file_secrets, commit, .. } = intent;
            let deployment = Deployment { control, tenant, existing, group, file_secrets, commit, waits };
            Box::pin(deployment.run(package)).await.map(|deployed| Released { deployed, previous: None })
        } else {
            if tenant.delegation.is_none() || tenant.role() == Some(TokenRole::Operator) {
                intent.ceiling = ceiling::for_deploy(&control, &package.manifest.policy, existing).await?;
            }
            release(&control, &tenant, &package, intent).await
        };
        let Released { deployed, previous } = released.map_err(|it| mention_old_nodes(it, &manifest.policy))?;
        let cell = deployed.cell.parse().expect("release gave a cell's id");
        if let Some(folder) = folder {
            review::remember_folder(cell, &folder);
        }
        if tenant.delegation.is_none() {
            endpoints::refresh(&control).await;
        }
        check_old_nodes(&control, cell, &manifest.policy).await?;
        let started =
            if self.no_wait { Ok(None) } else { until_running(&control, cell, deployed.release).await.map(Some) };
        // A group's new key is only staged until its nodes have taken their steps.
        if let Some(bucket) = bucket.filter(|_| tenant.delegation.is_none() && !(is_group && self.no_wait))
            && let Err(failure) = Box::pin(attach::revoke_unused(account, &bucket.name, &deployed.app, cell)).await
        {
            say::warning(format!("cannot revoke unused keys of bucket {}: {}", bucket.name, failure.what));
        }
        match started {
            Err(failure) => {
                return Err(rollback::undo(&control, &tenant, cell, deployed.release, previous, failure).await);
            }
            Ok(Some(status)) => {
                generated::forget(cell);
                services::warnings(&services::list(&control, cell, &status).await).iter().for_each(say::warning);
            }
            Ok(None) => {}
        }
        if !generated_names.is_empty() {
            at.say.step(format!("generated {generated_names}. To read one: bocage secrets get {} NAME", deployed.app));
        }
        let edge = edge_of(&control).await?;
        let mut live = live(&deployed, &edge);
        if manifest.policy.scale.max == 0 {
            say::warning(format!("{0} stays stopped. Start it: bocage scale {0} --min 1 --max 1", live.app));
        } else if !self.no_wait {
            // A public endpoint says nothing about whether its plain edge is reachable.
            if !matches!(control.target, Target::Https(_)) {
                until_answered(&edge, &deployed.host, "/").await?;
            }
            at.say.step(say::green(&format!("{} is live, release {}", live.app, live.release)));
        }
        let wait = if self.no_wait || !is_public { Duration::ZERO } else { addresses::FIRST_CERTIFICATE_MAX };
        live.url = addresses::https_url(&control, cell, wait).await.unwrap_or(live.url);
        let addresses = bocage_client::addresses::announce(&control, cell, !self.no_wait).await;
        if lacks_ingress {
            live.url = bocage_client::addresses::in_place_of(&addresses, &live.host).unwrap_or(live.url);
        }
        if let Some(entry) = self.what.catalog_entry()? {
            at.say.step(entry.login(&live.app));
            at.say.step(format!("To see it: bocage secrets get {} {}", live.app, bocage_client::catalog::PASSWORD));
        } else if !is_public && addresses.is_empty() {
            at.say.step(format!("It has no public port. To reach it: bocage proxy {} LOCAL:REMOTE", live.app));
        }
        at.say.result(&live, |live| format!("{}\n", live.url));
        if self.no_wait || manifest.domains.is_empty() {
            return Ok(());
        }
        has_its_domains(&control, &tenant, &live.app).await
    }
}

/// Whether no other tenant has a domain of the app's manifest.
async fn has_its_domains(control: &Control, tenant: &Tenant, app: &str) -> Result<(), Failure> {
    let apps = control.apps(tenant.id(), Some(app)).await?;
    let taken: Vec<_> = apps.into_iter().flat_map(|app| app.taken).collect();
    if taken.is_empty() {
        return Ok(());
    }
    let what = format!("{app} is live, but another tenant owns {}", taken.join(", "));
    let next =
        "if the domain is yours, prove it in DNS with `bocage domains check APP`; otherwise remove it from [domains]";
    Err(Failure::new(Exit::Partial, "domain-taken", what).next(next))
}

fn live(deployed: &Deployed, edge: &str) -> Live {
    let Deployed { app, cell, release, host } = deployed.clone();
    Live { url: url(&host, edge), app, cell, release, host }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_the_port_only_where_it_must() {
        assert_eq!(url("a.b.localhost", "127.0.0.1:80"), "http://a.b.localhost/");
        assert_eq!(url("a.b.localhost", "127.0.0.1:8080"), "http://a.b.localhost:8080/");
    }
}
