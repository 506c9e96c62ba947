use bocage_compose::Content;

use crate::{fails, load, warns, web};

const FILES: [(&str, &str); 5] =
    [("conf/a", "a\n"), ("empty/.gitkeep", ""), ("pg/PG_VERSION", ""), ("app.db", ""), (".env", "")];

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
        ("/c", "anonymous"),
        ("/etc/localtime:/etc/localtime:ro", "TZ"),
        (".:/c", "unencrypted"),
    ] {
        warns(&mount(text).unwrap(), warning);
    }
    for text in [
        "./missing:/d",
        "./empty:/d",
        "./pg:/d",
        "./app.db:/d",
        "./conf:/var/lib/mysql",
        "/srv/x:/d",
        "~/x:/d",
        "C:\\x:/d",
    ] {
        assert_eq!(fails(mount(text), "named volume").line, 5);
    }
    for (text, error) in
        [("./docker.sock:/s", "host"), ("v:/d", "not declared"), ("$U:/d", "variable"), ("./conf:/proc/x", "/proc")]
    {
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
