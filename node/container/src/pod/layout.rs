//! Gives each service of a release its container and link.

use std::collections::BTreeSet;

use bocage_workload::internal::{Change, Changes, release_arguments};

use super::{Pod, Sandbox};
use crate::holder::{Container, Plan};
use crate::net::topology::Link;

/// Fills in `containers` and `new_links`. In an update, unchanged services keep those that they have in `old`.
pub(super) fn arrange(pod: &Pod, plan: &mut Plan, old: Option<(&Sandbox, &Changes)>) {
    let app = &plan.launch.app;
    let services = app.services.iter().enumerate().map(|(index, service)| (index, service.arguments(None)));
    let release = app.release_command.as_ref().filter(|_| plan.launch.run_release_command).and_then(|release| {
        let index = plan.index_of(&release.service)?;
        Some((index, release_arguments(&app.services[index], &release.command)))
    });
    let container = |(service, arguments)| {
        let number = pod.base.next_number();
        let id = format!("{}{number}", pod.base.prefix);
        Container { id, number, service, arguments, link: Link::first(0), is_kept: false }
    };
    plan.containers = services.chain(release).map(container).collect();

    let old_links = old.map(|(old, _)| old.plan.links()).unwrap_or_default();
    let taken: BTreeSet<_> = old_links.iter().map(|link| link.slot).collect();
    // From the highest one on, so that a removed service's address does not soon lead to another.
    let after = taken.last().map_or(0, |slot| slot.wrapping_add(1));
    let mut free = (0..=u8::MAX).map(|step| after.wrapping_add(step)).filter(|slot| !taken.contains(slot));
    for owner in plan.link_owners().collect::<Vec<_>>() {
        let link = old.and_then(|(old, changes)| next_link(pod, plan, owner, old, changes));
        let link = link.unwrap_or_else(|| Link::first(free.next().expect("two releases have at most 128 services")));
        for index in 0..plan.containers.len() {
            if plan.network_of(index) == owner {
                plan.containers[index].link = link;
            }
        }
    }
    plan.new_links = &plan.links() - &old_links;

    let Some((old, changes)) = old else { return };
    for (index, service) in old.plan.services().iter().enumerate() {
        if let (Some(Change::Keep), Some(own)) = (changes.of(&service.name), plan.index_of(&service.name)) {
            plan.containers[own] = Container { service: own, is_kept: true, ..old.plan.containers[index].clone() };
        }
    }
}

/// `None` if the service had no link of its own.
fn next_link(pod: &Pod, plan: &Plan, owner: usize, old: &Sandbox, changes: &Changes) -> Option<Link> {
    let name = &plan.services()[owner].name;
    let before = old.plan.index_of(name).filter(|index| old.plan.network_of(*index) == *index)?;
    let link = old.plan.link_of(before);
    // What a namespace gets only when it is created.
    let settings = |pod: &Pod, plan: &Plan, owner: usize| {
        let members = (0..plan.services().len()).filter(|index| plan.network_of(*index) == owner);
        let sysctls: Vec<_> = members.map(|index| plan.options_of(index).sysctls.clone()).collect();
        (sysctls, plan.services()[owner].internal, pod.hairpin.ports(plan, owner))
    };
    let is_reused = match changes.of(name) {
        Some(Change::Keep) => true,
        Some(Change::Overlap) => false,
        _ => settings(pod, plan, owner) == settings(&old.pod, &old.plan, before),
    };
    Some(if is_reused { link } else { link.beside(plan.number) })
}
