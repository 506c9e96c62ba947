//! A node that does not host an app reads its data only on the tenant's behalf.
use std::{fs, path::Path};

use bocage_node::{
    control::auth,
    keyfile::{KeyFile, Kind},
    settings::wall,
};
use bocage_protocol::id::ContentHash;

use super::{Probe, curl, outsider};
use crate::common::{
    hedge::{Demo, control},
    nodes::eventually,
    root,
};

#[test]
fn an_outside_node_needs_the_tenants_signature() {
    let demo = Demo::bare(5);
    let probe = Probe::deploy(&demo, "probe", 1, "[env]\nPLAIN = 'text'\nTOKEN = 'default'");
    let node = outsider(&demo);
    let (client, dir) = (probe.client(node), node["dir"].as_str().unwrap());
    client.get("/add/0/private");
    client.get("/trap");

    for (index, through) in [dir, control(node)].into_iter().enumerate() {
        let tenant = |command: &str| {
            let said = demo.person.types(&command.split(' ').chain(["--node", through]).collect::<Vec<_>>());
            assert_eq!(said.code, 0, "{command}: {}", said.err);
            said.out
        };
        assert_eq!(tenant("kv get probe private").trim(), "1");
        assert!(tenant("kv list probe").contains("private") && tenant("logs probe").contains("/trap"));
        demo.person.has(".env", format!("TOKEN=secret{index}"));
        tenant("secrets import probe .env");
        assert!(tenant("secrets list probe").contains("TOKEN") && tenant("status probe -o json").contains("TOKEN"));
        eventually("the secret is in the environment", || client.get("/env/0/TOKEN").body == format!("secret{index}"));
        tenant(&format!("export probe export{index}"));
    }
    assert_eq!(client.get("/env/0/PLAIN").body, "text");

    let cell = format!("/v1/cells/{}", probe.status()["cells"][0]["cell"].as_str().unwrap());
    let socket = Path::new(dir).join("control.sock");
    let hoster = |method: &str, path: &str, signature: &str| {
        let header = format!("-H{}: {signature}", auth::AUTHORIZATION);
        curl(&["--unix-socket", socket.to_str().unwrap(), "-X", method, &header, &format!("http://node{path}")])
            .finish()
    };
    let sign = |key: &KeyFile, method: &str, path: &str| {
        auth::sign(key, method, path, b"", wall()).to_str().unwrap().to_owned()
    };
    let tenant = KeyFile::load(&demo.person.path("config/bocage/tenant.key"), Kind::Tenant).unwrap();
    let stranger = KeyFile::generate(Kind::Tenant, "stranger", wall());
    let component = format!(
        "components/{}",
        ContentHash::of(&fs::read(root().join("examples/fixtures/probe/probe.wasm")).unwrap())
    );
    for (method, path) in [
        ("GET", "stores/default/value?key=private"),
        ("GET", "stores/default/keys"),
        ("GET", "secrets"),
        ("GET", "logs"),
        ("GET", &component),
        ("POST", "capture"),
    ] {
        let path = format!("{cell}/{path}");
        let unsigned = hoster(method, &path, "");
        assert!(unsigned.status == 403 && unsigned.body.contains("upgrade"), "{path}: {unsigned:?}");
        assert_eq!(hoster(method, &path, &sign(&stranger, method, &path)).status, 403, "{path}");
        assert_eq!(hoster(method, &path, &sign(&tenant, "GET", &cell)).status, 403, "{path}");
        eventually(&path, || hoster(method, &path, &sign(&tenant, method, &path)).status == 200);
    }
    for path in ["events", "last-status", "evidence"].map(|name| format!("{cell}/{name}")) {
        for signature in [String::new(), sign(&stranger, "GET", &path), sign(&tenant, "GET", &cell)] {
            assert_eq!(hoster("GET", &path, &signature).status, 403, "{path}");
        }
        eventually(&path, || hoster("GET", &path, &sign(&tenant, "GET", &path)).status == 200);
    }
    let routing = hoster("GET", &cell, "");
    assert!(routing.status == 200 && !routing.body.contains("TOKEN"), "{routing:?}");
}
