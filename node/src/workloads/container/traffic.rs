//! Gives the runner the offer's bandwidth, and adds a pod's outbound bytes to its app's.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bocage_container::{Client, OutboundBytes};
use bocage_formats::fill;
use bocage_protocol::id::CellId;

use super::pod::Pod;
use crate::{
    settings::wall,
    traffic::{Meters, Transfer},
};

const READ_EVERY: Duration = Duration::from_secs(2);

/// Runs for as long as anything else holds the pod.
pub(super) async fn follow(meters: Arc<Meters>, client: Client, cell: CellId, pod: Weak<Pod>) {
    let meter = meters.of(cell);
    while let Some(name) = pod.upgrade().map(|it| it.name.clone()) {
        // It fails before the pod exists, and with an older runner.
        let bytes = client.meter(&name, meters.bandwidth()).await.unwrap_or_default();
        if bytes != OutboundBytes::default() {
            let OutboundBytes { sent, received, throttled, .. } = bytes;
            meter.add(
                fill!(Transfer { received_bytes: received, sent_bytes: sent, throttled_bytes: throttled }),
                wall().0,
            );
        }
        tokio::time::sleep(READ_EVERY).await;
    }
}
