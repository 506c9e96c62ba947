//! A node within a CA's limits, in network namespaces. Needs root, pebble, dig and curl.

use serde_json::json;
use toml_edit::{Item, value};

use super::{
    domain,
    guide::{EXTERNAL_KEY, start_node, start_services},
};
use crate::common::{hoster::Hoster, network::Internet, nodes::eventually};

#[test]
fn a_second_ca_and_one_use_of_its_external_key_serve_apps_up_to_the_budget() {
    let mut internet = Internet::new();
    let [mut services, mut hoster] = ["ca", "alder"].map(|it| Hoster::on(internet.public(it), it));
    let ip = hoster.host().ip.clone();
    start_services(&mut services, &ip);
    start_node(&mut hoster, "mesh found test --zone mesh.test", "FR", &services);
    hoster.edit(|settings| {
        let acme = &mut settings["acme"];
        let mut second = acme.as_table().unwrap().clone().into_inline_table();
        second.extend([("external_key_id", "kid"), ("external_key", EXTERNAL_KEY)]);
        acme["fallback"] = value(second);
        acme["directory"] = value(format!("https://{}:1/down", services.host().ip));
        acme["new_names_per_week"] = value(2);
        settings["dns"]["records"] = "[{ name = '_psl', type = 'TXT', value = 'a; b' }]".parse::<Item>().unwrap();
    });
    hoster.start();
    assert_eq!(hoster.sh(&format!("dig +short @{ip} TXT _psl.mesh.test")).trim(), "\"a; b\"");
    let deploy = |hoster: &Hoster, app: &str| {
        hoster.has("www/index.html", app);
        hoster.has("bocage.toml", format!("app = '{app}'\nsite.path = 'www'\nplace.allow_degraded = true"));
        hoster.sh("bocage deploy").starts_with("https://")
    };
    assert!(deploy(&hoster, "one"));
    hoster.sh("bocage rm one --yes");

    // Pebble would accept the key again, so a wrong one stands for a spent one.
    hoster.edit(|settings| settings["acme"]["fallback"]["external_key_id"] = value("spent"));
    hoster.start();
    assert!(deploy(&hoster, "two"));
    assert!(!deploy(&hoster, "three"));
    assert!(hoster.sh("bocage domains list three").contains("budget of 2 new names a week"));

    let txt = &hoster.json("domains add three example.test")["records"][1];
    let record = json!({"host": "_bocage.example.test.", "value": txt["value"]});
    services.sh(&format!("curl -sf -d '{record}' 127.0.0.1:8055/set-txt"));
    hoster.sh("bocage domains check three");
    let listed = || hoster.json("domains list three");
    eventually("a custom domain needs no budget", || domain(&listed(), "example.test")["certificate"].is_object());
    assert_eq!(listed()["accounts"], json!([]));
}
