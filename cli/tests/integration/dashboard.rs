//! The dashboard's server over HTTP. The pages are tested in a browser: see `cli/dashboard/browser`.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::fs::PermissionsExt as _,
    process::{Command, Stdio},
};

use serde_json::{Value, json};

use crate::common::{
    Person,
    hedge::{Demo, through},
    nodes::{Process, eventually},
    said,
};

/// The dashboard's URL, and its process unless a demo owns that.
struct Dashboard(String, #[expect(dead_code, reason = "held until the test ends")] Option<Process>);

/// Returns the status, the headers and the body.
fn curl(url: &str, options: &[&str]) -> (u16, Value, String) {
    let common = ["-s", "--noproxy", "*", "-m", "120", "-w", "%{stderr}%{http_code} %{header_json}", url];
    let output = said(Command::new("curl").args(common).args(options).output().unwrap());
    let (status, headers) = output.err.split_once(' ').unwrap();
    (status.parse().unwrap(), serde_json::from_str(headers).unwrap(), output.out)
}

impl Dashboard {
    fn start(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let url = BufReader::new(child.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        Self(url, Some(Process(child)))
    }

    fn origin(&self) -> &str {
        self.0.rsplitn(3, '/').last().unwrap()
    }

    fn send(&self, method: &str, path: &str, body: &str) -> (u16, Value, String) {
        let origin = format!("Origin: {}", self.origin());
        curl(&format!("{}{path}", self.0), &["-X", method, "-H", &origin, "--json", body])
    }

    /// A command's result, or its error message.
    fn run(&self, call: &Value) -> Result<Value, String> {
        let (status, _, body) = self.send("POST", "api/run", &call.to_string());
        assert_eq!(status, 200, "{body}");
        let lines: Vec<Value> = body.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let text = |name: &str| lines.iter().filter_map(|line| line[name].as_str()).collect::<String>();
        serde_json::from_str(&text("stdout")).map_err(|_| text("stderr"))
    }
}

#[test]
fn requests_need_the_token_a_local_host_and_the_same_origin() {
    let person = Person::new();
    let [dashboard, other] = [(); 2].map(|()| Dashboard::start(&mut person.command(&["dashboard", "--no-open"])));
    let (url, origin) = (&dashboard.0, dashboard.origin());
    for path in ["", "assets/main.js", "api/session"] {
        for (base, header, expected) in [
            (url, "Accept: */*", 200),
            (url, "Host: localhost:9", 200),
            (&format!("{origin}/"), "Accept: */*", 403),
            (&other.0.replace(other.origin(), origin), "Accept: */*", 403),
            (url, "Host: 127.0.0.1.example.org", 403),
            (url, "Host: app.localhost", 403),
            (url, "Origin: null", 403),
            (url, &format!("Origin: {}", other.origin()), 403),
        ] {
            let (status, headers, _) = curl(&format!("{base}{path}"), &["-H", header]);
            assert_eq!(status, expected, "{base}{path} with {header}");
            let policy = headers["content-security-policy"][0].as_str().unwrap();
            assert!(policy.starts_with("default-src 'none'; script-src 'self';") && !policy.contains("unsafe"));
        }
    }
    assert_eq!(curl(&format!("{url}api/run"), &["--json", r#"{"command":"apps"}"#]).0, 403, "it has no Origin");
    person.types(&["dashboard", "--listen", "0.0.0.0:0"]).failed(2, &["loopback", "ssh -L"]);
    person.types(&["dashboard", "--listen", &origin["http://".len()..]]).failed(1, &["another port"]);
}

#[test]
fn the_link_on_the_browsers_command_line_works_once() {
    let person = Person::new();
    person.has("script", "#!/bin/sh\nprintf %s \"$1\" > partial && mv partial opened");
    // Written by another process, because a concurrent fork here could keep the executable busy.
    assert!(Command::new("install").args(["script", "browser"].map(|it| person.path(it))).status().unwrap().success());
    let dashboard = Dashboard::start(person.command(&["dashboard"]).env("BROWSER", person.path("browser")));
    eventually("the browser starts", || person.path("opened").exists());
    let link = fs::read_to_string(person.path("opened")).unwrap();
    assert_eq!(curl(&link, &[]).1["location"][0], dashboard.0[dashboard.origin().len()..]);
    assert_eq!(curl(&link, &[]).0, 403);
}

#[test]
fn pages_run_only_listed_commands_and_write_only_into_their_upload() {
    let person = Person::new();
    let dashboard = Dashboard::start(person.command(&["dashboard", "--no-open"]).env("TMPDIR", person.home.path()));
    for call in [
        json!({ "command": "keys show" }),
        json!({ "command": "deploy" }),
        json!({ "command": "deploy", "args": ["."] }),
        json!({ "command": "deploy", "args": ["catalog:a/../.."] }),
        json!({ "command": "domains add", "args": ["a", "a.test"], "options": { "cert": "file" } }),
        json!({ "command": "bill", "options": { "export": "file" } }),
        json!({ "command": "demo stop-site", "args": ["paris"] }),
        json!({ "command": "doctor", "node": 7 }),
        json!({ "command": "backups list", "args": ["s3://"] }),
    ] {
        assert_eq!(dashboard.send("POST", "api/run", &call.to_string()).0, 400, "{call}");
    }
    for (command, name) in [("status", "--help"), ("bill", "verify")] {
        let error = dashboard.run(&json!({ "command": command, "args": [name] })).unwrap_err();
        assert!(error.contains("error[no-key]"), "{name} is an app's name: {error}");
    }
    let upload = dashboard.send("POST", "api/uploads", "").2;
    for (path, status) in [("a/b.html", 200), ("../../x", 400), (person.path("x").to_str().unwrap(), 400), ("", 400)] {
        assert_eq!(dashboard.send("PUT", &format!("api/uploads/{upload}?path={path}"), "text").0, status, "{path}");
    }
}

#[test]
fn the_demos_dashboard_counts_requests_and_outlives_a_site() {
    let demo = Demo::start_with("demo", &["--operators", "3"]);
    let dashboard = Dashboard(demo.said["dashboard"].as_str().unwrap().to_owned(), None);
    assert_eq!(demo.dir.join("dashboard.json").metadata().unwrap().permissions().mode() & 0o77, 0);
    let run = |command: &str, name: &str| dashboard.run(&json!({ "command": command, "args": [name] }));
    eventually("the metrics show a missing page", || {
        through(&demo.nodes()[2], demo.said["app"]["host"].as_str().unwrap(), "GET", "/missing");
        run("metrics", "guestbook").is_ok_and(|it| it["total"]["client_errors"] != 0 && it["total"]["p95_ms"].is_f64())
    });
    assert!(run("demo stop-site", "atlantis").unwrap_err().contains("falkenstein, lyon, paris"));
    run("demo stop-site", "paris").unwrap();
    assert!(dashboard.run(&json!({ "command": "doctor" })).unwrap_err().contains("no-node"));
    eventually("another node answers", || run("status", "guestbook").is_ok());
    run("demo start-site", "alder").unwrap();
    assert_eq!(dashboard.run(&json!({ "command": "node status" })).unwrap()["site"], "paris");
    assert_eq!(demo.person.asks(&["demo", "stop"])["stopped"], 3);
    eventually("the dashboard stops with the demo", || curl(&dashboard.0, &[]).0 != 200);
}
