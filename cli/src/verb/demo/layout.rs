//! The folders of a demo: one a node, made as `node init` makes them, by operators who found the mesh together.
use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use bocage_api::time::wall;
use bocage_client::{
    demos::NodeRecord,
    failure::{Exit, Failure},
    tenant::first_key,
};
use bocage_node::{
    ports,
    settings::{Folder, ListenSettings, MeshSettings, NodeSettings, OfferSettings, Settings, SettingsError},
};
use bocage_protocol::{id::NodeId, identity::Founding, resources::Site, wire::WIRE_NEWEST};

use super::{
    hedge::{PLANTS, Plant},
    shown,
};
use crate::verb::node::{edit, init, make::modest};

/// Each node dials so many others first.
const BOOTSTRAP: usize = 2;

/// Makes the folders of `count` operators' nodes; nothing runs yet. `mixed_wire`: every second one speaks the previous wire
/// version.
pub(super) fn lay_out(dir: &Path, count: usize, mixed_wire: bool) -> Result<Vec<NodeRecord>, Failure> {
    let plants = &PLANTS[..count];
    let folder = |plant: &Plant| dir.join(plant.operator);
    let keys: Vec<_> = plants
        .iter()
        .map(|plant| {
            init::operator(
                &folder(plant).join("keys/operator.key"),
                Some(plant.operator),
                first_key::Recovery::default(),
            )
            .map(|(key, _)| key)
        })
        .collect::<Result<_, _>>()?;
    let geneses = keys.iter().map(|key| key.genesis().expect("an operator's key file has a genesis"));
    let founding = Founding { name: "demo".to_owned(), operators: geneses.collect(), founded: wall() };
    let mut nodes = Vec::new();
    for (plant, key) in plants.iter().zip(&keys) {
        let folder = folder(plant);
        let mut settings =
            settings(plant, &founding).map_err(|error| Failure::io("no free ports on 127.0.0.1", &error))?;
        settings.mesh.wire_newest = (mixed_wire && nodes.len() % 2 == 1).then_some(WIRE_NEWEST - 1);
        let node = Folder::create(&folder, &settings, key, wall()).map_err(|error| no_folder(&error))?;
        init::keep(&folder.join("keys/founding"), &founding)?;
        let listens = settings.listen.mesh.first().expect("a node of the demo listens on QUIC");
        nodes.push((folder, settings.listen.clone(), node, format!("{listens}{}", init::peer_suffix(node))));
    }
    for (number, (folder, ..)) in nodes.iter().enumerate() {
        let others = (1..=BOOTSTRAP).map(|step| nodes[(number + step) % count].3.clone());
        edit::enable_wasi_0_3(folder)?;
        let loopback = [("private_targets", toml_edit::Array::from_iter(["127.0.0.0/8", "::1"]))];
        edit::change(folder, |settings| settings["accept"] = toml_edit::Item::Table(loopback.into_iter().collect()))?;
        add_billing_details(folder, &plants[number])?;
        edit::enable_runner(folder, super::runners::SOCKET)?;
        edit::bootstrap(folder, &others.collect::<Vec<_>>())?;
    }
    let record = |((folder, listen, node, _), plant): ((PathBuf, ListenSettings, NodeId, String), &Plant)| NodeRecord {
        operator: plant.operator.to_owned(),
        jurisdiction: plant.jurisdiction.to_owned(),
        site: plant.site.to_owned(),
        pid: 0,
        runner_pid: None,
        volumes_pid: None,
        node_id: node.to_string(),
        control: listen.control.to_string(),
        edge: listen.edge.to_string(),
        edge_tls: None,
        dns: None,
        dir: folder,
    };
    Ok(nodes.into_iter().zip(plants).map(record).collect())
}

/// Takes the folders away again: their ports were taken by somebody else.
pub(super) fn clear(nodes: &[NodeRecord]) -> Result<(), Failure> {
    for node in nodes {
        fs::remove_dir_all(&node.dir).map_err(|error| Failure::io(shown(&node.dir), &error))?;
    }
    Ok(())
}

fn settings(plant: &Plant, founding: &Founding) -> std::io::Result<Settings> {
    let port = ports::claim()?;
    Ok(Settings {
        mesh: MeshSettings {
            id: Some(founding.mesh()),
            zone: "localhost".to_owned(),
            bootstrap: Vec::new(),
            wire_newest: None,
        },
        node: NodeSettings {
            jurisdiction: plant.jurisdiction.parse().expect("the hedge grows under real law"),
            site: Site(plant.site.to_owned()),
            domains: Vec::new(),
        },
        listen: ListenSettings {
            mesh: vec![format!("/ip4/127.0.0.1/udp/{port}/quic-v1"), format!("/ip4/127.0.0.1/tcp/{port}")],
            announce: Vec::new(),
            edge: (Ipv4Addr::LOCALHOST, ports::claim()?).into(),
            control: (Ipv4Addr::LOCALHOST, ports::claim()?).into(),
            mdns: false,
        },
        offer: Some(OfferSettings { cpu_millis: 4_000, memory_mib: 16 << 10, disk_gib: 100, ..modest() }),
        relay: None,
    })
}

/// Placeholders, so that invoices and suspensions can be tried at once.
fn add_billing_details(folder: &Path, plant: &Plant) -> Result<(), Failure> {
    let details = [
        ("name", format!("{} (demo)", plant.operator)),
        ("street", "1 Example Street".into()),
        ("city", plant.site.into()),
        ("country", plant.jurisdiction.into()),
        ("vat_id", format!("{}000000000", plant.jurisdiction)),
        ("vat_rate", "20%".into()),
        ("invoice_prefix", format!("{}-", plant.operator.to_uppercase())),
        ("payment_note", "This is a demo. Do not pay.".into()),
        ("notice", "1m".into()),
    ];
    edit::change(folder, |settings| settings["billing"] = toml_edit::Item::Table(details.into_iter().collect()))
}

fn no_folder(error: &SettingsError) -> Failure {
    Failure::new(Exit::Failed, "node-folder", error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_has_a_folder_ports_of_its_own_and_two_others_to_dial() {
        let dir = tempfile::tempdir().unwrap();
        let nodes = lay_out(dir.path(), 5, false).unwrap();
        let mut ports: Vec<_> = nodes.iter().flat_map(|node| [node.control.clone(), node.edge.clone()]).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 10);
        let mut meshes = Vec::new();
        for node in &nodes {
            let folder = Folder::open(&node.dir, wall()).unwrap();
            let bootstrap = &folder.settings.mesh.bootstrap;
            assert_eq!(bootstrap.len(), 2);
            assert!(bootstrap.iter().all(|address| bocage_node::transport::node_of_address(address).is_some()));
            assert!(!bootstrap.iter().any(|address| address.contains(&init::peer_suffix(folder.identity.node()))));
            assert_eq!(folder.founding.unwrap().operators.len(), 5);
            meshes.push(folder.mesh);
        }
        meshes.dedup();
        assert_eq!(meshes.len(), 1, "they found one mesh");
        clear(&nodes).unwrap();
        assert!(!nodes[0].dir.exists());
    }
}
