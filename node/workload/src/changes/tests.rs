use super::*;
use crate::{Condition, Dependency, Ingress, Mount, MountOptions, ReleaseCommand};

const MIB: u64 = 1 << 20;

#[derive(Clone)]
struct Release {
    app: App,
    options: Options,
    env: Vec<(String, String)>,
    secrets: Vec<(String, Vec<u8>)>,
}

impl Release {
    /// `proxy` takes the requests for `web`, and `web` and `worker` use `db`.
    fn shop() -> Self {
        let service = |name: &str, needs: Option<&str>| Service {
            name: name.into(),
            depends_on: Vec::from_iter(
                needs.map(|it| Dependency { service: it.into(), condition: Condition::Started }),
            ),
            ..Service::default()
        };
        let mut db = service("db", None);
        db.mounts = vec![mount(MountSource::Volume("data".into())), mount(MountSource::Secret("key".into()))];
        let app = App {
            services: vec![
                db,
                service("web", Some("db")),
                service("worker", Some("db")),
                service("proxy", Some("web")),
            ],
            ingress: Some(Ingress { service: "proxy".into(), port: 80, http2: false }),
            release_command: Some(ReleaseCommand { service: "web".into(), command: vec!["migrate".into()] }),
            ..App::default()
        };
        let mut shop =
            Self { app, options: Options::default(), env: Vec::new(), secrets: vec![("key".into(), vec![1])] };
        for name in ["db", "web", "worker", "proxy"] {
            shop.options_of(name).pools_memory = true;
        }
        shop
    }

    fn service(&mut self, name: &str) -> &mut Service {
        self.app.services.iter_mut().find(|it| it.name == name).unwrap()
    }

    fn options_of(&mut self, name: &str) -> &mut ServiceOptions {
        self.options.services.entry(name.into()).or_default()
    }

    fn change(&mut self, names: &[&str]) {
        for name in names {
            self.service(name).command = Some(vec!["new".into()]);
        }
    }

    fn version(&self) -> Version<'_> {
        Version { app: &self.app, options: &self.options, env: &self.env, secrets: &self.secrets }
    }
}

fn mount(source: MountSource) -> Mount {
    Mount { source, target: "/mounted".into(), read_only: false }
}

type Edit = fn(&mut Release, &mut Release, &mut Facts);

fn compare(edit: Edit) -> (Release, Release, Option<Changes>) {
    let (mut old, mut new) = (Release::shop(), Release::shop());
    let observe = |it: &Service| (it.name.clone(), Observed { listens: it.name != "worker", memory_bytes: 100 * MIB });
    let mut facts =
        Facts { running: old.app.services.iter().map(observe).collect(), has_room: true, ..Facts::default() };
    edit(&mut old, &mut new, &mut facts);
    let changes = Changes::between(old.version(), new.version(), &facts);
    (old, new, changes)
}

fn describe(changes: Option<Changes>) -> String {
    let Some(changes) = changes else { return "a new pod".into() };
    let changed = changes.services.iter().filter(|it| *it.1 != Change::Keep);
    let mut words: Vec<_> = changed.map(|(name, change)| format!("{change:?} {name}")).collect();
    words.extend(changes.extra_memory_bytes.iter().map(|(name, bytes)| format!("{} MiB for {name}", bytes / MIB)));
    words.extend(changes.interrupts.then(|| "requests wait".into()));
    words.join(", ")
}

#[test]
fn only_what_changed_restarts() {
    let cases: &[(Edit, &str)] = &[
        (|_, _, _| {}, ""),
        (|_, new, _| new.change(&["worker"]), "Restart worker"),
        (|_, new, _| new.change(&["proxy"]), "Overlap proxy, 512 MiB for proxy"),
        (|_, new, _| new.change(&["web", "worker"]), "Overlap web, Restart worker, 512 MiB for web"),
        (|_, new, _| new.change(&["db", "web"]), "Restart db, Restart web, requests wait"),
        (|_, new, _| new.secrets[0].1 = vec![2], "Restart db, requests wait"),
        (
            |_, new, _| new.env.push(("A".into(), "1".into())),
            "Restart db, Restart proxy, Restart web, Restart worker, requests wait",
        ),
        (|_, new, _| new.app.ingress.as_mut().unwrap().port = 81, "Overlap proxy, 512 MiB for proxy"),
        (|_, new, _| new.service("worker").depends_on.clear(), ""),
        (|_, new, _| new.service("db").limits.memory_bytes = 400 * MIB, ""),
        (|_, new, _| new.options_of("worker").pools_memory = false, "Restart worker"),
        (|_, _, facts| _ = facts.running.remove("worker"), "Start worker"),
        (|_, new, _| new.service("worker").name = "jobs".into(), "Start jobs, Remove worker"),
        (|_, new, _| new.service("db").name = "store".into(), "Remove db, Start store, requests wait"),
        (
            |_, new, _| {
                new.service("proxy").name = "front".into();
                new.app.ingress.as_mut().unwrap().service = "front".into();
            },
            "Start front, RemoveLast proxy, 512 MiB for proxy",
        ),
        (|_, new, _| new.app.scratch_bytes += 1, "a new pod"),
        (|_, new, _| new.app.outbound = Some(Vec::new()), "a new pod"),
        (|_, new, _| new.service("web").mounts.push(mount(MountSource::Volume("more".into()))), "a new pod"),
        (|old, new, _| [old, new].into_iter().for_each(|it| it.app.services.truncate(1)), ""),
        (
            |old, new, _| {
                new.change(&["db"]);
                old.app.services.truncate(1);
                new.app.services.truncate(1);
            },
            "a new pod",
        ),
    ];
    for (index, (edit, expected)) in cases.iter().enumerate() {
        assert_eq!(describe(compare(*edit).2), *expected, "case {index}");
    }
}

#[test]
fn two_selves_run_only_where_that_is_safe_and_fits() {
    let cases: &[(Edit, &str)] = &[
        (|_, new, facts| (new.change(&["web"]), facts.has_room = false).0, "Restart web, requests wait"),
        (
            |_, new, facts| (new.change(&["web"]), facts.running.get_mut("web").unwrap().listens = false).0,
            "Restart web",
        ),
        (
            |_, new, facts| (new.change(&["worker"]), facts.running.get_mut("worker").unwrap().listens = true).0,
            "Restart worker, requests wait",
        ),
        (
            |_, new, facts| (new.change(&["worker"]), facts.routed.insert("worker".into())).0,
            "Overlap worker, 512 MiB for worker",
        ),
        (
            |_, new, _| new.service("web").mounts.push(mount(MountSource::Volume("data".into()))),
            "Restart web, requests wait",
        ),
        (
            |_, new, facts| (new.change(&["web"]), facts.running.get_mut("web").unwrap().memory_bytes = 900 * MIB).0,
            "Overlap web, 900 MiB for web",
        ),
        (
            |_, new, _| new.app.services.iter_mut().for_each(|it| it.limits.memory_bytes = 50 * MIB),
            "Restart db, Restart proxy, Restart web, Restart worker, requests wait",
        ),
        (|_, _, facts| facts.runs_release_command = true, "512 MiB for web"),
        (|_, _, facts| (facts.runs_release_command, facts.has_room) = (true, false), "Restart web, requests wait"),
        (
            |old, new, _| {
                for release in [&mut *old, &mut *new] {
                    release.options_of("worker").network_of = Some("web".into());
                }
                new.change(&["web"]);
            },
            "Restart web, Restart worker, requests wait",
        ),
        (
            |old, new, _| {
                let shared = MountOptions { share: Some("0".into()), ..MountOptions::default() };
                for name in ["web", "proxy"] {
                    old.options_of(name).mounts.insert("/static".into(), shared.clone());
                }
                new.options = old.options.clone();
                new.change(&["web"]);
            },
            "Overlap proxy, Overlap web, 512 MiB for proxy, 512 MiB for web",
        ),
    ];
    for (index, (edit, expected)) in cases.iter().enumerate() {
        assert_eq!(describe(compare(*edit).2), *expected, "case {index}");
    }
}

#[test]
fn a_service_waits_for_its_old_self_and_the_users_of_its_volumes() {
    let cases: &[(Edit, &str, &[&str])] = &[
        (|_, new, _| new.change(&["web", "worker"]), "web", &[]),
        (|_, new, _| new.change(&["web", "worker"]), "worker", &["worker"]),
        (|_, new, _| new.change(&["db", "worker"]), "db", &["db", "worker"]),
        (|_, new, _| new.service("worker").name = "jobs".into(), "jobs", &["worker"]),
        (
            |_, new, _| new.service("worker").mounts = std::mem::take(&mut new.service("db").mounts),
            "worker",
            &["db", "worker"],
        ),
    ];
    for (index, (edit, name, expected)) in cases.iter().enumerate() {
        let (old, new, changes) = compare(*edit);
        let found = changes.unwrap().in_the_way_of(new.app.service(name).unwrap(), old.version());
        assert_eq!(Vec::from_iter(found), *expected, "case {index}");
    }
}
