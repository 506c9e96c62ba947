//! Which services become apps of their own.

use bocage_compose::{Error, Obstacle, Previous, Project};

use crate::{fails, legacy, load_over};

const DB: &str = "db: volumes: ['data:/d']";
const WAITS: &str = "depends_on: {web: {condition: service_healthy}}";
const AFTER_JOB: &str = "depends_on: {job: {condition: service_completed_successfully}}";

/// Each service is `NAME: KEYS`, and semicolons separate them.
fn project(previous: Previous, services: &str, extension: &str) -> Result<Project, Error> {
    let services: Vec<_> = services.split(';').map(|it| it.replacen(':', ": {image: a,", 1) + "}").collect();
    let yaml = format!("services: {{{}}}\nvolumes: {{data: {{}}}}\nx-bocage: {{{extension}}}", services.join(","));
    load_over(previous, yaml, &[("src/main.py", "")])
}

#[track_caller]
fn check(project: &Project, obstacle: Option<&Obstacle>, expected: &str, warning: &str) {
    let layout = project.layout(obstacle).unwrap();
    let parts = layout.parts.iter().map(|part| {
        let count = part.replicas.as_ref().map(|it| format!(" x{}", it.scale["min"]));
        part.services.join(" ") + &count.unwrap_or_default()
    });
    assert_eq!(parts.collect::<Vec<_>>().join(" | "), expected);
    let warnings = layout.warnings.concat();
    assert!(warnings.contains(warning) && warnings.is_empty() == warning.is_empty(), "{expected}: {warnings}");
}

#[test]
fn stateless_replicas_leave_the_main_app() {
    let code = "volumes: ['./src:/src']";
    for (services, expected, warning) in [
        (format!("{DB}; web: scale: 1"), "db web", ""),
        (format!("{DB}; web: deploy: {{replicas: 3}}; worker:"), "db worker | web x3", ""),
        (format!("{DB}; web: x-bocage: {{scale: {{max: 3}}}}"), "db | web x1", ""),
        (format!("{DB}; web: scale: 2; agent: network_mode: 'service:web'"), "db | web agent x2", ""),
        (format!("{DB}; web: scale: 2; front: scale: 3, depends_on: [web]"), "db | web x2 | front x3", ""),
        (format!("{DB}; web: scale: 2; proxy: depends_on: [web]"), "db proxy | web x2", ""),
        (format!("{DB}; web: scale: 2; proxy: {WAITS}"), "db | web x2 | proxy", ""),
        (format!("{DB}; job:; web: scale: 2, {AFTER_JOB}"), "db job | web x2", ""),
        (format!("{DB}; a: scale: 2, {code}; b: scale: 2, {code}"), "db | a b x2", ""),
        ("web: scale: 2".into(), "web x2", ""),
        (format!("job:; web: scale: 2, {AFTER_JOB}"), "web job x2", "job runs in each instance"),
        (format!("{DB}; a: scale: 2, {code}; b: {code}"), "a b db", "a and b share writable files"),
        (format!("{DB}; web: scale: 2, volumes: ['data:/d:ro']"), "db web", "the volume data"),
        (format!("{DB}, {WAITS}; web: scale: 2"), "db web", "db waits for it"),
    ] {
        check(&project(Previous::default(), &services, "").unwrap(), None, expected, warning);
    }
}

#[test]
fn a_file_that_ran_as_one_app_still_does() {
    let old_nodes = Obstacle::new("the nodes are old", "");
    for (previous, extension, obstacle, expected, warning) in [
        (legacy(&[]), "", None, "cache web", "0.2.0"),
        (legacy(&[]), "split: true", None, "cache | web x2", ""),
        (Previous::default(), "split: false", None, "cache web", "split is false"),
        (Previous::default(), "scale: {max: 3}", None, "cache web", "the whole app"),
        (Previous::default(), "", Some(&old_nodes), "cache web", "the nodes are old"),
    ] {
        check(&project(previous, "cache:; web: scale: 2", extension).unwrap(), obstacle, expected, warning);
    }
}

#[test]
fn a_range_that_cannot_be_had_is_an_error() {
    for (keys, message) in [
        ("scale: {max: 3}", "`db` cannot scale, because db mounts the volume data"),
        ("scale: 3", "expected a range"),
        ("scale: {maxx: 3}", "Did you mean `max`"),
        ("scale: {max: many}", "a whole number"),
        ("home: FR", "top level"),
    ] {
        let project = project(Previous::default(), &format!("{DB}, x-bocage: {{{keys}}}"), "");
        fails(project.and_then(|it| it.layout(None)), message);
    }
}
