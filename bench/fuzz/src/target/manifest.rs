//! Manifests: text that a tenant writes.
use bocage_protocol::{
    manifest::Manifest,
    network::{NETWORK_VARIABLE, Network},
};

use super::Target;

pub(super) const TARGET: Target =
    Target { name: "manifest", about: "manifests of apps", run, seeds, bytes_max: 8 << 10, heap: None };

fn run(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let mut env = vec![(NETWORK_VARIABLE.to_owned(), text.to_owned())];
    if let Ok(mut network) = Network::read(&env) {
        // Its numbers may be floats.
        network.group = None;
        network.store(&mut env);
        assert_eq!(Network::read(&env), Ok(network));
    }
    if let Err(error) = Manifest::parse(text) {
        assert!(!error.to_string().is_empty(), "a manifest that is turned away is told why");
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let whole = r#"app = "guestbook"

[component]
path = "guestbook.wasm"

[env]
GREETING = "hello"

[place]
home = ["FR", "DE"]
away = ["CN"]
voters = 3
max_price = "12 EUR/month"

[scale]
min = 0
max = 20
target_concurrency = 50

[read]
max_staleness = "60s"

[cut]
away = "stale"
stale_for_max = "24h"
home_cut = "FR"
lost_after = "10m"
hold_for = "7d"

[domains]
names = ["guestbook.example.org"]
"#;
    let network = "app = 'a'\ncontainer.image = 'a'\nnear = 'db'\nallow_from = ['b', { app = 'c', to = 'app:1' }]
routes = [{ host = 'admin', path = '/api/*', to = 9, strip_prefix = true }]
tcp = [22, { to = 'app:5432', tls = true, allow = ['192.0.2.0/24', '::1'], proxy_protocol = 'v1' }]";
    let stored = Manifest::parse(network).expect("the seed is valid").env.remove(0).1;
    vec![
        ("network".into(), network.into()),
        ("network-stored".into(), stored.into()),
        ("whole".into(), whole.as_bytes().to_vec()),
        ("typo".into(), b"app = \"x\"\n[scael]\nmin = 1e9\n".to_vec()),
    ]
}
