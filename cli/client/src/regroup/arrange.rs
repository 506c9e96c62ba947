//! Fits a split project to the mesh, for `plan` and `deploy`. It changes nothing there.

use bocage_api::{
    domains::Domains,
    words::{Code, Role},
};
use bocage_compose::Obstacle;
use bocage_protocol::{
    capacity::Capabilities, internal::operation::RULES_OF_OPERATIONS, network::Network, placement::Policy,
};
use futures::{StreamExt as _, stream};
use tokio::time::timeout;

use crate::{
    addresses,
    authority::Owned,
    control::{Control, hosts::PARALLEL_MAX},
    failure::{Exit, Failure},
    group::{GLANCE_MAX, Group, Member, Record, naming},
    old_nodes::has_rules,
    project::{existing::Existing, split::Split},
    say,
    tenant::Tenant,
};

/// Why an app that is not yet split must stay whole.
pub async fn obstacle(
    control: &Control,
    tenant: &Tenant,
    policy: &Policy,
    existing: Option<&Existing>,
) -> Result<Option<Obstacle>, Failure> {
    if tenant.delegation.is_some() {
        return Ok(Some(Obstacle::new("a token cannot create apps", "Deploy once with the tenant's key.")));
    }
    let Policy { home, requires, .. } = policy.clone();
    let needs = Some(policy.instance_needs().without(Capabilities::VOLUME) | Capabilities::NETWORK);
    let is_old = match control.plan(&Policy { home, requires, needs, allow_degraded: true, ..Policy::default() }).await
    {
        Err(failure) if failure.code() == Code::Unplaceable => true,
        plan => plan.map(|_| existing.is_some_and(|it| it.full.rollout.is_none()))?,
    };
    let help = "Deploy again once they have room, and are newer than 0.2.0.";
    Ok(is_old.then(|| Obstacle::new("its nodes do not offer the private network", help)))
}

/// Names the tiers and settles their scale. Returns those that exist.
pub async fn arrange(
    control: &Control,
    tenant: &Tenant,
    split: &mut Split,
    existing: Option<&Existing>,
    group: Option<&Group>,
) -> Result<Vec<Member>, Failure> {
    let mut members = Vec::new();
    for index in 1..split.parts.len() {
        let (name, member) = name(control, tenant, split, index, group).await?;
        split.parts[index].app = name;
        members.extend(member);
    }
    split.holds_tiers = existing.is_none_or(|app| has_rules(&app.full.status, RULES_OF_OPERATIONS));
    split.domain = domain(control, tenant, split, existing).await?;
    for index in 0..split.parts.len() {
        let tier = members.iter().find(|it| it.name == split.parts[index].app).map(Member::release);
        let old = if index == 0 { existing.and_then(|it| it.release.as_ref()) } else { tier };
        fit(control, split, index, old.map(|it| &it.policy)).await;
    }
    let new: Vec<_> =
        split.tiers().iter().map(|it| &it.app).filter(|name| members.iter().all(|it| it.name != **name)).collect();
    tell(control, split, !new.is_empty());
    if !new.is_empty() {
        warn_of_targets(control, tenant, split, &new).await;
    }
    for tier in group.iter().flat_map(|it| &it.tiers).filter(|it| members.iter().all(|kept| kept.name != it.name)) {
        control.say.step(format!("{} is no longer needed, and is deleted after the deploy", tier.name));
    }
    Ok(members)
}

async fn name(
    control: &Control,
    tenant: &Tenant,
    split: &Split,
    index: usize,
    group: Option<&Group>,
) -> Result<(String, Option<Member>), Failure> {
    let (main, service) = (&split.main().app, &split.parts[index].services[0]);
    let used: Vec<_> = split.parts[..index].iter().map(|part| part.app.clone()).collect();
    let names = naming::candidates(main, service);
    match names.iter().filter(|name| !used.contains(name)).find_map(|name| group?.tier(name)) {
        Some(tier) => Ok((tier.name.clone(), Some(tier.clone()))),
        None => naming::choose(control, tenant, main, service, &used).await,
    }
}

/// As the main app's nodes choose it: the file's first domain, or else the oldest added one with a certificate.
async fn domain(
    control: &Control,
    tenant: &Tenant,
    split: &Split,
    existing: Option<&Existing>,
) -> Result<Option<(String, bool)>, Failure> {
    let (zone, mut certified) = (format!(".{}", control.status().await?.zone), Vec::new());
    if let Some(&Existing { cell, ref release, .. }) = existing.filter(|_| !split.tiers().is_empty()) {
        let Domains { domains, .. } = control.get(&addresses::domains_path(cell)).await?;
        let is_dropped = |name: &String| {
            release.iter().any(|it| it.domains.contains(name)) && !split.whole.manifest.domains.contains(name)
        };
        let all = domains.into_iter().filter(|it| it.custom && it.certificate.iter().any(|it| it.source != "local"));
        certified.extend(all.map(|it| it.name).filter(|it| !is_dropped(it)));
        if let Ok(Some(authority)) = Owned::new(control, tenant, cell).authority().await {
            certified.sort_by_key(|it| authority.domains.get(it).copied());
        }
    }
    let routes = Network::of(&split.whole.manifest.env).routes;
    let is_routed = |name: &String| routes.iter().any(|it| it.path.is_empty() && it.host.as_ref() == Some(name));
    let chosen =
        split.whole.manifest.domains.iter().chain(&certified).find(|it| !it.ends_with(&zone) && !is_routed(it));
    Ok(chosen.map(|it| (it.clone(), certified.contains(it))))
}

/// Each instance needs a node, whereas Docker runs any number of replicas on one machine.
async fn fit(control: &Control, split: &mut Split, index: usize, old: Option<&Policy>) {
    let (policy, part) = (split.piece(&split.parts[index]).manifest.policy, &mut split.parts[index]);
    if part.scale.max > 1 && old.is_some_and(Policy::has_volumes) {
        (part.scale.min, part.scale.max) = (part.scale.min.min(1), 1);
        return warn_of_one_instance(&part.app);
    }
    let (wanted, had) = (part.scale.min, old.map_or(1, |it| it.scale.min.max(1)));
    if !part.may_shrink || wanted <= had {
        return;
    }
    let room = match control.plan(&Policy { allow_degraded: true, away: Vec::new(), ..policy }).await {
        Ok(plan) => {
            u32::try_from(plan.placed.iter().filter(|it| it.role() == Role::Instance).count()).unwrap_or(wanted)
        }
        // Some tokens may not plan.
        Err(it) if it.exit == Exit::Unauthorised && old.is_some_and(|it| it.scale.max != wanted) => wanted,
        Err(_) => had,
    };
    part.scale.min = room.clamp(had, wanted);
    if part.scale.min < wanted {
        say::warning(format!(
            "service {} starts with {} of its {wanted} replicas, because each needs a node with room, within max_price",
            part.services[0], part.scale.min
        ));
    }
}

/// Another app's `allow_from` names apps, so a service that moves to a tier is no longer on it.
async fn warn_of_targets(control: &Control, tenant: &Tenant, split: &Split, new: &[&String]) {
    let (main, apps) = (&split.main().app, control.apps(tenant.id(), None).await.unwrap_or_default());
    let others = apps.iter().filter(|app| split.parts.iter().all(|it| it.app != app.app));
    let read =
        others.map(async |it| timeout(GLANCE_MAX, control.current_release(it.cell.parse().ok()?)).await.ok()?.ok());
    let releases: Vec<_> = stream::iter(read).buffered(PARALLEL_MAX).collect().await;
    for target in releases.into_iter().flatten().filter(|it| Record::of(it).part_of() != Some(main)) {
        let callers = Network::of(&target.env).allow_from;
        let lists = |name: &String| callers.iter().any(|it| it.app == *name);
        for tier in new.iter().filter(|it| lists(main) && !lists(it)) {
            say::warning(format!("{} allows {main}, but not its new part: add {tier} to its allow_from", target.app));
        }
    }
}

fn tell(control: &Control, split: &Split, has_new_tiers: bool) {
    let (manifest, count) = (&split.whole.manifest, split.parts.len());
    let callers = Network::of(&manifest.env).allow_from;
    for part in &split.parts {
        let (app, services, scale) = (&part.app, part.services.join(", "), part.scale);
        let least = if scale.min == scale.max { String::new() } else { format!("{} to ", scale.min) };
        control.say.news(
            has_new_tiers,
            format!("{app} runs {services} in {least}{}", say::counted(scale.max as usize, "instance")),
        );
        crate::away::warning(app, &split.piece(part).manifest.policy).inspect(|it| say::warning(it));
        if *app != manifest.app && callers.iter().any(|it| it.service.as_ref().is_none_or(|it| part.has(it))) {
            say::warning(format!("your other apps reach {services} at {app}.internal, not {}.internal", manifest.app));
        }
    }
    if let Some(price) = manifest.policy.max_price.filter(|_| count > 1) {
        say::warning(format!("the max_price of {price} applies to each of these {count} apps, not to their sum"));
    }
}

pub fn warn_of_one_instance(app: &str) {
    say::warning(format!("{app} runs one instance, because it has had volumes. To scale it, deploy it with --name"));
}
