//! Serves the connections that apps make to their attached buckets, through this node's edge.

use std::{convert::Infallible, net::Ipv4Addr, sync::Weak};

use bocage_container::{BUCKET_HOST, has_bucket};
use bocage_edge::PeerStream;
use bocage_protocol::id::TenantId;
use bocage_s3::{error, error_response};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::DuplexStream;

use super::{Buckets, routing};

pub(super) struct ForComponents(pub(super) Weak<Buckets>);

impl bocage_wasm::Internal for ForComponents {
    fn serves(&self, env: &[(String, String)], host: &str) -> bool {
        is_bucket_host(host) && has_bucket(env)
    }

    fn connect(&self, tenant: TenantId) -> DuplexStream {
        let (guest, stream) = tokio::io::duplex(64 << 10);
        if let Some(buckets) = self.0.upgrade() {
            buckets.serve_attached(tenant, stream);
        }
        guest
    }
}

fn is_bucket_host(name: &str) -> bool {
    name == BUCKET_HOST || routing::below(name, BUCKET_HOST).is_some()
}

/// Anything but the tenant's own buckets would be a way around the app's outbound policy.
fn is_own(request: &http::Request<Incoming>, tenant: TenantId) -> bool {
    let name = request.headers().get(http::header::HOST).and_then(|host| host.to_str().ok()?.split(':').next());
    // The edge removes the headers that `Connection` lists, and could then find another key.
    let mut options = request.headers().get_all(http::header::CONNECTION).iter();
    name.is_some_and(is_bucket_host)
        && request.uri().host().is_none_or(is_bucket_host)
        && options.all(|it| it.to_str().is_ok_and(|it| !it.to_ascii_lowercase().contains("authorization")))
        && routing::key_of(request).is_some_and(|(_, key)| key.tenant == tenant)
}

impl Buckets {
    pub(crate) fn serve_attached(&self, tenant: TenantId, stream: impl PeerStream + 'static) {
        let Some(entry) = self.edge.get().and_then(|(entry, _)| entry.upgrade()) else { return };
        let service = hyper::service::service_fn(move |request: http::Request<Incoming>| {
            let entry = entry.clone();
            async move {
                Ok::<_, Infallible>(if is_own(&request, tenant) {
                    entry.answer(request, Ipv4Addr::UNSPECIFIED.into()).await
                } else {
                    error_response(error::denied("This endpoint needs a request signed with one of your own keys."))
                })
            }
        });
        let mut server = hyper::server::conn::http1::Builder::new();
        tokio::spawn(server.timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), service));
    }
}
