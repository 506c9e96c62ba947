//! The HTTPS endpoints of a tenant-wide key's nodes.

use std::time::{Duration, Instant};

use bocage_api::addresses::S3Endpoint;
use bocage_client::{
    addresses::FIRST_CERTIFICATE_MAX,
    control::{self, Control, Repeat},
};
use bocage_protocol::id::NodeId;

use crate::say;

/// Warns of each node that has none. The key exists by now, so nothing here may keep its secret from being shown.
pub(super) async fn secure(control: &Control, nodes: &[NodeId]) -> Vec<String> {
    let mut urls = Vec::new();
    for node in nodes {
        let Some(S3Endpoint { hostname, port, ready, problem, .. }) = open(control, *node).await else {
            say::warning(format!(
                "node {} offers no HTTPS for this key: use a private network, or name another with --gateway",
                node.short()
            ));
            continue;
        };
        if !ready {
            let why = problem.map_or_else(|| format!("{hostname} has no certificate yet"), |it| say::printable(&it));
            say::warning(format!("{why}; its node keeps trying"));
        }
        urls.push(if port == 443 { format!("https://{hostname}") } else { format!("https://{hostname}:{port}") });
    }
    urls
}

async fn open(control: &Control, node: NodeId) -> Option<S3Endpoint> {
    let (began, path) = (Instant::now(), format!("/v1/s3-endpoints/{node}"));
    loop {
        let answer = control.post(&path, Vec::new().into(), Repeat::Safely).await.ok()?;
        // The hostname goes into a file that shells read.
        let is_plain =
            |it: &S3Endpoint| it.hostname.bytes().all(|it| it.is_ascii_alphanumeric() || b".-".contains(&it));
        let endpoint = control::read::<Option<S3Endpoint>>(&answer).ok()?.filter(is_plain)?;
        if endpoint.ready || endpoint.problem.is_some() || began.elapsed() > FIRST_CERTIFICATE_MAX {
            return Some(endpoint);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
