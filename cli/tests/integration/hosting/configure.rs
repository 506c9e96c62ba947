//! Settings change without the app's source.

use serde_json::json;

use super::image;
use crate::common::hedge::Demo;

#[test]
fn a_running_container_gets_new_settings_and_keeps_its_data() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let web = "ports: [80], volumes: [data:/www], environment: {A: file}, stop_signal: SIGKILL";
    mesh.has(
        "compose.yaml",
        format!("name: shop\nvolumes: {{data: }}\nservices: {{web: {{image: '{busybox}', {web}}}}}"),
    );
    let host = mesh.live("bocage deploy");
    mesh.sh("rm compose.yaml; bocage exec shop -- sh -c 'seq 50000 >/www/long.html'");
    for (flags, code, cause) in [
        ("--home FR,DE", 4, "--move"),
        ("--home '' --move", 2, "empty"),
        ("--home France --move", 2, "France"),
        ("--away CN --move", 2, "read replicas"),
        ("--home JP --move", 1, "--force"),
        ("--max-price '0.01 EUR'", 1, "--force"),
        ("--env A", 2, "NAME=VALUE"),
        ("--unset A", 3, "override"),
    ] {
        mesh.tries(&format!("bocage configure shop {flags}")).failed(code, &[cause]);
    }
    assert_eq!(
        mesh.ask("configure shop"),
        json!({ "home": [], "away": [], "max_price": null, "allow_from": [], "env": {} })
    );

    let variable = "bocage exec shop -- sh -c 'printf %s \"$A\"'";
    mesh.sh("bocage configure shop --home 'fr, de' --move --max-price '90000 EUR' --env $'A=b=\"c\\n'");
    assert_eq!(
        mesh.ask("configure shop"),
        json!({ "home": ["FR", "DE"], "away": [], "max_price": "90000.00 EUR", "allow_from": [], "env": { "A": "b=\"c\n" } })
    );
    assert_eq!(mesh.sh(&format!("{variable}; printf .")), "b=\"c\n.");
    mesh.tries("bocage configure shop --home any").failed(4, &["any country"]);
    mesh.sh("bocage configure shop --unset A --max-price none");
    assert_eq!(mesh.sh(variable), "file");
    assert!(mesh.json("status shop")["price_ceiling"].is_string());

    // The page is also compressed, through every edge.
    for node in mesh.indices() {
        let curl = format!("curl -sf -H 'Host: {host}' http://{}/long.html", mesh.field(node, "edge"));
        mesh.sh(&format!(
            "{curl} | cmp - <(seq 50000); {curl} -H 'Accept-Encoding: gzip' | gunzip | cmp - <(seq 50000)"
        ));
    }
}
