//! This node's own hostname for tenant-wide S3 keys. Its TLS key never leaves the node.
//!
//! The certificate counts against the zone's limit at the CA, so it is ordered only once a tenant names this node.

use std::sync::Arc;

use bocage_edge::{Body, Portal, full};
use bocage_formats::fill;
use bocage_protocol::id::NodeId;
use bocage_s3::{error, error_response};
use bocage_task::blocking;
use bocage_tls::Identity;
use futures::future::BoxFuture;
use http::{Request, Response, uri::Scheme};
use tokio::sync::Notify;

use super::{Public, accounts::persist, own_certificate::Certificate, survey::Call};
use crate::workloads::bucket::endpoint_of;

pub use bocage_api::addresses::S3Endpoint;

const DIRECTORY: &str = "acme/s3";

pub(crate) struct Endpoint {
    public: Arc<Public>,
    hostname: String,
    certificate: Certificate,
    wanted: Notify,
}

impl Endpoint {
    pub(crate) fn new(public: &Arc<Public>) -> Arc<Self> {
        let hostname = endpoint_of(public.host.apps.me, &public.setup.zone.name);
        let certificate = Certificate::new(public.clone(), hostname.clone(), None, DIRECTORY);
        let this = Arc::new(Self { public: public.clone(), hostname, certificate, wanted: Notify::new() });
        public.s3.get_or_init(|| Arc::downgrade(&this));
        this
    }

    /// The background work, which never ends.
    pub(crate) async fn run(self: Arc<Self>) {
        let marker = self.public.host.folder.join(DIRECTORY).join("wanted");
        if !marker.exists() || self.port().is_none() {
            self.wanted.notified().await;
            if let Err(error) = blocking(move || persist(&marker, b"")).await {
                tracing::warn!(%error, "cannot write to {DIRECTORY}, so a restart ends HTTPS for tenant-wide S3 keys");
            }
        }
        self.certificate.maintain().await;
    }

    fn port(&self) -> Option<u16> {
        self.public.setup.https_port().filter(|_| self.public.can_certify(&self.hostname))
    }
}

impl Portal for Endpoint {
    fn hostname(&self) -> &str {
        &self.hostname
    }

    fn identity(&self) -> Option<Identity> {
        self.certificate.identity()
    }

    fn takes(&self, request: &Request<Body>) -> bool {
        request.uri().scheme() != Some(&Scheme::HTTPS)
    }

    fn answer(&self, request: Request<Body>) -> BoxFuture<'_, Response<Body>> {
        let token = request.uri().path().strip_prefix("/.well-known/acme-challenge/");
        Box::pin(std::future::ready(match token.and_then(|token| self.certificate.challenge(token)) {
            Some(response) => Response::new(full(response)),
            None => error_response(error::denied("This endpoint needs HTTPS.")),
        }))
    }
}

impl Public {
    /// Has the node obtain its certificate. `None` if it has no HTTPS, is too old or does not answer.
    pub(crate) async fn open_s3_endpoint(&self, node: NodeId) -> Option<S3Endpoint> {
        if node != self.host.apps.me {
            self.host.link_to(node).await;
            return self.call(node, &Call::OpenS3).await;
        }
        let own = self.s3.get()?.upgrade()?;
        let (port, ready) = (own.port()?, own.certificate.identity().is_some());
        own.wanted.notify_one();
        let problem = own.certificate.problem().map(|(what, _)| what);
        Some(fill!(S3Endpoint { hostname: own.hostname.clone(), port, ready, problem }))
    }
}
