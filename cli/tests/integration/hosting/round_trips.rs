//! Four nodes in one country over emulated links. The cheapest is 200 ms from the others.

use std::time::Duration;

use bocage_links::{Link, Links};
use serde_json::Value;
use toml_edit::{table, value};

use super::image;
use crate::common::{
    hoster::Hoster,
    nodes::{PATIENCE, within},
};

const NAMES: [&str; 4] = ["a", "b", "c", "far"];

struct Mesh {
    hosters: Vec<Hoster>,
    links: Links,
}

impl Mesh {
    fn start() -> Self {
        let links = Links::raise(&NAMES, 1, Link::taking(Duration::from_millis(100))).unwrap();
        links.set(&[0, 1, 2], &[0, 1, 2], Link::taking(Duration::from_millis(3)));
        let mut mesh = Self { hosters: Vec::new(), links };
        for (name, host) in NAMES.into_iter().zip(mesh.links.hosts()) {
            let mut hoster = Hoster::new(name);
            // `ip netns exec` would hide the cgroups from the runner.
            hoster.person.wrapper = vec!["nsenter".into(), format!("--net=/run/netns/{}", host.namespace.name())];
            let invite = mesh.hosters.first().map(|first| first.invite(&mesh.links.hosts()[0].address.to_string()));
            hoster.create(&invite.map_or("mesh found m".into(), |it| format!("node join {it}")));
            hoster.edit(|settings| {
                settings["runner"] = table();
                settings["runner"]["socket"] = value("runner.sock");
                settings["offer"]["cpu_millis"] = value(4_000);
                settings["offer"]["memory_mib"] = value(4_096);
                settings["offer"]["disk_gib"] = value(10);
                for price in ["cpu_core_month", "memory_gib_month", "disk_gib_month"] {
                    settings["offer"][price] = value(if name == "far" { 100 } else { 150 });
                }
            });
            hoster.start();
            let runner = hoster.file("runner");
            hoster.spawn(&format!("bocage runner --dir {0} --socket {0}.sock", runner.display()));
            mesh.hosters.push(hoster);
        }
        mesh
    }
}

impl Drop for Mesh {
    fn drop(&mut self) {
        for hoster in &mut self.hosters {
            hoster.stop();
            let _ = bocage_container::clean(hoster.file("runner"));
        }
    }
}

fn operators(rows: &Value) -> Vec<&str> {
    let mut names: Vec<_> = rows.as_array().into_iter().flatten().filter_map(|it| it["operator"].as_str()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

#[test]
fn replicas_and_near_instances_avoid_a_cheap_node_that_is_far_away() {
    let container = format!("[container]\nimage = '{}'\ncommand = 'httpd -f -h /www'", image("busybox"));
    let mesh = Mesh::start();
    let tenant = &mesh.hosters[0];
    tenant.has("db.toml", format!("app = 'db'\n{container}\n[volumes.data]\npath = '/www'\nsize = '8 MiB'"));
    tenant.has("web.toml", format!("app = 'web'\nnear = 'db'\n{container}"));
    within(PATIENCE, "the plan goes by measurements", || {
        let plan: Value =
            serde_json::from_str(&tenant.attempt("plan db.toml --no-pull -o json").out).unwrap_or_default();
        plan["fsync_measured"] == true
            && operators(&plan["placed"]) == NAMES[..3]
            && plan["rejected"][0]["why"].as_str().is_some_and(|it| it.contains("needed"))
    });
    assert!(tenant.sh("bocage plan db.toml").contains("measured between the nodes"));
    let alone = tenant.json("plan web.toml");
    assert!(alone["warnings"].to_string().contains("near names the app db, which does not exist"), "{alone}");
    assert_eq!(alone["placed"][3]["operator"], "far", "price and country favour it");

    tenant.sh("bocage deploy db.toml");
    let db = tenant.json("status db");
    assert_eq!(operators(&db["cells"][0]["replicas"]), NAMES[..3]);
    // The first plan needs only two of the three round trips to `far`. Until it is measured, the third counts as 5 ms.
    let shares = &tenant.json("mesh status")["operators"]["shares"];
    let far = &shares.as_array().unwrap().iter().find(|it| it["name"] == "far").unwrap()["id"];
    tenant.has(
        "far.toml",
        format!("app = 'web'\nnear = 'db'\nplace.voters = 1\nrequire.operators = [{far}]\n{container}"),
    );
    let measured = |file: &str| {
        let mut plan = Value::Null;
        within(PATIENCE, "the round trip to db is measured", || {
            plan = tenant.json(&format!("plan {file} --no-pull"));
            plan["near"]["round_trip"]["measured"] == true
        });
        plan
    };
    let pinned = measured("far.toml");
    assert!(pinned["near"]["round_trip"]["ms"].as_u64() >= Some(200), "{pinned}");
    // The dominance cap decides whether it shares the database's node.
    let beside = measured("web.toml");
    assert_ne!(beside["placed"][3]["operator"], "far", "{beside}");
    tenant.sh("bocage deploy web.toml; bocage scale web --min 2 --max 2");
    within(PATIENCE, "two instances run", || operators(&tenant.json("status web")["instances"]).len() == 2);
    let web = &tenant.json("status web")["instances"];
    assert!(!operators(web).contains(&"far"), "{web}");
}
