use bocage_compose::{Content, Project};
use bocage_workload::MountSource;

use crate::{deployed, fails, legacy, load, load_over, warns, web, write};

const FILES: [(&str, &str); 13] = [
    ("conf/a", "a\n"),
    ("empty/.gitkeep", ""),
    ("pg/PG_VERSION", ""),
    ("app.db", ""),
    (".env", ""),
    ("forge/app/store", "SQLite format 3\0"),
    ("forge/app.ini", "x"),
    ("code/manage.py", ""),
    ("code/dev.sqlite3", ""),
    ("uploads/a.png", ""),
    ("../world/a", ""),
    ("../.ssh/key", ""),
    ("../.ssh/config", ""),
];

fn mounts(list: &str) -> String {
    web(&format!("command: a\nvolumes: ['{}']", list.replace(", ", "', '")))
}

/// What each mount became. A volume that gets a seed has a `+`.
fn outcome(project: &Project) -> String {
    let mounts = project.app.services[0].mounts.iter().map(|mount| {
        let MountSource::Volume(name) = &mount.source else { return format!("{:?}", mount.source) };
        assert!(project.volumes.contains_key(name));
        let below = project.options.services["web"].mounts.get(&mount.target).and_then(|it| it.subpath.as_ref());
        format!(
            "{name}{}{}",
            if project.seeds.contains_key(name) { "+" } else { "" },
            below.map(|it| format!("/{it}")).unwrap_or_default()
        )
    });
    mounts.chain(project.files.iter().map(|_| "ships".into())).collect::<Vec<_>>().join(" ")
}

#[test]
fn data_becomes_a_volume_and_the_rest_ships() {
    for (list, expected) in [
        ("./missing:/d", "dir.missing"),
        ("${PWD}/a/../b/c/:/d", "dir.b.c"),
        ("./empty:/d", "dir.empty"),
        ("./pg:/d", "dir.pg+"),
        ("./forge:/d", "dir.forge+"),
        ("./uploads:/d", "dir.uploads+"),
        ("./conf:/var/lib/mysql", "dir.conf+"),
        ("./app.db:/d", "file.app_db-edfc795f+/file"),
        ("/nonexistent/x:/d", "host.nonexistent.x"),
        ("/nonexistent:/d:ro", "host.nonexistent"),
        ("~/x:/d", "home.x"),
        ("$HOME/world:/d", "home.world+"),
        ("C:\\x:/d", "host.C_.x-4d172aaa"),
        ("/d", "anon.web.d"),
        ("./code:/app, /app/node_modules, /app/dist", "Scratch Scratch ships"),
        ("./conf:/d", "ships"),
        ("./pg:/d:ro", "ships"),
        ("./missing:/d:ro", "Tmpfs"),
        (".:/app, ./pg:/var/lib/postgresql", "dir.pg+ ships"),
        (".:/app, ./pg:/app/pg", "dir.pg+ ships"),
        (".:/app:ro, ./pg:/d", "dir.pg+ dir.pg+ ships"),
        ("./a:/backup:ro, ./a/b:/d", "dir.a.b Tmpfs dir.a.b"),
        ("./missing:/a, ./missing:/b:ro", "dir.missing dir.missing"),
        ("./forge:/a, ./forge/app:/b:ro, ./forge/app.ini:/c:ro", "dir.forge+ dir.forge+/app ships"),
    ] {
        assert_eq!(outcome(&load(mounts(list), &FILES).unwrap()), expected, "{list}");
    }
}

#[test]
fn the_file_can_choose_either_way() {
    let choose = |list, keys| {
        let mut project = load(mounts(list) + "x-bocage:\n  " + keys, &FILES)?;
        project.finish().map(|()| project)
    };
    for (list, keys, expected) in [
        ("./conf:/d", "keep: [conf/]", "dir.conf+"),
        ("./conf:/d", "keep: /d", "dir.conf+"),
        ("./pg:/d", "ship: [./pg]", "ships"),
        ("./missing:/d", "ship: [./missing]", "Scratch"),
        ("/d", "ship: ['web:/d']", "Scratch"),
        ("/cache", "keep: [/cache, 'web:/e']", "anon.web.cache anon.web.e"),
        ("~/.ssh:/d:ro", "ship: [~/.ssh]", "ships"),
        ("/d, ./uploads:/u", "scale: {max: 3}", "Scratch ships"),
    ] {
        assert_eq!(outcome(&choose(list, keys).unwrap()), expected, "{keys}");
    }
    assert_eq!(choose("./pg:/d", "keep: {./pg: 5 GiB}").unwrap().volumes["dir.pg"].as_deref(), Some("5 GiB"));
    fails(choose("./conf:/d", "keep: [./cnof]"), "./cnof is not a bind mount");
    fails(choose("./conf:/d", "keep: ['wbe:/d']"), "wbe:/d is not a bind mount");
    fails(choose("./conf:/d", "{keep: conf, ship: ./conf}"), "twice");
    fails(choose("./pg:/d", "scale: {max: 3}"), "one instance");
}

#[test]
fn a_later_deploy_finds_the_data_whatever_the_directory_holds() {
    for (first, second, files, expected) in [
        ("./pg:/d", "./pg:/d", &FILES[..], "dir.pg"),
        ("./pg:/d", "./pg:/e:ro", &[], "dir.pg"),
        ("./new:/d", "./new:/d", &[("new/README", "")], "dir.new"),
        ("./app.db:/app.db", "./app.db:/app.db", &[], "file.app_db-edfc795f/file"),
        ("./a:/a, ./a/b:/b", "./a/b:/b", &[], "dir.a/b"),
        ("./a/b:/b", "./a:/a, ./a/b:/b", &[], "dir.a dir.a.b dir.a.b"),
        ("./a/b:/d/b", "./a:/d", &[], "dir.a dir.a.b"),
        ("/tmp", "./data/a:/d", &[("data/a/b", "")], "dir.data.a+"),
    ] {
        let previous = deployed(&load(mounts(first), &FILES).unwrap());
        assert_eq!(outcome(&load_over(previous, mounts(second), files).unwrap()), expected, "{first} to {second}");
    }
    let mut failed = deployed(&load(mounts("./pg:/d"), &FILES).unwrap());
    failed.has_started = false;
    assert_eq!(outcome(&load_over(failed, mounts("./pg:/d"), &FILES).unwrap()), "dir.pg+");
    let shipped = deployed(&load(mounts("./conf:/d"), &FILES).unwrap());
    fails(load_over(shipped, mounts("./conf:/d"), &[]), "the running release ships its files");
}

#[test]
fn an_older_app_and_an_older_program_keep_their_storage() {
    let yaml = mounts("/a, key:/b, ./uploads:/c") + "volumes: {key: {name: shop}, other: {name: shop}}";
    assert_eq!(outcome(&load(&yaml, &FILES).unwrap()), "anon.web.a shop dir.uploads+");
    for stored in ["key", "other"] {
        assert_eq!(outcome(&load_over(legacy(&[stored]), &yaml, &FILES).unwrap()), format!("Scratch {stored} ships"));
    }
    let plain = |yaml| {
        let (_root, input) = write(yaml, &FILES);
        bocage_compose::load(&input.path.join("compose.yaml"), &input.environment)
    };
    assert_eq!(outcome(&plain(yaml).unwrap()), "Scratch key ships");
    fails(plain(mounts("./pg:/d")), "named volume");
}

#[test]
fn services_share_writable_files() {
    let project = load(mounts("./code:/a") + "  b: {image: x, volumes: ['./code/manage.py:/b:ro']}", &FILES).unwrap();
    let [whole, part] = [("web", "/a"), ("b", "/b")].map(|it| &project.options.services[it.0].mounts[it.1]);
    assert!(whole.share.is_some() && whole.share == part.share && project.files[0].source == project.files[1].source);
    assert_eq!((whole.subpath.as_deref(), part.subpath.as_deref()), (None, Some("manage.py")));
}

#[test]
fn a_read_only_file_among_kept_data_is_a_copy_with_a_warning_until_the_file_chooses() {
    let yaml = mounts("./forge:/a, ./forge/app.ini:/c:ro");
    warns(&load(&yaml, &FILES).unwrap(), "copy of ./forge/app.ini with each deploy, and does not see what web writes");
    for (key, expected) in [("keep", "dir.forge+ dir.forge+/app.ini"), ("ship", "dir.forge+ ships")] {
        let project = load(format!("{yaml}x-bocage: {{{key}: [./forge/app.ini]}}"), &FILES).unwrap();
        assert_eq!(outcome(&project), expected);
        assert!(!project.warnings.concat().contains("app.ini"), "{:?}", project.warnings);
    }
}

#[test]
fn no_data_is_dropped_silently() {
    let mount = |text| load(web(&format!("volumes:\n- {text}")), &FILES);
    for text in [
        "./conf:/c:ro,z",
        ".\\conf:/c:ro",
        "${PWD}/conf:/c:ro",
        "{type: bind, source: conf, target: /c, read_only: true}",
    ] {
        let project = mount(text).unwrap();
        assert!(matches!(&project.files[0].source, Content::Path(path) if path.ends_with("My App/conf")));
        assert!(project.files[0].read_only && !project.warnings.concat().contains("not kept"));
    }
    for (text, warning) in [
        ("./conf:/c", "not kept"),
        ("/cache", "anonymous"),
        ("./code:/c", "dev.sqlite3 looks like a database"),
        ("/etc/localtime:/etc/localtime:ro", "TZ"),
        (".:/c", "unencrypted"),
    ] {
        warns(&mount(text).unwrap(), warning);
    }
    for text in ["/:/d", "/proc:/d", "/var/log:/d", "/etc/passwd:/d:ro", "/srv/../sys/fs:/d", "~:/d"] {
        assert_eq!(fails(mount(text), "access to the host").line, 5);
    }
    for (text, error) in [
        ("./docker.sock:/s", "host"),
        ("~/.ssh:/d", "private"),
        ("./typo:/a.conf", "does not exist"),
        ("./pg: /d", "space"),
        ("./pg :/d", "space"),
        ("v:/d", "not declared"),
        ("$U:/d", "variable"),
        ("./conf:/proc/x", "/proc"),
    ] {
        fails(mount(text), error);
    }
    fails(load(web("volumes: ['v:/d']") + "volumes: {v: {driver_opts: {type: nfs}}}", &[]), "driver_opts");
}

#[test]
fn only_mounted_secrets_are_read() {
    let yaml = |keys| web(keys) + "secrets: {a: {file: conf/a}, b: {environment: SHELL_VAR}, c: {file: missing}}";
    let project = load(yaml("secrets: [a, b]"), &FILES).unwrap();
    assert_eq!(project.secrets, [("a".into(), "a\n".into()), ("b".into(), "shell".into())].into());
    fails(load(yaml("secrets: [c]"), &FILES), "cannot read");
}
