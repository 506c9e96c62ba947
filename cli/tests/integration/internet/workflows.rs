//! The manual's CI workflows, run by a user who has only a checkout and a token.

use std::fs;

use super::text;
use crate::common::{
    Person,
    hedge::{Demo, through},
    nodes::eventually,
    root, said,
};

#[test]
fn the_documented_workflows_deploy_with_a_token() {
    let (demo, [laptop, job]) = (Demo::bare(3), [(); 2].map(|()| Person::new()));
    let invite = demo.asks(&["tenant", "invite", "--dir", demo.field(0, "dir")]);
    laptop.asks(&["login", text(&invite["token"])]);
    for person in [&laptop, &job] {
        person.has("bocage.toml", "app = 'shop'\nsite.path = 'dist'");
        person.has("dist/index.html", "first");
    }
    let (deployed, token) = (laptop.ask("deploy"), laptop.ask("tokens create shop"));
    // The binary itself would take long to copy and hash.
    job.has("client", "#!/bin/sh\nexec bocage \"$@\"");
    job.sh("openssl ecparam -genkey -name prime256v1 -out key.pem");
    job.sh("$ROOT/scripts/release --key key.pem --client client --no-package release");
    let url = format!("file://{}", job.path("release").display());
    let checksum = job.sh("sha256sum release/install.sh");

    let manual = fs::read_to_string(root().join("docs/apps/ci.md")).unwrap();
    for forge in ["GitHub", "GitLab", "Forgejo"] {
        let workflow = manual.split_once(&format!("## {forge}")).unwrap().1.split("```").nth(1).unwrap();
        let (settings, script) = workflow.split_once(" |\n").unwrap();
        assert!(forge != "GitLab" || settings.contains("\n  environment: "), "GitLab orders only deployment jobs");
        let run = |checksum: &str| {
            let all = [("BOCAGE_TOKEN", text(&token["token"])), ("RELEASE_URL", &url), ("SCRIPT_SHA256", checksum)];
            let passed = all.into_iter().filter(|it| forge == "GitLab" || settings.contains(&format!(" {}: $", it.0)));
            said(job.shell(script).envs(passed).env("TMPDIR", job.path("")).output().unwrap())
        };
        job.has("dist/index.html", forge);
        assert_eq!(run(&"0".repeat(64)).code, 1, "another script does not run");
        let done = run(&checksum[..64]);
        assert_eq!(done.code, 0, "{}", done.err);
        eventually(forge, || through(&demo.nodes()[0], text(&deployed["host"]), "GET", "/").as_deref() == Some(forge));
    }
}
