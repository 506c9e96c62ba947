//! The demo's HTTPS and DNS, and tenants' own certificates.

use std::{fs, path::Path, process::Command};

use bocage_tls::LocalCa;
use serde_json::Value;

use super::{domain, text};
use crate::common::{
    hedge::{Demo, control, kill, through},
    nodes::eventually,
    root, said,
};

fn https(node: &Value, ca: &str, url: &str, options: &[&str]) -> String {
    let mut curl = Command::new("curl");
    curl.args([
        "-sm",
        "30",
        "--noproxy",
        "*",
        "--cacert",
        ca,
        "--connect-to",
        &format!("::{}", text(&node["edge_tls"])),
    ]);
    said(curl.args(options).arg(format!("https://{url}")).output().unwrap()).out
}

pub(crate) fn dig(node: &Value, name: &str, option: &str) -> String {
    let port = text(&node["dns"]).rsplit(':').next().unwrap();
    said(Command::new("dig").args(["@127.0.0.1", "-p", port, option, name]).output().unwrap()).out
}

#[test]
fn every_edge_serves_https_and_dns() {
    let demo = Demo::start("demo");
    let (person, ca) = (&demo.person, text(&demo.said["ca"]));
    let outsider = demo.nodes().iter().find(|node| node["jurisdiction"] == "CN").unwrap();
    person.has("probe.wasm", fs::read(root().join("examples/fixtures/probe/probe.wasm")).unwrap());
    person.has("bocage.toml", "app = 'probe'\ncomponent.path = 'probe.wasm'\nplace.home = ['FR', 'DE', 'BE']");
    let deployed = person.asks(&["deploy"]);
    let (host, guestbook) = (text(&deployed["host"]), format!("-HHost: {}", text(&demo.said["app"]["host"])));
    assert!(text(&deployed["url"]).starts_with("http://"), "browsers do not trust the demo's CA");
    for node in demo.nodes() {
        let head = |options: &[&str]| https(node, ca, &format!("{host}/head"), options);
        eventually("it serves HTTPS", || head(&[]).starts_with(&format!("https://{host}")));
        for version in ["--http1.1", "--http2"] {
            let seen = head(&[version, "--interface", "127.0.0.9"]);
            assert!(seen.contains("x-forwarded-for: 127.0.0.9\n") && seen.contains("proto: https\n"), "{seen}");
        }
        assert!(head(&[&guestbook]).contains("\"status\":421"));
        assert!(through(node, host, "GET", "/head").unwrap().starts_with("http://"));
        eventually("it serves DNS", || dig(node, host, "+short") == "127.0.0.1\n");
    }
    assert!(dig(outsider, &format!("no-{host}"), "+tcp").contains("NXDOMAIN"));
    assert!(dig(outsider, host.split_once('.').unwrap().1, "+tcp").contains("NOERROR"));

    let (own, name) = (LocalCa::generate().unwrap(), "www.example.test");
    let (identity, own) =
        (own.issue(&["*.example.test".into()]).unwrap(), person.has("own.pem", own.certificate_pem()));
    person.has("cert.pem", identity.chain_pem());
    person.has("key.pem", identity.key_pem());
    let add =
        |name| ["domains", "add", "probe", name, "--cert=cert.pem", "--cert-key=key.pem", "--node", control(outsider)];
    person.types(&add("other.test")).failed(2, &["not for other.test"]);
    person.asks(&add(name));
    assert!(text(&person.asks(&["deploy"])["url"]).starts_with("https://www.example.test:"));
    let is_served = |node| https(node, own.to_str().unwrap(), &format!("{name}/head"), &[]).starts_with("https://");
    eventually("the uploaded certificate is served", || demo.nodes().iter().all(is_served));
    person.asks(&["domains", "rm", "probe", name, "--cert-only"]);
    eventually("it is served no more", || !is_served(outsider));
    person.asks(&["domains", "rm", "probe", name]);
    assert!(domain(&person.asks(&["domains", "list", "probe"]), name).is_null());
}

#[test]
fn an_app_without_a_public_node_is_reached_through_other_edges() {
    let demo = Demo::bare(3);
    let (private, public) = (&demo.nodes()[2], &demo.nodes()[0]);
    kill(private);
    let path = Path::new(text(&private["dir"])).join("bocage.toml");
    fs::write(&path, fs::read_to_string(&path).unwrap().replace("addresses = [\"127.0.0.1\"]", "")).unwrap();
    let _running = demo.start_again(private);
    let tenant = demo.person.asks(&["whoami"]);
    for node in &demo.nodes()[..2] {
        demo.person.asks(&["tenant", "quota", text(&tenant["tenant"]), "--apps=0", "--dir", text(&node["dir"])]);
    }
    demo.person.has("www/index.html", "private");
    demo.person.has("bocage.toml", "app = 'site'\nsite.path = 'www'\nplace = { voters = 1, allow_degraded = true }");
    eventually("it is deployed", || demo.person.types(&["deploy", "--node", control(private)]).code == 0);
    let host = format!("site.{}.localhost", text(&tenant["tenant"]));
    eventually("DNS names other edges", || dig(public, &host, "+short") == "127.0.0.1\n");
    eventually("they forward", || https(public, text(&demo.said["ca"]), &host, &[]) == "private");
}
