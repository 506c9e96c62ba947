//! Compose files as people write them for Docker: data in local directories, and passwords within other values.

use std::{fs, os::unix::fs::PermissionsExt as _};

use super::image;
use crate::common::hedge::Demo;

#[test]
fn a_data_directory_is_seeded_once_and_outlasts_deploys() {
    let compose = format!(
        "name: shop
services:
  web:
    image: {}
    user: app
    command: sleep 1000
    volumes: ['./app:/app', './app/forge:/data', './app/a/new:/new', './app:/all/app:ro', './one.db:/one.db', /anonymous]",
        image("busybox")
    );
    let demo = Demo::isolated(3);
    let tenant = &demo.person;
    let run = |script| tenant.types(&["exec", "shop", "--", "sh", "-c", script]).out;
    let project = tenant.has("compose.yaml", compose).with_file_name("");
    fs::create_dir_all(project.join("app/forge/.git")).unwrap();
    let write = |text| ["app/code", "app/forge/.git/HEAD", "app/forge/a.db", "one.db"].map(|it| tenant.has(it, text));
    fs::set_permissions(&write("1\n")[2], fs::Permissions::from_mode(0o600)).unwrap();

    tenant.asks(&["deploy"]);
    assert_eq!(run(" stat -c '%a %U' /data/a.db; cat /data/.git/HEAD"), "600 app\n1\n");
    assert_eq!(run("echo w | tee -a /app/code /data/a.db /new/a /one.db /anonymous/a && echo done"), "w\ndone\n");
    assert_eq!(run("cat /all/app/a/new/a /app/forge/a.db | xargs"), "w 1 w\n");
    write("2\n");
    tenant.asks(&["deploy"]);
    assert_eq!(run("cat /app/code /data/a.db /new/a /one.db /anonymous/a | xargs"), "2 1 w w 1 w w\n");
}

#[test]
fn a_generated_password_is_made_once_and_resolved_on_the_node() {
    let image = image("busybox");
    let compose = |variables: &str, command: &str| {
        format!(
            "name: shop
services:
  web:
    image: {image}
    command: sh -c 'printf \"<%.9s>\" $$B; echo; {command}'
    ports: [80]
    environment: ['DB=pg://u:${{A}}@db', HOST=$BOCAGE_HOST, {variables}]
x-bocage:
  secrets: {{A: generate, B: generate}}"
        )
    };
    let demo = Demo::isolated(3);
    let tenant = &demo.person;
    let get = |name| tenant.types(&["secrets", "get", "shop", name]).out.trim().to_owned();

    tenant.has("compose.yaml", compose("", "exec httpd -f"));
    let (live, password) = (tenant.asks(&["deploy"]), get("A"));
    assert_eq!(password.len(), 32);
    let seen = tenant.types(&["exec", "shop", "--", "sh", "-c", "echo $DB $HOST $A $PORT"]).out;
    assert_eq!(seen, format!("pg://u:{password}@db {}\n", live["host"].as_str().unwrap()));

    // A database could have stored the password that the failed release saw.
    tenant.has("compose.yaml", compose("B", "exit 1"));
    let failed = tenant.types(&["deploy"]);
    assert_eq!(failed.code, 7, "{}", failed.err);
    tenant.has("compose.yaml", compose("B", "exec httpd -f"));
    tenant.has(".env", "A=stray");
    tenant.asks(&["deploy"]);
    assert_eq!((get("A"), get("B").len()), (password, 32));
    assert!(failed.err.contains(&format!("<{:.9}>", get("B"))), "{}", failed.err);
}
