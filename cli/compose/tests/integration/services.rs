use bocage_compose::Content;
use bocage_image::Source;
use bocage_workload::{Condition, Dependency, Healthcheck, Limits, MountSource, Probe, Restart};

use crate::{SHOP, env, fails, legacy, load, load_over, warns, web};

#[test]
fn services_translate() {
    let project = load(SHOP, &[]).unwrap();
    let [db, web, worker] = &project.app.services[..] else { panic!() };
    assert_eq!((&*project.name, project.architecture.as_deref()), ("my-shop", Some("arm64")));
    assert!(matches!(&project.images["web"], Source::Build(it) if it.context.ends_with("app") && it.args.len() == 1));
    assert_eq!(project.images["worker"], project.images["web"]);
    assert_eq!(web.arguments(None), ["serve", "--title", "a b", "#fff"]);
    assert_eq!(env(web), ["CITY=Orléans", "COUNTRY=NO", "OCTAL=010", "TIME=22:22", "VERSION=3.10"]);
    assert_eq!((web.user.as_deref(), web.stop_grace_ms), (Some("1000:1000"), Some(90_500)));
    assert_eq!(web.depends_on, [Dependency { service: "db".into(), condition: Condition::Healthy }]);
    assert_eq!(
        web.limits,
        Limits { memory_bytes: 3 << 29, cpu_millis: 250, cpu_millis_max: Some(500), pids: 99, ..Limits::default() }
    );
    assert_eq!([&web.cap_drop[0], &web.cap_keep[0]], ["ALL", "CHOWN"]);
    assert_eq!(
        [web.restart, db.restart, worker.restart],
        [Restart::Always, Restart::OnFailure(None), Restart::OnFailure(Some(3))]
    );
    assert_eq!((db.internal, web.internal, db.limits.shm_bytes), (true, false, 128 << 20));
    assert_eq!(db.aliases, ["pg", "shop-db", "sql"]);
    let probe = Probe::Command(["/bin/sh", "-c", "pg_isready -U $USER"].map(Into::into).into());
    assert_eq!(db.healthcheck, Some(Healthcheck { probe, interval_ms: 5_000, ..Healthcheck::default() }));
    assert_eq!(
        db.mounts.iter().map(|it| (&*it.target, it.source.clone())).collect::<Vec<_>>(),
        [
            ("/var/lib/postgresql/data", MountSource::Volume("data".into())),
            ("/tmp", MountSource::Tmpfs),
            ("/run/secrets/pw", MountSource::Secret("DB_PASSWORD".into())),
        ]
    );
    assert_eq!(project.volumes, [("data".into(), Some("5 GiB".into()))].into());
    assert_eq!(project.external_secrets, ["DB_PASSWORD"]);
    assert_eq!(project.files[0].source, Content::Bytes("hello you".into()));
    assert_eq!(project.warnings, ["These keys have no effect on Bocage: logging."]);
}

#[test]
fn the_extension_becomes_manifest_sections() {
    let project = load(SHOP, &[]).unwrap();
    let expected = "place = {home = ['FR', 'NO'], voters = 3, allow_degraded = true}\n\
         domains.names = ['shop.example.com']\nenv.PIN = '010'";
    assert_eq!(project.settings, expected.parse().unwrap());
    assert_eq!(SHOP.lines().nth(project.locate("place.home.1").unwrap().line - 1), Some("  home: [FR, NO]"));
    assert_eq!((project.app.scratch_bytes, project.app.start_timeout_ms), (2 << 30, 300_000));
    assert_eq!(project.app.outbound.unwrap(), ["*.example.com:443"]);
    let release = project.app.release_command.unwrap();
    assert_eq!([&release.service, &release.command[2]], ["web", "migrate && seed"]);
    fails(load(format!("{SHOP}  voters: 5"), &[]), "is set both");
    fails(load(SHOP.replace("\nx-bocage", "\nx-boccage"), &[]), "Did you mean `x-bocage`?");
}

#[test]
fn all_problems_are_reported_at_once() {
    let cases = [
        ("privileged: true", "access to the host"),
        ("devices: [/dev/x]", "`devices`"),
        ("network_mode: host", "`network_mode: host`"),
        ("cap_add: [NET_ADMIN]", "NET_ADMIN"),
        ("enviroment: {}", "Did you mean `environment`?"),
        ("x-bocage: {home: FR}", "top level"),
        ("ports: [70000]", "65535"),
        ("mem_limit: 1,5g", "512m"),
        ("healthcheck: {interval: 30}", "30s"),
        ("depends_on: [db]", "`db` is not declared"),
        ("platform: wasi/wasm", "Linux"),
        ("command: sh -c 'x", "inside a quote"),
    ];
    let error = fails(load(web(&cases.map(|it| it.0).join("\n")), &[]), "compose.yaml:4:5: `privileged`");
    assert_eq!(error.others.len(), cases.len() - 1, "{error}");
    for ((error, (_, text)), line) in [&error].into_iter().chain(&error.others).zip(cases).zip(4..) {
        assert!(error.line == line && error.to_string().contains(text), "{error}");
    }
    for (keys, text) in [
        ("image: b", "already set on line 3"),
        ("extends: web", "cycle"),
        ("links: [web]", "cycle"),
        ("mem_limit: 512", "8 MiB"),
    ] {
        fails(load(web(keys), &[]), text);
    }
    fails(load("", &[]), "`services` is missing");
}

#[test]
fn profiles_leave_services_out() {
    let yaml = |keys| web(keys) + "  tool: {image: tool, profiles: [dev], privileged: true}";
    assert_eq!(load(yaml("depends_on: {tool: {required: false}}"), &[]).unwrap().app.services.len(), 1);
    fails(load(yaml("depends_on: [tool]"), &[]), "`tool` is disabled");
    fails(load(yaml(""), &[(".env", "COMPOSE_PROFILES=a,dev")]), "privileged");
}

#[test]
fn finishing_uses_the_images_health_check_and_volumes() {
    let yaml = web("command: a\ndepends_on: {db: {condition: service_healthy}}")
        + "  db: {image: db, healthcheck: {retries: 9}}";
    let mut project = load(yaml, &[]).unwrap();
    fails(project.finish(), "no health check");
    let check = Healthcheck { probe: Probe::Command(vec!["ready".into()]), interval_ms: 7, ..Healthcheck::default() };
    let image = &mut project.app.services[0].image.config;
    (image.healthcheck, image.volumes) = (Some(check.clone()), vec!["/data".into()]);
    assert_eq!(fails(project.finish(), "no CMD").line, 6);
    project.app.services[0].image.config.command = vec!["run".into()];
    project.finish().unwrap();
    assert_eq!(project.app.services[0].healthcheck, Some(Healthcheck { retries: 9, ..check }));
    assert!(project.volumes.contains_key("anon.db.data"));
}

#[test]
fn requirements_are_lists_of_text() {
    let project = load(format!("{SHOP}  require: {{certifications: [HDS, 27001], owner_jurisdictions: NO}}"), &[]);
    let expected: toml::Table = "certifications = ['HDS', '27001']\nowner_jurisdictions = ['NO']".parse().unwrap();
    assert_eq!(project.unwrap().settings["require"].as_table(), Some(&expected));
}

#[test]
fn kernel_and_host_settings_become_options() {
    let yaml = web("init: true\nulimits: {nproc: 9, memlock: {soft: 1, hard: -1}}\nexpose: [22]\n\
         sysctls: [net.core.somaxconn=99, vm.max_map_count=1]\n\
         extra_hosts: ['a.test:192.0.2.1', 'b=[::1]', 'c:::2', 'host.docker.internal:host-gateway']\n\
         configs: [{source: c, mode: 0440, uid: '7'}, {source: c, target: /d, mode: 420}]")
        + "  side: {image: x, network_mode: 'service:web', extra_hosts: {d: 192.0.2.2}}\nconfigs: {c: {content: x}}";
    let project = load(&yaml, &[]).unwrap();
    let [own, side] = ["web", "side"].map(|it| &project.options.services[it]);
    assert!(own.init && !side.init && own.ports.contains(&22));
    assert_eq!(own.ulimits, [("nproc".into(), (9, 9)), ("memlock".into(), (1, u64::MAX))].into());
    assert_eq!(own.sysctls, [("net.core.somaxconn".into(), "99".into())].into());
    assert_eq!(format!("{:?}", own.extra_hosts), r#"[("a.test", 192.0.2.1), ("b", ::1), ("c", ::2)]"#);
    assert_eq!([own.mounts["/c"].mode, own.mounts["/c"].uid, own.mounts["/d"].mode], [0o440, 7, 0o644].map(Some));
    assert_eq!((side.network_of.as_deref(), side.extra_hosts.len()), (Some("web"), 1));
    warns(&project, "vm.max_map_count");
    warns(&project, "host.docker.internal is ignored");
    for (good, bad, error) in [
        ("nproc", "procs", "unknown limit"),
        ("-1", "0", "exceeds the hard"),
        (".2.1", "", "its address"),
        ("0440", "rw", "octal"),
    ] {
        fails(load(yaml.replace(good, bad), &[]), error);
    }
}

#[test]
fn a_fixed_address_is_an_error_only_if_it_is_used() {
    let yaml = |url| web(&format!("networks: {{default: {{ipv4_address: 10.0.0.2}}}}\ncommand: get {url}"));
    warns(&load(yaml("http://10.0.0.22/"), &[]).unwrap(), "not its fixed one");
    fails(load(yaml("http://10.0.0.2:80/"), &[]), "the name web");
}

#[test]
fn only_an_older_app_gets_the_port_variable() {
    assert!(load(web(""), &[]).unwrap().options.omit_port);
    assert!(!load_over(legacy(&[]), web(""), &[]).unwrap().options.omit_port);
    assert!(load_over(legacy(&[]), web("") + "x-bocage: {port_variable: false}", &[]).unwrap().options.omit_port);
}
