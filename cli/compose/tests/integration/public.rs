use bocage_compose::Project;

use crate::{deployed, fails, legacy, load, load_over, warns, web};

fn public(project: &Project) -> String {
    project.app.ingress.as_ref().map(|it| format!("{}:{}", it.service, it.port)).unwrap_or_default()
}

#[test]
fn the_web_port_is_chosen() {
    for (services, expected) in [
        ("a: {image: x, ports: [7777, 8080, '80:81']}", "a:81"),
        ("a: {image: x, ports: [7777, '[::]:1:3000/tcp']}", "a:3000"),
        ("a: {image: x, ports: [22:22, 443, 9229, {target: 7777, published: 1-2}]}", "a:7777"),
        ("a: {image: x, ports: [8080]}, b: {image: x, ports: [3000], depends_on: [a]}", "b:3000"),
        ("a: {image: dpage/pgadmin4, ports: [80:80]}, b: {image: x, ports: [7777]}", "b:7777"),
        ("a: {image: adminer, ports: [8080]}", "a:8080"),
        ("a: {image: 'umami:postgresql-latest', ports: [3000]}", "a:3000"),
        ("a: {image: n8nio/n8n, ports: [5678]}", "a:5678"),
        ("a: {image: x, ports: [80:5432, 9200, 6379, 8025, 5678, 80/udp], expose: [80]}", ""),
        ("a: {image: x, ports: ['127.0.0.1:80:80', '[::1]::80', {target: 80, host_ip: 10.0.0.1}]}", ""),
        ("a: {image: 'r.test:5000/bitnami/redis:7', ports: [80]}, b: {image: 'oci:images/minio:1', ports: [9000]}", ""),
        ("a: {image: x, command: redis-server --port 8000, ports: [8000]}", ""),
    ] {
        assert_eq!(public(&load(format!("services: {{{services}}}"), &[]).unwrap()), expected, "{services}");
    }
}

#[test]
fn the_choice_can_be_explicit_but_never_a_database() {
    let choose = |text| load(web("ports: [80, 81:3000, 15432:5432]") + "x-bocage:\n  public: " + text, &[]);
    for (text, expected) in [("web:3000", "web:3000"), ("web", "web:80"), ("false", "")] {
        let project = choose(text).unwrap();
        assert_eq!(public(&project), expected);
        warns(&project, "`bocage proxy my-app 15432:web:5432`");
    }
    for (text, error) in
        [("web:5432", "never public"), ("web:81", "web:3000"), ("wbe:80", "`web`?"), ("80", "web:8080")]
    {
        assert_eq!(fails(choose(text), error).line, 6);
    }
}

#[test]
fn the_image_can_change_the_choice() {
    let mut project = load(web("ports: [8000]"), &[]).unwrap();
    project.app.services[0].image.config.command = vec!["/usr/bin/postgres".into()];
    project.finish().unwrap();
    assert_eq!(public(&project), "");
    warns(&project, "web:8000 stays private");

    let mut project = load(web("command: a") + "x-bocage: {public: web}", &[]).unwrap();
    fails(project.finish(), "web:PORT");
    project.app.services[0].image.config.exposed_ports = vec![4321];
    project.finish().unwrap();
    assert_eq!(public(&project), "web:4321");
}

#[test]
fn names_decide_between_web_ports_and_doubts_are_stated() {
    for (services, expected, in_old_app, doubt) in [
        (
            "web: {image: x, ports: [8000]}, worker: {image: x, ports: [8000], depends_on: [web]}",
            "web:8000",
            "worker:8000",
            "",
        ),
        (
            "frontend: {image: x, ports: [3000], depends_on: [api]}, api: {image: x, ports: [80]}",
            "frontend:3000",
            "api:80",
            "",
        ),
        ("frontend: {image: x, ports: [3000]}, api: {image: x, ports: [80]}", "frontend:3000", "api:80", "both"),
        ("a: {image: x, ports: [3000, 8080]}", "a:3000", "a:3000", "both a:3000 and a:8080"),
        ("a: {image: x, ports: [22000]}", "a:22000", "a:22000", "not a usual web port"),
        ("a: {image: x, ports: ['127.0.0.1:81:80']}", "", "", "`x-bocage: {public: \"a:80\"}`"),
    ] {
        let yaml = format!("services: {{{services}}}");
        let project = load(&yaml, &[]).unwrap();
        assert_eq!([public(&project), public(&load_over(legacy(&[]), &yaml, &[]).unwrap())], [expected, in_old_app]);
        assert_eq!(project.doubt().is_none(), doubt.is_empty(), "{services}");
        assert!(project.warnings.concat().contains(doubt), "{services}");
    }
}

#[test]
fn an_answer_holds_until_the_ports_change() {
    let yaml = web("command: a\nports: [3000, 8080]");
    let mut project = load(&yaml, &[]).unwrap();
    project.answer(project.doubt().unwrap().candidates.pop());
    project.finish().unwrap();
    let again = load_over(deployed(&project), &yaml, &[]).unwrap();
    assert_eq!((&*public(&again), again.doubt()), ("web:8080", None));
    assert_eq!(public(&load_over(deployed(&again), &yaml, &[]).unwrap()), "web:8080");
    assert_eq!(
        public(&load_over(deployed(&again), yaml.replace("8080", "'127.0.0.1::8080'"), &[]).unwrap()),
        "web:3000"
    );
}

#[test]
fn a_service_with_its_own_tls_gets_advice() {
    warns(&load(web("ports: [80:80, 443:443]"), &[]).unwrap(), "must serve plain HTTP on port 80");
}

#[test]
fn a_port_of_tcp_or_routes_is_not_taken_for_the_web_port() {
    for (key, expected) in [
        ("tcp: [80]", "web:3000"),
        ("routes: [{host: admin, to: 'web:80'}]", "web:3000"),
        ("tcp: ['web:80', {to: 3000}]", ""),
    ] {
        let project = load(web("ports: [80, 3000, 22]") + "x-bocage:\n  " + key, &[]).unwrap();
        assert_eq!((&public(&project)[..], project.doubt()), (expected, None));
        let private: Vec<_> = project.warnings.iter().filter(|it| it.contains("stays private")).collect();
        assert!(matches!(private[..], [it] if it.contains("web:22") && it.contains("x-bocage.tcp")), "{private:?}");
    }
}
