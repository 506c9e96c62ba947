//! The S3 peers, with three copies and fsync like a bucket.
use serde_json::json;

use super::{
    s3::{BUCKET, Key, REGION, Transfers},
    servers::{Servers, free_address, retry},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Store {
    Garage,
    Seaweedfs,
}

impl Store {
    /// Returns writes to the first node.
    pub(super) async fn start(self, bytes: usize, servers: &mut Servers) -> anyhow::Result<Transfers> {
        match self {
            Self::Garage => {
                let (endpoint, key) = garage(3, servers).await?;
                Ok(Transfers::writes(&endpoint, key, bytes))
            }
            Self::Seaweedfs => seaweedfs(bytes, servers).await,
        }
    }
}

/// One node for each copy. Returns the address of the first, and the key of its bucket.
pub(crate) async fn garage(copies: usize, servers: &mut Servers) -> anyhow::Result<(String, Key)> {
    let secret = blake3::hash(&getrandom::u64()?.to_be_bytes()).to_string();
    let endpoints = (0..copies).map(|_| free_address()).collect::<anyhow::Result<Vec<_>>>()?;
    for (node, endpoint) in endpoints.iter().enumerate() {
        let rpc = free_address()?;
        let config = format!(
            "metadata_dir = 'meta-{node}'\ndata_dir = 'data-{node}'\nmetadata_fsync = true\ndata_fsync = true\n\
             replication_factor = {copies}\nrpc_bind_addr = '{rpc}'\nrpc_public_addr = '{rpc}'\nrpc_secret = '{secret}'\n\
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

/// A master, three volume servers, a filer and an S3 gateway. The filer keeps the only copy of the keys.
async fn seaweedfs(bytes: usize, servers: &mut Servers) -> anyhow::Result<Transfers> {
    let port = bocage_node::ports::claim;
    let secret = blake3::hash(&getrandom::u64()?.to_be_bytes()).to_string();
    let credentials = json!([{ "accessKey": BUCKET, "secretKey": secret }]);
    let identity = json!({ "name": BUCKET, "credentials": credentials, "actions": ["Admin"] });
    servers.write("s3.json", json!({ "identities": [identity] }).to_string())?;
    servers.run("mkdir 0 1 2")?;
    let mut start = async |command: &str| {
        let (http, grpc) = (port()?, port()?);
        let line = format!("weed {command} -ip=127.0.0.1 -ip.bind=127.0.0.1 -port={http} -port.grpc={grpc}");
        servers.start(&line, &format!("127.0.0.1:{grpc}")).await.map(|()| format!("127.0.0.1:{http}.{grpc}"))
    };
    let master = start("master -mdir=. -peers=none -telemetry=false -defaultReplication=002").await?;
    for node in 0..3 {
        start(&format!("volume -master={master} -dir={node} -max=100")).await?;
    }
    let filer = start(&format!("filer -master={master} -localSocket=filer.sock")).await?;
    let (s3, grpc) = (port()?, port()?);
    let flags = "-config=s3.json -localSocket=s3.sock -ip.bind=127.0.0.1 -port.iceberg=0";
    let endpoint = format!("127.0.0.1:{s3}");
    servers.start(&format!("weed s3 -filer={filer} {flags} -port={s3} -port.grpc={grpc}"), &endpoint).await?;
    let setup = format!("s3.bucket.create -name {BUCKET}\nfs.configure -locationPrefix=/buckets/ -fsync -apply\n");
    let said = servers.run_with(&format!("weed shell -master={master} -filer={filer}"), &setup)?;
    anyhow::ensure!(said.contains("fsync"), "cannot turn on fsync: {said}");
    let key = Key { access_key_id: BUCKET.into(), secret_access_key: secret };
    let writes = Transfers::writes(&endpoint, key, bytes);
    retry(async || writes.run(1, 1).await?.successes(0)).await?;
    Ok(writes)
}
