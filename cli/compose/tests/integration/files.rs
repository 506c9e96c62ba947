use crate::{env, fails, load, warns, web, write};

#[test]
fn variables_choose_the_files() {
    let files = [
        (".env", "COMPOSE_FILE=compose.yaml: sub/prod.yaml\r\nA=default"),
        ("sub/prod.yaml", "services: {web: {env_file: two}}"),
        ("one", "A=1\nB=1"),
        ("two", "B=2"),
    ];
    let (_root, mut input) = write(web("environment: [A]\ncommand: a $B"), &files);
    assert_eq!(env(&input.load().unwrap().app.services[0]), ["A=default", "B=2"]);
    input.path.push("compose.yaml");
    warns(&input.load().unwrap(), "COMPOSE_FILE is ignored");
    input.environment.insert("COMPOSE_ENV_FILES".into(), "one, two".into());
    let service = &input.load().unwrap().app.services[0];
    assert_eq!([env(service), service.arguments(None)].concat(), ["A=1", "a", "2"]);
}

#[test]
fn an_included_project_has_its_own_directory_and_variables() {
    let db = "services: {db: {image: x, environment: [A, B=$B], volumes: ['./data:/d']}}";
    let files = [
        (".env", "A=main"),
        ("db/.env", "A=db\nB=db"),
        ("db/c.yaml", db),
        ("e", "B=e"),
        ("x.yaml", "services: {db: {image: y}}"),
    ];
    let include = |list| load(web("environment: [B]\ndepends_on: [db]") + "include: " + list, &files);
    for (list, expected, volume) in [
        ("[db/c.yaml, db/c.yaml]", "B=db", "dir.db.data"),
        ("[{path: [x.yaml, db/c.yaml], env_file: e, project_directory: .}]", "B=e", "dir.data"),
    ] {
        let project = include(list).unwrap();
        assert_eq!(project.app.services.iter().flat_map(env).collect::<Vec<_>>(), ["A=main", expected]);
        assert_eq!(project.volumes.keys().collect::<Vec<_>>(), [volume]);
    }
    for (list, error) in
        [("[db/c.yaml, x.yaml]", "also defined"), ("[compose.yaml]", "cycle"), ("[no.yaml]", "cannot read")]
    {
        fails(include(list), error);
    }
}

#[test]
fn an_env_file_sees_the_shell_then_the_services_environment_then_its_own_lines() {
    let keys = "env_file: app.env\nenvironment: {DB_HOST: db, SHELL_VAR: service, BOTH: service}";
    let lines = "BOTH=file\nOWN=file\nURL=postgres://${DB_HOST}/shop\nSEEN=$SHELL_VAR $BOTH $OWN\n";
    let yaml = web(keys) + "  worker: {image: app, env_file: other.env}";
    let project = load(yaml, &[("app.env", lines), ("other.env", "SEEN=${DB_HOST:-unset}")]).unwrap();
    assert_eq!(
        env(&project.app.services[0]),
        [
            "BOTH=service",
            "DB_HOST=db",
            "OWN=file",
            "SEEN=shell service file",
            "SHELL_VAR=service",
            "URL=postgres://db/shop"
        ]
    );
    assert_eq!(env(&project.app.services[1]), ["SEEN=unset"]);
    assert!(!project.warnings.concat().contains("DB_HOST"));
}
