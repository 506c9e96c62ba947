//! A bucket beside Garage, each with three copies and fsync.
use anyhow::Context as _;
use http::Method;

use super::{
    Case, Load,
    s3::{BUCKET, Key, REGION, Transfers},
    servers::{Servers, free_address, retry},
};
use crate::demo::Demo;

const CLIENTS: usize = 8;

pub(super) async fn cases(demo: &Demo, servers: &mut Servers) -> anyhow::Result<Vec<Case>> {
    let key: Key = serde_json::from_value(demo.run(&["bucket", "create", BUCKET])?)?;
    let status = demo.run(&["status", BUCKET])?;
    let ours = (demo.node(status["instances"][0]["node_id"].as_str().context("no gateway runs")?)?.edge, key);
    let theirs = if servers.has("garage") { Some(garage(servers).await?) } else { None };
    let mut cases = Vec::new();
    for (size, bytes) in [("4 KiB", 4 << 10), ("1 MiB", 1 << 20)] {
        for (method, body_bytes) in [(Method::PUT, 0), (Method::GET, bytes)] {
            let load = |(address, key)| Load::S3(Transfers { address, key, method: method.clone(), bytes });
            let (ours, theirs) = (load(ours.clone()), theirs.clone().map(load));
            let name = format!("S3 {method} of {size}, {CLIENTS} clients");
            cases.push(Case { name, clients: CLIENTS, body_bytes, target: None, ours, peer: "Garage", theirs });
        }
    }
    Ok(cases)
}

/// Returns the first node's S3 address, and a key.
async fn garage(servers: &mut Servers) -> anyhow::Result<(String, Key)> {
    let secret = blake3::hash(&getrandom::u64()?.to_be_bytes()).to_string();
    let endpoints = [free_address()?, free_address()?, free_address()?];
    for (node, endpoint) in endpoints.iter().enumerate() {
        let rpc = free_address()?;
        let config = format!(
            "metadata_dir = 'meta-{node}'\ndata_dir = 'data-{node}'\nmetadata_fsync = true\ndata_fsync = true\n\
             replication_factor = 3\nrpc_bind_addr = '{rpc}'\nrpc_public_addr = '{rpc}'\nrpc_secret = '{secret}'\n\
             s3_api = {{ s3_region = '{REGION}', api_bind_addr = '{endpoint}' }}"
        );
        servers.write(&format!("{node}.toml"), config)?;
        servers.start(&format!("garage -c {node}.toml server"), &rpc).await?;
    }
    let admin = async |arguments: &str| retry(async || servers.run(&format!("garage -c 0.toml {arguments}"))).await;
    for node in 0..endpoints.len() {
        let id = servers.run(&format!("garage -c {node}.toml node id -q"))?;
        admin(&format!("node connect {id}")).await?;
        admin(&format!("layout assign -z {node} -c 10G {id:.16}")).await?;
    }
    let id = format!("GK{secret:.24}");
    admin("layout apply --version 1").await?;
    admin(&format!("bucket create {BUCKET}")).await?;
    admin(&format!("key import --yes {id} {secret}")).await?;
    admin(&format!("bucket allow --read --write {BUCKET} --key {id}")).await?;
    Ok((endpoints[0].clone(), Key { access_key_id: id, secret_access_key: secret }))
}
