//! A deploy drops no setting silently, and `plan` shows what it would do.

use super::{events::await_event, image};
use crate::common::{
    hedge::Demo,
    nodes::{PATIENCE, within},
};

#[test]
fn a_site_keeps_its_settings_without_a_manifest() {
    let mesh = Demo::isolated(3);
    let basic = "app = 'clinic'\nsite = { path = 'dist', spa = true }\n";
    let rules =
        "place = { home = ['FR', 'DE'], max_price = '20000 EUR/month' }\ndomains.names = ['clinic.example.org']";
    mesh.has("web/bocage.toml", format!("{basic}{rules}"));
    for (path, text) in [("web/dist", "one"), ("pa/site", "a"), ("pb/site", "b"), ("other/pa/site", "c")] {
        mesh.has(&format!("{path}/index.html"), text);
    }
    mesh.sh("bocage deploy web/dist; bocage deploy pa/site --name clinic");
    assert!(mesh.sh("bocage plan web").contains("1 change to the running release\n  content: changed\n"));

    mesh.has("web/bocage.toml", basic);
    mesh.tries("bocage deploy web/dist").failed(2, &["any country", "clinic.example.org", "nothing was changed"]);
    assert_eq!(mesh.tries("echo no | script -qec 'bocage deploy web' /dev/null").code, 2);
    for command in ["plan", "deploy"] {
        let said = mesh.tries(&format!("bocage {command} web"));
        assert!(said.code == 0 && said.err.contains("warning: this deploy drops the domain"), "{}", said.err);
    }

    let hosts = ["pa", "pb"].map(|project| mesh.live(&format!("cd {project}; bocage deploy site")));
    assert_eq!(hosts.map(|host| mesh.get(0, &host, "/").unwrap()), ["a", "b"]);
    assert!(mesh.tries("bocage plan other/pa/site").err.contains("pa was last deployed from"));
}

#[test]
fn a_plan_has_the_warnings_of_a_deploy_and_an_image_keeps_the_service() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let web = "ports: [80], volumes: [/cache, data:/data], environment: {A: '${NOT_SET}b'}, stop_signal: SIGKILL";
    mesh.has(
        "compose.yaml",
        format!("name: shop\nvolumes: {{data: }}\nservices: {{web: {{image: '{busybox}', {web}}}}}"),
    );
    let (plan, deploy) = (mesh.ask("plan"), mesh.tries("bocage deploy").err);
    let warnings: Vec<_> = deploy.lines().filter_map(|line| line.strip_prefix("warning: ")).collect();
    assert!(warnings.len() >= 2 && plan["warnings"] == serde_json::json!(warnings), "{plan}\n{deploy}");
    let kept: Vec<_> =
        plan["paths"].as_array().unwrap().iter().filter(|it| it["kept"] == true).map(|it| &it["path"]).collect();
    assert!(kept == ["/data"] && plan["public_port"] == "web:80", "{plan}");
    assert_eq!(plan["price_ceiling"], mesh.json("status shop")["price_ceiling"]);
    mesh.sh(&format!("bocage deploy --image {busybox} --name shop"));
    assert_eq!(mesh.ask("plan")["changes"], serde_json::json!([]));
    mesh.tries("mkdir www; touch www/index.html; bocage deploy www --name shop").failed(2, &["replaces a container"]);
}

#[test]
fn a_failover_stays_below_the_ceiling_but_a_lost_copy_is_replaced() {
    let mesh = Demo::isolated(4);
    mesh.has("bocage.toml", "app = 'shop'\nsite.path = 'www'\n");
    let host = mesh.live("mkdir www; echo one >www/index.html; bocage deploy");
    let lost = mesh.host_of("shop");
    for node in mesh.indices() {
        mesh.sh(&format!("bocage offer set --cpu-price 5000000 --dir {}", mesh.field(node, "dir")));
    }
    mesh.burn(lost);
    within(PATIENCE, "three copies are left without an instance", || {
        let status = mesh.json("status shop");
        let voters = status["cells"][0]["replicas"].as_array().into_iter().flatten();
        voters.filter(|it| it["role"] == "voter" && it["reachable"] == true).count() == 3
            && status["instances"] == serde_json::json!([])
            && status["health"]["summary"].as_str().unwrap().contains("ceiling")
    });
    assert!(mesh.tries("bocage plan").err.contains("above the app's price ceiling"));
    mesh.sh("echo \"place.max_price = '9000000 EUR/month'\" >>bocage.toml; bocage deploy");
    mesh.await_page((lost + 1) % 4, &host, "/", "one");
    await_event(&mesh, "price_rose", "an hour");
}

#[test]
fn a_staging_copy_of_a_compose_file_leaves_the_domain_with_production() {
    let (busybox, mesh) = (image("busybox"), Demo::isolated(3));
    let web = format!("image: '{busybox}', ports: [80], stop_signal: SIGKILL");
    mesh.has(
        "compose.yaml",
        format!("name: shop\nservices: {{web: {{{web}}}}}\nx-bocage: {{domains: [shop.example]}}"),
    );
    mesh.sh("bocage deploy");
    let staging = mesh.tries("bocage deploy --name staging --strict");
    assert!(staging.code == 0 && staging.err.contains("stays with shop"), "{}", staging.err);
    assert!(!mesh.sh("bocage domains list staging").contains("shop.example"));
}
