//! A guest's `set` and `get` beside three etcd members, which are asked over gRPC at their leader.
use anyhow::bail;

use super::{
    Case, Load, PROBE, http1,
    servers::{Servers, free_address, retry},
};
use crate::{client::Client, demo::Demo, h2load::H2load};

const VALUE_BYTES: usize = 256;
/// Protobuf: field 1 of both requests, and the tag and length of a put's value.
const KEY_FIELD: &[u8] = b"\x0a\x03key";
const VALUE_HEAD: &[u8] = b"\x12\x80\x02";

pub(super) async fn cases(demo: &Demo, servers: &mut Servers) -> anyhow::Result<Vec<Case>> {
    let app = demo.deploy_component("probe", PROBE, "")?;
    eprintln!("The instance {} on its cell's leader.", if app.is_at_leader { "runs" } else { "does not run" });
    let (mut put, mut get) = (None, None);
    if servers.has("etcd") {
        let leader = etcd(servers).await?;
        put = Some(grpc(servers, &leader, "Put", &[KEY_FIELD, VALUE_HEAD, &[b'x'; VALUE_BYTES]].concat())?);
        get = Some(grpc(servers, &leader, "Range", KEY_FIELD)?);
    }
    let loads = [
        ("put, 1 client", 1, 1.0, "store", 2, &put),
        ("put, 48 clients", 48, 0.9, "store", 2, &put),
        ("put, 500 clients", 500, 0.9, "store", 2, &put),
        ("linearizable get, 48 clients", 48, 0.8, "load", VALUE_BYTES, &get),
    ];
    let cases = loads.map(|(name, clients, target, verb, body_bytes, theirs)| {
        let ours = http1(&app.node.edge, &app.host, &format!("/{verb}/{VALUE_BYTES}/key"));
        Case {
            name: name.into(),
            clients,
            body_bytes,
            target: Some(target),
            ours,
            peer: "etcd",
            theirs: theirs.clone(),
        }
    });
    Ok(cases.into())
}

/// Returns the leader's address.
async fn etcd(servers: &mut Servers) -> anyhow::Result<String> {
    let members =
        (0..3).map(|name| Ok((name, free_address()?, free_address()?))).collect::<anyhow::Result<Vec<_>>>()?;
    let cluster = members.iter().map(|(name, peer, _)| format!("{name}=http://{peer}")).collect::<Vec<_>>().join(",");
    for (name, peer, client) in &members {
        let line = format!(
            "etcd --name {name} --initial-cluster {cluster} \
             --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer} \
             --listen-client-urls http://{client} --advertise-client-urls http://{client}"
        );
        servers.start(&line, peer).await?;
    }
    retry(async || {
        for (_, _, address) in &members {
            let metrics = Client::new(address, address).get("/metrics").await?;
            if str::from_utf8(metrics.body())?.contains("\netcd_server_is_leader 1") {
                return Ok(address.clone());
            }
        }
        bail!("etcd has no leader")
    })
    .await
}

fn grpc(servers: &Servers, address: &str, method: &str, message: &[u8]) -> anyhow::Result<Load> {
    let body = servers.write(method, [&[0][..], &u32::try_from(message.len())?.to_be_bytes(), message].concat())?;
    let load = H2load::new(address, &format!("http://{address}/etcdserverpb.KV/{method}"));
    Ok(Load::Http(load.with(&["-Hcontent-type: application/grpc", "-Hte: trailers", "-d", &body.to_string_lossy()])))
}
