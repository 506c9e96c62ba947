use std::time::Duration;

use bocage_workload::Value;

use crate::{deployed, env, fails, load, load_over, warns, web};

const SECRETS: &str = "x-bocage:\n  secrets: {P: generate, K: required}\n";

#[test]
fn secrets_and_the_url_reach_the_service_but_not_the_release() {
    let yaml = web(
        "env_file: .env\nenvironment: [P, 'SITE=${BOCAGE_URL:-x}/a']\ncommand: run --key ${K:?}\nconfigs: [c]\nsecrets: [s]",
    ) + "configs: {c: {content: '$K at $BOCAGE_HOST'}}\nsecrets: {s: {environment: P}}\n"
        + SECRETS;
    let mut project = load(yaml, &[(".env", "K=hunter 2\nP=\nDB=pg://$K@db")]).unwrap();
    assert!(!format!("{:?}", (&project.app, &project.options, &project.files, &project.warnings)).contains("hunter"));
    assert_eq!(project.generated.keys().collect::<Vec<_>>(), ["P"]);
    let mut secrets = Vec::from_iter(project.secrets.clone());
    secrets.push(("P".into(), "made".into()));
    project.options.resolve(&mut project.app, &mut secrets, "https://a.test", Duration::ZERO).unwrap();
    assert_eq!(env(&project.app.services[0]), ["DB=pg://hunter 2@db", "K=hunter 2", "P=made", "SITE=https://a.test/a"]);
    assert_eq!(project.app.services[0].arguments(None), ["run", "--key", "hunter 2"]);
    assert_eq!(secrets, [("config.c".into(), "hunter 2 at a.test".into()), ("secret.s".into(), "made".into())]);
}

#[test]
fn the_node_sets_the_commit_delay_unless_the_tenant_does() {
    for (dotenv, expected) in [("", "4000"), ("BOCAGE_COMMIT_DELAY=7", "7")] {
        let mut project = load(web("command: db ${BOCAGE_COMMIT_DELAY:-0}"), &[(".env", dotenv)]).unwrap();
        project.options.resolve(&mut project.app, &mut Vec::new(), "", Duration::from_millis(4)).unwrap();
        assert_eq!(project.app.services[0].arguments(None), ["db", expected]);
    }
}

#[test]
fn generated_values_have_their_format() {
    for (spec, length, alphabet) in
        [("generate", 32, 62), ("{generate: hex, length: 64}", 64, 16), ("{generate: base64}", 44, 65)]
    {
        let project = load(web("command: a $P") + &SECRETS.replace("generate", spec), &[]).unwrap();
        assert_eq!(project.options.values, [Value::Secret("P".into())].into());
        warns(&project, "No service uses the secret K");
        let text: String = (0..200).map(|_| project.generated["P"].generate()).collect();
        assert_eq!(
            (text.len(), text.chars().collect::<std::collections::BTreeSet<_>>().len()),
            (200 * length, alphabet)
        );
    }
}

#[test]
fn mistakes_are_named_without_the_password() {
    for (keys, error) in [
        ("user: $P", "`services.web.user` uses a secret"),
        ("build: {args: [BOCAGE_URL]}", "`build.args` uses"),
        ("env_file: other", "two different values"),
    ] {
        assert!(
            !fails(load(web(keys) + SECRETS, &[(".env", "K=hunter2"), ("other", "K=hunter3")]), error)
                .to_string()
                .contains("hunter")
        );
    }
    assert!(
        !fails(load(web("") + &SECRETS.replace("required", "hunter2"), &[]), "kind of secret")
            .to_string()
            .contains("hunter")
    );
    warns(&load(web("environment: {DB_PASSWORD: x, EMPTY_PASSWORD: yes}"), &[]).unwrap(), "plain text: DB_PASSWORD.");
}

#[test]
fn a_secret_in_an_environment_file_neither_ships_nor_goes_missing() {
    let yaml = web("env_file: .env\nvolumes: ['.:/app:ro']") + SECRETS;
    let project = load(&yaml, &[(".env", "K=hunter2")]).unwrap();
    assert!(project.withheld[0].ends_with(".env"));
    fails(load_over(deployed(&project), &yaml, &[(".env", "")]), "Add the line K=");
    assert_eq!(load_over(deployed(&project), &yaml, &[(".env", "K=")]).unwrap().app, project.app);
}
