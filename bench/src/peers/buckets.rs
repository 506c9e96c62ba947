//! Three Garage nodes, with three copies and fsync like a bucket.
use super::{
    s3::{BUCKET, Key, REGION, Transfers},
    servers::{Servers, free_address, retry},
};

/// Returns writes to the first node.
pub(super) async fn garage(bytes: usize, servers: &mut Servers) -> anyhow::Result<Transfers> {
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
    Ok(Transfers::writes(&endpoints[0], Key { access_key_id: id, secret_access_key: secret }, bytes))
}
