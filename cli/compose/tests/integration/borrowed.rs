//! `volumes_from`.

use bocage_compose::{Error, Project};
use bocage_workload::{Condition, Dependency, MountSource};

use crate::{fails, load, warns};

/// The service `store` has each kind of mount, and its image has `VOLUME /var/cache`.
fn project(others: &str) -> Result<Project, Error> {
    let yaml = format!(
        "volumes: {{files: , own: }}
services:
  store:
    image: a
    command: a
    container_name: shop-store
    volumes: ['files:/files', './data:/data', './conf:/conf:ro', /anonymous]
    tmpfs: /tmp
  {others}"
    );
    let mut project = load(yaml, &[("conf/a", "a")])?;
    for service in &mut project.app.services {
        service.image.config.command = vec!["run".into()];
        service.image.config.volumes = ["/var/cache".to_owned()].into_iter().collect();
    }
    project.finish().map(|()| project)
}

fn mounts(project: &Project, service: &str) -> String {
    let mode = |read_only| if read_only { ":ro" } else { "" };
    let mounted = project.app.service(service).unwrap().mounts.iter().map(|it| match &it.source {
        MountSource::Volume(name) => format!("{name}:{}{}", it.target, mode(it.read_only)),
        other => format!("{other:?}:{}", it.target),
    });
    let shipped = project.files.iter().filter(|it| it.service == service);
    let mut all: Vec<_> =
        mounted.chain(shipped.map(|it| format!("ships:{}{}", it.target, mode(it.read_only)))).collect();
    all.sort();
    all.join(" ")
}

const WRITABLE: &str =
    "anon.store.anonymous:/anonymous anon.store.var.cache:/var/cache dir.data:/data files:/files ships:/conf:ro";

#[test]
fn a_service_gets_anothers_volumes_and_starts_after_it() {
    for entry in ["store", "store:rw", "service:store", "container:shop-store"] {
        let project = project(&format!("app: {{image: a, volumes_from: ['{entry}']}}")).unwrap();
        assert_eq!(mounts(&project, "app"), WRITABLE, "{entry}");
        assert_eq!(mounts(&project, "store"), format!("Tmpfs:/tmp {WRITABLE}"));
        let started = Dependency { service: "store".into(), condition: Condition::Started };
        assert_eq!(project.app.service("app").unwrap().depends_on, [started]);
    }
}

#[test]
fn read_only_and_a_services_own_mounts_carry_down_a_chain() {
    let project = project(
        "b: {image: a, volumes_from: ['store:ro'], volumes: ['own:/files']}\n  a: {image: a, volumes_from: [b]}",
    );
    let expected = "anon.store.anonymous:/anonymous:ro anon.store.var.cache:/var/cache:ro dir.data:/data:ro \
                    own:/files ships:/conf:ro";
    for service in ["a", "b"] {
        assert_eq!(mounts(project.as_ref().unwrap(), service), expected, "{service}");
    }
}

#[test]
fn what_cannot_be_borrowed_is_reported() {
    let borrowing = |entry| project(&format!("app: {{image: a, volumes_from: ['{entry}']}}"));
    assert!(fails(borrowing("stroe"), "not declared").help.contains("`store`"));
    fails(borrowing("container:other"), "not part of this project");
    fails(borrowing("store:z"), "expected a service");
    fails(borrowing("app"), "cycle");
    fails(project("a: {image: a, volumes_from: [b]}\n  b: {image: a, volumes_from: [a]}"), "cycle");
    let unshared = project("app: {image: a, volumes_from: [store]}\nx-bocage: {ship: ['store:/anonymous']}").unwrap();
    warns(&unshared, "Service app does not get /anonymous from store");
}
