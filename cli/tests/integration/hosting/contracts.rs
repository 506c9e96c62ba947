//! Takedowns, suspensions, invites and changes of billing hoster.

use std::fs;

use serde_json::Value;

use super::{buckets::CREATE, image};
use crate::{
    common::{Said, faults::DAEMON, hedge::Demo, nodes::eventually},
    internet::demo::dig,
};

const SITE: &str = "mkdir -p shop; echo open >shop/index.html; bocage deploy shop";

impl Demo {
    fn at(&self, node: usize, line: &str) -> Said {
        self.attempt(&format!("{line} --dir {}", self.field(node, "dir")))
    }

    fn orders(&self, node: usize, line: &str) -> Value {
        self.ask(&format!("{line} --dir {}", self.field(node, "dir")))
    }

    /// Logs in with an invite under these `[billing]` keys, and returns the tenant's id.
    fn invited_by(&self, node: usize, keys: &str, flags: &str) -> String {
        let path = self.dir(node).join("bocage.toml");
        fs::write(
            &path,
            fs::read_to_string(&path).unwrap().replace("notice = \"1m\"", &format!("notice = '1s'\n{keys}")),
        )
        .unwrap();
        let invite = self.orders(node, &format!("tenant invite {flags}"));
        self.ask(&format!("login {}", invite["token"]))["tenant"].as_str().unwrap().into()
    }

    fn await_health(&self, app: &str, state: &str) {
        self.await_output(&format!("bocage status {app}"), &format!("{app} is {state}"));
    }
}

#[test]
fn a_refusal_darkens_one_node_and_blocks_at_all_of_them_darken_the_app() {
    let mesh = Demo::isolated(3);
    let host = &mesh.live(SITE);
    let (node, tenant) = (mesh.host_of("shop"), host.split('.').nth(1).unwrap());
    mesh.orders(node, &format!("node refuse https://{host}/login --reason phishing"));
    assert!(mesh.get(node, host, "/").unwrap_err().contains("stopped serving"));
    assert!(dig(&mesh.nodes()[node], host, "+comments").contains("SERVFAIL"));
    mesh.await_page((node + 1) % 3, host, "/", "open");
    mesh.await_output("bocage events shop", "phishing. The data is kept. Signed by node");
    mesh.await_health("shop", "degraded");
    mesh.orders(node, "node refuse shop --undo");
    mesh.await_health("shop", "healthy");

    mesh.indices().for_each(|node| drop(mesh.orders(node, &format!("tenant block {tenant} --reason fraud"))));
    mesh.signal("KILL", &[0], &[DAEMON]);
    mesh.restart(0, &[DAEMON]);
    mesh.await_health("shop", "down");
    assert!(mesh.indices().all(|node| mesh.get(node, host, "/").is_err()));
    mesh.tries("echo new >shop/index.html; bocage deploy shop").failed(5, &["fraud"]);
    mesh.sh("bocage export shop");
    mesh.indices().for_each(|node| drop(mesh.orders(node, &format!("tenant unblock {tenant}"))));
    mesh.await_page(0, host, "/", "open");
    mesh.await_health("shop", "healthy");
}

#[test]
fn a_hold_kills_a_container_that_ignores_its_signal_and_keeps_its_volume() {
    let (busybox, mesh) = (image("busybox"), Demo::isolated(3));
    let marker = format!("held-{}", std::process::id());
    mesh.invited_by(2, "", "");
    let command = format!("[httpd, -f, -h, /www, -r, {marker}], stop_signal: SIGCONT, stop_grace_period: 5m");
    let web = format!("image: '{busybox}', command: {command}, ports: [80], volumes: [data:/www]");
    mesh.has("compose.yaml", format!("name: notes\nservices:\n  web: {{{web}}}\nvolumes:\n  data:"));
    let host = &mesh.live("bocage deploy");
    mesh.sh("echo kept | bocage exec notes -- dd of=/www/note conv=fsync");
    let runs = || mesh.tries(&format!("pgrep -f '^httpd.*{marker}'")).code == 0;
    mesh.at(0, &format!("tenant hold {host} --reason rival")).failed(5, &["only its billing hoster"]);
    assert_eq!(mesh.orders(0, &format!("whois {host}"))["billing_hoster"]["operator"], mesh.field(2, "operator"));
    assert!(runs());

    mesh.orders(2, &format!("tenant hold {host} --reason malware"));
    eventually("the container is gone", || !runs());
    assert!(mesh.indices().all(|node| mesh.get(node, host, "/note").is_err()));
    mesh.await_health("notes", "stopped");
    assert!(mesh.sh("bocage events notes").contains("malware. The data is kept. Signed by node"));
    assert_ne!(mesh.tries("bocage exec --rescue notes true").code, 0);
    mesh.sh("bocage export notes");
    mesh.tries(SITE).failed(5, &["malware"]);
    mesh.orders(2, &format!("tenant release {host}"));
    mesh.await_page(0, host, "/note", "kept");
}

#[test]
fn a_hold_needs_no_quorum_and_outlasts_its_hoster() {
    let mesh = Demo::isolated(4);
    mesh.invited_by(3, "", "");
    mesh.has("shop/bocage.toml", "app = 'shop'\nsite.path = '.'\nplace.home = ['FR', 'DE']\nscale.min = 3");
    let host = &mesh.live(SITE);
    mesh.await_page(3, host, "/", "open");
    mesh.signal("KILL", &[1, 2], &[DAEMON]);
    mesh.await_page(0, host, "/", "open");
    mesh.at(3, &format!("tenant hold {host} --reason phishing")).failed(7, &["keep trying"]);
    assert!(mesh.get(0, host, "/").is_err() && mesh.get(3, host, "/").is_err());
    mesh.signal("KILL", &[0, 3], &[DAEMON]);
    (0..3).for_each(|node| mesh.restart(node, &[DAEMON]));
    mesh.await_output("bocage status shop", "Held by the billing hoster: phishing");
}

#[test]
fn a_suspended_tenant_reads_its_bucket_but_cannot_start_again_by_importing() {
    let mesh = Demo::isolated(3);
    let tenant = mesh.invited_by(0, "", "");
    let s3 = |request: &str| {
        let bucket = format!("Bucket('photos.json', bucket='photos', endpoint='http://{}')", mesh.field(1, "edge"));
        mesh.python(&format!("-c \"from client import *; print({bucket}.signed({request}).code, end='')\""))
    };
    mesh.sh(&format!("{SITE}; {CREATE}"));
    assert_eq!(s3("'PUT', 'one'"), "200");
    mesh.at(0, &format!("tenant terminate {tenant}")).failed(4, &["not suspended"]);
    mesh.orders(0, &format!("tenant suspend {tenant} --reason overdue"));
    mesh.orders(0, &format!("tenant terminate {}", &tenant[..8]));
    mesh.await_output("bocage status shop", "It will be deleted at");
    eventually("the bucket takes no writes", || s3("'PUT', 'two'") == "AccountProblem");
    assert_eq!(s3("'GET', 'one'"), "200");

    mesh.sh("bocage export photos photos.export; bocage export shop shop.export; bocage rm shop --yes");
    mesh.signal("KILL", &[0], &[DAEMON]);
    mesh.tries("bocage import shop.export").failed(5, &["suspended", "overdue"]);
    mesh.restart(0, &[DAEMON]);
    eventually("the hoster resumes the tenant", || mesh.at(0, &format!("tenant resume {tenant}")).code == 0);
    eventually("the bucket takes writes", || s3("'PUT', 'two'") == "200");
    assert_eq!(mesh.ask("contract show photos")["deletion_ms"], Value::Null);
}

#[test]
fn a_tenant_outgrows_a_trial_and_changes_its_billing_hoster_in_place() {
    let mesh = Demo::isolated(3);
    let invite = mesh.orders(0, "tenant invite");
    mesh.orders(0, &format!("tenant withdraw {}", invite["id"]));
    mesh.attempt(&format!("login {}", invite["token"])).failed(5, &["withdrawn"]);
    let tenant = mesh.invited_by(0, "", "--trial");
    mesh.at(0, &format!("tenant withdraw {}", mesh.orders(0, "tenant invites")[1]["id"])).failed(4, &[&tenant[..6]]);

    let host = &mesh.live(SITE);
    mesh.sh("bocage deploy shop --name two; bocage deploy shop --name three");
    mesh.attempt("deploy shop --name four").failed(5, &["trial allows 3"]);
    mesh.orders(0, &format!("tenant end-trial {tenant}"));
    mesh.ask("deploy shop --name four");

    mesh.at(1, &format!("tenant suspend {tenant}")).failed(5, &["not the billing hoster"]);
    mesh.invited_by(1, "hold = false\nmargin = '5%'", "");
    assert_eq!(mesh.orders(1, "tenant list")[0]["suspension"], Value::Null, "the rejected order is gone");
    assert_eq!(mesh.ask("contract transfer")["transferred"].as_array().unwrap().len(), 4);
    assert_eq!(mesh.ask("contract show shop")["clauses"]["margin_basis_points"], 500);
    mesh.at(0, &format!("tenant suspend {tenant}")).failed(5, &["not the billing hoster"]);
    mesh.at(1, &format!("tenant hold {host} --reason why")).failed(5, &["did not allow"]);
    eventually("the estimate includes the margin", || {
        mesh.ask("bill")["lines"].as_array().unwrap().iter().any(|it| it["item"] == "margin" && it["estimate"] == true)
    });
    let bill =
        mesh.sh("bocage -q bill --sign --period all --export all.json >/dev/null; bocage bill verify all.json -o json");
    let bill: Value = serde_json::from_str(&bill).unwrap();
    for node in [0, 1] {
        assert!(bill["lines"].as_array().unwrap().iter().any(|it| it["billed_by"] == mesh.field(node, "operator")));
    }
}
