//! The demo's own CA, and its nodes' HTTPS, DNS and TCP listeners.

use std::{
    fs,
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use bocage_api::domains::Domains;
use bocage_client::{addresses, control::Control, demos::NodeRecord, failure::Failure};
use bocage_node::ports;
use bocage_protocol::id::CellId;
use bocage_tls::LocalCa;
use toml_edit::{Array, table, value};

use crate::{say, verb::node::edit};

/// Apps' own TCP ports, above those that [`ports::claim`] gives to nodes.
const ALLOTTED: std::ops::Range<usize> = 30_000..32_760;
const PORTS_PER_NODE: usize = 40;

/// Returns the path of the CA's certificate.
pub(super) fn enable(dir: &Path, nodes: &mut [NodeRecord]) -> Result<PathBuf, Failure> {
    let port = || ports::claim().map_err(|it| Failure::io("no free port", &it));
    let address = || port().map(|port| format!("127.0.0.1:{port}"));
    // All nodes try to listen on these, and whichever has one serves every app.
    let (tls, postgres) = (port()?, port()?);
    // The random start keeps two demos on one machine apart.
    let blocks = ALLOTTED.step_by(PORTS_PER_NODE).cycle().skip(usize::from(tls));
    for (node, first) in nodes.iter_mut().zip(blocks) {
        let (https, dns) = (address()?, address()?);
        edit::change(&node.dir, |settings| {
            let public = settings["public"].or_insert(table());
            public["addresses"] = value(Array::from_iter(["127.0.0.1"]));
            public["https"] = value(&https);
            // Browsers do not trust the demo's CA.
            public["redirect"] = value(false);
            public["local_ca"] = value(dir.to_string_lossy().as_ref());
            settings["dns"].or_insert(table())["listen"] = value(&dns);
            let tcp = settings["tcp"].or_insert(table());
            tcp["allot"] = value(format!("{first}-{}", first + PORTS_PER_NODE - 1));
            tcp["tls_port"] = value(i64::from(tls));
            tcp["postgres_port"] = value(i64::from(postgres));
        })?;
        (node.edge_tls, node.dns) = (Some(https), Some(dns));
    }
    create_ca(dir).map_err(|error| Failure::io("cannot create the demo's CA", &error))
}

fn create_ca(dir: &Path) -> io::Result<PathBuf> {
    let (ca, path) = (LocalCa::generate().map_err(io::Error::other)?, dir.join("ca.pem"));
    let mut key =
        fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(dir.join("ca.key"))?;
    key.write_all(ca.key_pem().as_bytes())?;
    fs::write(&path, ca.certificate_pem()).map(|()| path)
}

pub(super) async fn until_certified(control: &Control, cell: CellId) {
    let began = Instant::now();
    let is_certified = |all: Domains| all.domains.iter().any(|domain| domain.certificate.is_some());
    while !control.probe(&addresses::domains_path(cell)).await.is_some_and(is_certified) {
        if began.elapsed() > addresses::FIRST_CERTIFICATE_MAX {
            return say::warning("the demo's app has no certificate yet");
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
