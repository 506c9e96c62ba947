//! Invites, deploy tokens and replays at the public endpoint.

use std::{fs, path::Path, process::Command};

use bocage_node::{
    control::auth::{self, Audience, Scope},
    keyfile::{KeyFile, Kind},
    settings::wall,
};
use serde_json::Value;

use super::text;
use crate::common::{
    Person,
    hedge::{Demo, control, kill, through},
    nodes::eventually,
    said,
};

fn endpoint(node: &Value) -> String {
    format!("https://{}", text(&node["edge_tls"]))
}

fn curl(options: &[&str]) -> Vec<u8> {
    Command::new("curl").args(["-sk", "--noproxy", "*"]).args(options).output().unwrap().stdout
}

#[test]
fn only_invited_tenants_and_their_tokens_are_admitted() {
    let demo = Demo::bare(3);
    let ([laptop, stranger, ci], [first, second]) =
        ([(); 3].map(|()| Person::new()), [0, 1].map(|it| &demo.nodes()[it]));
    let invite = |expires| demo.person.asks(&["tenant", "invite", "--expires", expires, "--dir", text(&first["dir"])]);
    let (expired, invite) = (invite("1s"), invite("1h"));
    let (invite, pinned) =
        (text(&invite["token"]), format!("https://{}@{}", text(&second["node_id"]), text(&second["edge_tls"])));
    laptop.types(&["login", &invite[..200]]).failed(2, &["copied completely"]);
    let login = laptop.asks(&["login", &format!("{}\r\n {}", &invite[..70], &invite[70..])]);
    stranger.types(&["login", invite, "--node", &pinned]).failed(5, &["already used"]);
    stranger.types(&["apps", "--node", &pinned]).failed(5, &["only invited tenants"]);
    stranger.types(&["apps", "--node", &endpoint(second)]).failed(1, &["bocage login INVITE"]);
    stranger.asks(&["apps", "--node", control(second)]);
    assert_eq!(curl(&[&format!("{}/metrics", endpoint(first))]), b"");

    laptop.has("site/index.html", "one");
    let deployed = laptop.asks(&["deploy", "site", "--name", "site", "--node", &endpoint(second)]);
    let token = laptop.asks(&["tokens", "create", "site"]);
    assert_eq!(laptop.asks(&["tokens", "list", "site"])[0]["id"], token["id"]);
    let in_ci = |args: &[&str]| said(ci.command(args).env("BOCAGE_TOKEN", text(&token["token"])).output().unwrap());
    ci.has("site/index.html", "two");
    for (command, page) in [("deploy", "two"), ("rollback", "one")] {
        let done = in_ci(&[command, "site"]);
        assert_eq!(done.code, 0, "{}", done.err);
        eventually(page, || through(first, text(&deployed["host"]), "GET", "/").as_deref() == Some(page));
    }
    for command in ["deploy site --name other", "scale site --min 2", "logs site", "restart site", "tokens create site"]
    {
        in_ci(&command.split(' ').collect::<Vec<_>>()).failed(5, &["can only deploy"]);
    }
    laptop.asks(&["tokens", "revoke", "site", "ci"]);
    in_ci(&["deploy", "site"]).failed(5, &["revoked"]);
    std::thread::sleep(std::time::Duration::from_secs(1));
    stranger.types(&["login", text(&expired["token"])]).failed(5, &["expired"]);

    demo.person.asks(&["tenant", "block", text(&login["tenant"]), "--reason=unpaid", "--dir", text(&second["dir"])]);
    laptop.types(&["deploy", "site", "--node", &endpoint(second)]).failed(5, &["unpaid"]);
    laptop.asks(&["export", "site", "--node", &endpoint(second)]);
    laptop.asks(&["deploy", "site", "--name", "site"]);

    // A request is valid once, at one endpoint, until that restarts.
    let key = KeyFile::load(&laptop.path("config/bocage/tenant.key"), Kind::Tenant).unwrap();
    let challenge = curl(&[&format!("{}/v1/challenge", endpoint(first))]).try_into().unwrap();
    let audience = Some(Audience { node: text(&first["node_id"]).parse().unwrap(), challenge });
    let signed = auth::sign_within(Scope { audience, delegation: None }, &key, "GET", "/v1/status", b"", wall());
    let header = format!("-H{}: {}", auth::AUTHORIZATION, signed.to_str().unwrap());
    let expect = |origin: String, words| {
        let response = String::from_utf8(curl(&[&header, &format!("{origin}/v1/status")])).unwrap();
        assert!(response.contains(words), "{response}");
    };
    // The signature is accepted, and only the pass is missing.
    expect(endpoint(first), "only invited tenants");
    expect(endpoint(first), "replayed");
    expect(endpoint(second), "not signed for this endpoint");
    expect(format!("http://{}", control(second)), "not signed for this endpoint");
    kill(first);
    let settings = Path::new(text(&first["dir"])).join("bocage.toml");
    fs::write(&settings, fs::read_to_string(&settings).unwrap() + "[control]\ninvited_only = true\n").unwrap();
    let _running = demo.start_again(first);
    expect(endpoint(first), "earlier challenge");
    stranger.types(&["apps", "--node", control(first)]).failed(5, &["only invited tenants"]);
    stranger.types(&["login", invite]).failed(5, &["already used"]);
    laptop.asks(&["apps", "--node", control(first)]);
}
