//! Three etcd members, which are asked over gRPC at their leader.
use anyhow::bail;

use super::{
    cases::VALUE_BYTES,
    load::Load,
    servers::{Servers, free_address, retry},
};
use crate::{h2load::H2load, process::metric_at};

/// Protobuf: field 1 of both requests, and the tag and length of a put's value.
const KEY_FIELD: &[u8] = b"\x0a\x03key";
const VALUE_HEAD: &[u8] = b"\x12\x80\x02";

pub(super) fn put(leader: &str, servers: &Servers) -> anyhow::Result<Load> {
    grpc(servers, leader, "Put", &[KEY_FIELD, VALUE_HEAD, &[b'x'; VALUE_BYTES]].concat())
}

pub(super) async fn get(leader: &str, servers: &Servers) -> anyhow::Result<Load> {
    put(leader, servers)?.ready().await?;
    grpc(servers, leader, "Range", KEY_FIELD)
}

/// The calls that a member has answered with `OK` so far.
pub(super) async fn successes(address: &str) -> anyhow::Result<f64> {
    metric_at(address, r#"grpc_server_handled_total{grpc_code="OK""#).await
}

/// Returns the leader's address.
pub(super) async fn etcd(servers: &mut Servers) -> anyhow::Result<String> {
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
            if metric_at(address, "etcd_server_is_leader").await? > 0.0 {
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
    let load = load.with(&["-Hcontent-type: application/grpc", "-Hte: trailers", "-d", &body.to_string_lossy()]);
    Ok(Load::Etcd(load, address.into()))
}
