//! Domains in a manifest that another of the tenant's apps serves.
//!
//! Among one tenant's apps, a domain that DNS has not proven goes to the app that began to name it last.

use crate::{
    control::Control,
    failure::Failure,
    project::{Project, existing::Existing},
    say,
    tenant::Tenant,
};

/// Takes those domains out of a project that is deployed with `--name`. Any other deploy is told what it moves.
pub(crate) async fn settle(
    control: &Control,
    tenant: &Tenant,
    project: &mut Project,
    existing: Option<&Existing>,
) -> Result<(), Failure> {
    let (app, domains) = (project.manifest().app.clone(), project.manifest().domains.clone());
    if domains.is_empty() {
        return Ok(());
    }
    let named = existing.and_then(|existing| existing.release.as_ref()).map_or(&[][..], |release| &release.domains);
    let may_move = project.may_move_domains || project.overridden_name.is_none();
    if tenant.delegation.is_some() {
        // A token cannot see the tenant's other apps, so it adds no domain from the manifest of another.
        let Some(other) = project.overridden_name.clone().filter(|name| *name != app) else { return Ok(()) };
        for domain in domains.iter().filter(|domain| !named.contains(domain)) {
            if may_move { warn_of_move(domain, &other) } else { leave(project, domain, &other) }
        }
        return Ok(());
    }
    let apps = control.apps(tenant.id(), None).await?;
    for domain in &domains {
        let Some(other) = apps.iter().find(|other| other.app != app && other.hosts.contains(domain)) else { continue };
        let other = &other.app;
        if !may_move {
            leave(project, domain, other);
        } else if named.contains(domain) {
            say::warning(format!(
                "{other} serves the domain {domain}. To give it to {app}: bocage domains rm {other} {domain}"
            ));
        } else {
            warn_of_move(domain, other);
        }
    }
    Ok(())
}

fn warn_of_move(domain: &str, other: &str) {
    say::warning(format!("this deploy moves the domain {domain} from {other}, unless DNS proves it there"));
}

fn leave(project: &mut Project, domain: &str, other: &str) {
    say::warning(format!("the domain {domain} stays with {other}. To move it, add --move-domains"));
    project.drop_domain(domain);
}
