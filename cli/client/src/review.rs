//! The warnings that `plan` and `deploy` share, and the confirmation of a deploy that drops something.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use bocage_protocol::{id::CellId, network::Network};

use crate::{
    authority::Owned,
    confirm::{self, Answer},
    control::Control,
    difference, domain_moves,
    failure::{Exit, Failure},
    folders,
    group::Group,
    project::{Given, Project, existing::Existing},
    regroup::arrange::{self, warn_of_one_instance},
    say, secrets,
    tenant::Tenant,
};

/// A project beside the app that it would replace.
pub struct Review {
    pub existing: Option<Existing>,
    /// Present if the app has tiers.
    pub group: Option<Group>,
    /// The secrets that the release needs, and that neither the app has nor this deploy sets.
    pub unset_secrets: Vec<String>,
    /// Each completes "this deploy".
    losses: Vec<String>,
    /// The app was last deployed from another directory on this machine.
    is_from_elsewhere: bool,
}

impl Review {
    /// Gives a project without a manifest the app's settings, and prints the warnings that need no image.
    pub async fn of(control: &Control, tenant: &Tenant, project: &mut Project) -> Result<Self, Failure> {
        // A token is for one app, so a pipeline that used the former name can only have meant that one.
        if let Some(former) = project.former_name.clone()
            && let Some(token) = tenant.delegation.as_ref().and_then(|it| it.open().ok())
            && control.app_status(token.cell).await?.app == former
        {
            project.rename(former);
        }
        let (mut existing, app) = (Existing::find(control, tenant, project).await?, project.manifest().app.clone());
        if let Some(former) = project.former_name.as_ref().filter(|it| **it != app && tenant.delegation.is_none())
            && control.app(tenant.id(), former).await?.is_some()
        {
            say::warning(format!(
                "this deploys the app {app}. To update your app {former} instead, add --name {former}"
            ));
        }
        let group = Box::pin(group_of(control, tenant, project, existing.as_mut())).await?;
        project.relate(existing.as_ref())?;
        // Only now, because that reads a compose file's domains again.
        domain_moves::settle(control, tenant, project, existing.as_ref()).await?;
        if project.split()?.is_some_and(|it| !it.tiers().is_empty()) && group.is_none() {
            project
                .keep_whole(arrange::obstacle(control, tenant, &project.manifest().policy, existing.as_ref()).await?);
        }
        project.pin_edge(control).await?;
        let unset_secrets = warn_of_secrets(tenant, project, existing.as_ref());
        warn_of_callers(control, tenant, project).await;
        let Some(old) = &existing else {
            warn_of_away(project)?;
            return Ok(Self { existing, group, unset_secrets, losses: Vec::new(), is_from_elsewhere: false });
        };
        if tenant.delegation.is_none() && !project.secrets().is_empty() {
            project.compare_secrets(&secrets::current(control, tenant, old.cell, &app).await?);
        }
        let mut losses = project.inherit(old, control.say)?;
        warn_of_away(project)?;
        losses.extend(old.contents.iter().flat_map(|it| difference::remounts(it, &project.preview().1)));
        let new = project.manifest();
        if let Some(old) = &old.release {
            losses.extend(difference::widenings(&old.policy, &new.policy));
            losses.extend(difference::new_caches(&old.env, &new.env));
            losses.extend(
                old.domains.iter().filter(|it| !new.domains.contains(it)).map(|it| format!("drops the domain {it}")),
            );
            if old.policy.has_volumes() && new.policy.scale.max > 1 {
                warn_of_one_instance(&app);
            }
            for kept in old.policy.volumes.iter().filter(|_| tenant.token().is_some_and(|it| it.role.is_none())) {
                if new.policy.volumes.iter().any(|it| it.name == kept.name && it.snapshots < kept.snapshots) {
                    say::warning(format!(
                        "volume {} keeps {} snapshots: a token cannot lower that",
                        kept.name, kept.snapshots
                    ));
                }
            }
            if let Some(price) = old.policy.max_price.filter(|_| new.policy.max_price.is_none()) {
                say::warning(format!("this deploy removes the max_price of {price}"));
            }
        }
        for loss in &losses {
            say::warning(format!("this deploy {loss}"));
        }
        let is_unused = |name: &&String| {
            new.policy.volumes.iter().all(|it| it.name != **name) && !bocage_compose::Project::is_anonymous(name)
        };
        for name in old.full.status.volumes.iter().filter(is_unused) {
            say::warning(format!(
                "volume {name} is no longer mounted. Its data is kept until: bocage volumes rm {app} {name}"
            ));
        }
        let is_unrelated =
            |last: &PathBuf| project.folder.as_ref().is_some_and(|it| !it.starts_with(last) && !last.starts_with(it));
        let elsewhere = last_folder(old.cell).filter(|last| last.exists() && is_unrelated(last));
        if let Some(last) = &elsewhere {
            say::warning(format!("{app} was last deployed from {}. For a separate app, add --name", last.display()));
        }
        Ok(Self { existing, group, unset_secrets, losses, is_from_elsewhere: elsewhere.is_some() })
    }

    /// Unless `is_strict`, a script is stopped only from losing something that no manifest of its own asked to lose.
    pub fn confirm(&self, project: &Project, is_strict: bool) -> Result<(), Failure> {
        if self.losses.is_empty() && !self.is_from_elsewhere {
            return Ok(());
        }
        let app = &project.manifest().app;
        let what = match confirm::ask(&format!("Type the app's name, {app}, to deploy anyway: "), app)? {
            Answer::Yes => return Ok(()),
            Answer::Nobody if self.losses.is_empty() || (project.given == Given::Manifest && !is_strict) => {
                return Ok(());
            }
            Answer::Nobody => format!("this deploy {}", self.losses.join(", and ")),
            Answer::Other => "the deploy was not confirmed".into(),
        };
        Err(Failure::new(Exit::Usage, "unconfirmed", format!("{what}; nothing was changed"))
            .next("confirm with --yes, or choose another app with --name"))
    }
}

async fn group_of(
    control: &Control,
    tenant: &Tenant,
    project: &Project,
    existing: Option<&mut Existing>,
) -> Result<Option<Group>, Failure> {
    let Some(existing) = existing else { return Ok(None) };
    let app = Owned::new(control, tenant, existing.cell);
    Group::reject_tier(&app, "deploy --name").await?;
    let Some(group) = Group::of(&app).await?.filter(Group::is_split) else { return Ok(None) };
    if !project.has_manifest() {
        let what = format!("{} consists of several apps, so it needs its compose file", group.main.name);
        return Err(Failure::new(Exit::Usage, "group", what).next("deploy that, or choose another app with --name"));
    }
    existing.include_tiers(&group).await;
    Ok(Some(group))
}

/// The parts of a split project are checked once their scale is known.
fn warn_of_away(project: &Project) -> Result<(), Failure> {
    if project.split()?.is_none()
        && let Some(warning) = crate::away::warning(&project.manifest().app, &project.manifest().policy)
    {
        say::warning(warning);
    }
    Ok(())
}

/// A token cannot see the tenant's other apps.
async fn warn_of_callers(control: &Control, tenant: &Tenant, project: &Project) {
    let callers = Network::of(&project.manifest().env).allow_from;
    let names: BTreeSet<_> = callers.into_iter().map(|it| it.app).filter(|_| tenant.delegation.is_none()).collect();
    for name in names.iter().filter(|name| **name != project.manifest().app) {
        if control.apps(tenant.id(), Some(name)).await.is_ok_and(|apps| apps.iter().all(|it| it.app != *name)) {
            say::warning(format!("allow_from names {name}, but you have no such app yet"));
        }
    }
}

/// Returns those that are missing.
fn warn_of_secrets(tenant: &Tenant, project: &Project, existing: Option<&Existing>) -> Vec<String> {
    let (app, (_, contents)) = (&project.manifest().app, project.preview());
    let (given, mounted) = (project.secrets(), crate::project::used_secrets(&contents));
    let present = existing.map_or(&[][..], |it| &it.full.status.secrets);
    if tenant.delegation.is_some() && !given.is_empty() {
        say::warning("a deploy token cannot set secrets, so the app keeps its current ones");
    }
    let generated = project.to_generate(existing);
    let will_set =
        |name: &String| tenant.delegation.is_none() && (given.contains_key(name) || generated.contains_key(name));
    let unset: Vec<_> = mounted.iter().filter(|name| !will_set(name) && !present.contains(name)).cloned().collect();
    for name in &unset {
        say::warning(format!(
            "the secret {name} is not set, so this release cannot start: bocage secrets set {app} {name}"
        ));
    }
    if existing.is_some_and(|it| it.full.rollout.is_none()) {
        for name in project.file_secrets(existing).iter().filter(|it| present.contains(it) && !mounted.contains(it)) {
            say::warning(format!(
                "no service lists the secret {name}, and the app's older nodes give it to all of them as a variable: \
                 bocage secrets unset {app} {name}"
            ));
        }
    }
    unset
}

/// Best effort: it only serves a later warning.
pub fn remember_folder(cell: CellId, folder: &Path) {
    if let Ok(all) = folders::projects() {
        let _ = fs::create_dir_all(&all)
            .and_then(|()| fs::write(all.join(cell.to_string()), folder.as_os_str().as_encoded_bytes()));
    }
}

fn last_folder(cell: CellId) -> Option<PathBuf> {
    fs::read_to_string(folders::projects().ok()?.join(cell.to_string())).ok().map(Into::into)
}
