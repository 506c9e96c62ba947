//! The order of a group's releases when a tier has the release command, before which no new code may run.

use std::collections::BTreeSet;

use bocage_api::rollout::Contents;
use bocage_workload::{App, Service};

use crate::project::{
    split::{Piece, Split},
    used_secrets,
};

/// The tiers, by their index among the parts.
pub(super) struct Tiers {
    /// The one with the release command, after those that it depends on.
    pub(super) early: Vec<usize>,
    pub(super) late: Vec<usize>,
}

impl Split {
    pub(super) fn tier_order(&self) -> Tiers {
        let mut needed = self.needed_by_command();
        needed.extend(self.commanded().map(|service| &service.name[..]));
        let is_early = |index: &usize| self.parts[*index].services.iter().any(|name| needed.contains(&name[..]));
        let (early, late) = (1..self.parts.len()).partition(is_early);
        Tiers { early, late }
    }

    /// The service of the release command, if it is in a tier.
    fn commanded(&self) -> Option<&Service> {
        let name = &self.whole.app.release_command.as_ref()?.service;
        self.whole.app.service(name).filter(|_| !self.main().has(name))
    }

    fn needed_by_command(&self) -> BTreeSet<&str> {
        self.commanded().map(|service| self.whole.app.dependencies_of(&service.name)).unwrap_or_default()
    }

    /// Whether a tier has the command, and it needs no service of the main app.
    pub(super) fn has_independent_command(&self) -> bool {
        let needed = self.needed_by_command();
        self.commanded().is_some() && self.main().services.iter().all(|name| !needed.contains(&name[..]))
    }

    /// Whether what the command needs of the main app runs already, and uses none of these secrets.
    pub(super) fn is_ready_for_command(&self, running: &Contents, changed_secrets: &[String]) -> bool {
        let (needed, mut main) = (self.needed_by_command(), self.piece(self.main()));
        main.app.services.retain(|service| needed.contains(&service.name[..]));
        let is_unchanged = |service: &Service| {
            let options = running.options.clone().unwrap_or_default();
            running.containers.as_ref().and_then(|app| app.service(&service.name)) == Some(service)
                && options.service(&service.name) == main.options().service(&service.name)
        };
        main.app.services.iter().all(is_unchanged)
            && used_secrets(&main.used_by_services()).iter().all(|name| !changed_secrets.contains(name))
    }

    /// The main app without the services that must wait for the command. `None` if there are none, or only those.
    pub(super) fn main_before_command(&self, running: Option<&App>) -> Option<Piece> {
        let (commanded, app) = (self.commanded()?, &self.whole.app);
        let is_new_code = |service: &Service| match running.and_then(|app| app.service(&service.name)) {
            Some(old) => Service { depends_on: service.depends_on.clone(), ..old.clone() } != *service,
            None => service.image == commanded.image,
        };
        let needed = self.needed_by_command();
        let is_kept = |service: &&Service| needed.contains(&service.name[..]) || !is_new_code(service);
        let mut kept = BTreeSet::new();
        for service in self.services(self.main()).filter(is_kept) {
            kept.insert(&service.name[..]);
            kept.extend(app.dependencies_of(&service.name));
        }
        let mut reduced = self.clone();
        reduced.parts[0].services.retain(|name| kept.contains(&name[..]));
        let count = reduced.main().services.len();
        (0 < count && count < self.main().services.len()).then(|| reduced.piece(reduced.main()).without_unused_seeds())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::split::of_compose as split;

    /// Its images are not pulled, so all count as the same.
    const SHOP: &str = "name: shop
services:
  db: {image: db, volumes: ['data:/d'], environment: [P]}
  worker: {image: app, depends_on: [db], environment: [Q]}
  admin: {image: app, depends_on: [db]}
  api: {image: app, scale: 2, depends_on: [db]}
  search: {image: search, scale: 2}
  web: {image: app, scale: 2, ports: [80], depends_on: [db, search]}
volumes: {data: {}}
x-bocage:
  secrets: {P: generate, Q: generate}
  routes: [{path: /admin, to: 'admin:80'}]
  release_command: {service: web, command: migrate}";

    fn running() -> Contents {
        let mut contents = Contents::default();
        split(SHOP).services_into(&mut contents);
        contents
    }

    #[test]
    fn the_commands_tier_follows_only_what_it_depends_on() {
        for (service, expected) in
            [("web", "search web | api"), ("api", "api | search web"), ("db", " | api search web")]
        {
            let split = split(&SHOP.replace("service: web", &format!("service: {service}")));
            let Tiers { early, late } = split.tier_order();
            let names =
                [early, late].map(|all| all.iter().map(|it| &split.parts[*it].services[0][..]).collect::<Vec<_>>());
            assert_eq!(names.map(|it| it.join(" ")).join(" | "), expected);
        }
    }

    #[test]
    fn the_main_app_waits_unless_the_command_needs_its_change() {
        for (old, new, secret, expected) in [
            ("worker: {", "worker: {user: a, ", "Q", true),
            ("db: {image: db,", "db: {image: db, user: a,", "Q", false),
            ("db: {image: db,", "db: {image: db, init: true,", "Q", false),
            ("worker: {", "worker: {user: a, ", "P", false),
        ] {
            let is_ready = split(&SHOP.replace(old, new)).is_ready_for_command(&running(), &[secret.into()]);
            assert_eq!(is_ready, expected, "{new} with a new {secret}");
        }
    }

    #[test]
    fn new_code_stays_out_of_the_main_app_until_the_command_has_run() {
        let names = |compose: &str, running: Option<&App>| {
            let services = split(compose).main_before_command(running)?.app.services;
            Some(services.into_iter().map(|it| it.name).collect::<Vec<_>>().join(" "))
        };
        let running = running().containers;
        assert_eq!(names(SHOP, None).unwrap(), "db");
        assert_eq!(names(SHOP, running.as_ref()), None);
        assert_eq!(names(&SHOP.replace("image: app,", "image: app, user: a,"), running.as_ref()).unwrap(), "db");
        assert!(!split(SHOP).has_independent_command());
        assert!(split(&SHOP.replace("[db, search]", "[search]")).has_independent_command());
    }
}
