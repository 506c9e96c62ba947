//! A hostname that the daemon answers itself, instead of an app.

use bocage_tls::Identity;
use futures::future::BoxFuture;
use http::{Request, Response};

use crate::Body;

/// The hoster's own site on the edge's listeners.
pub trait Portal: Send + Sync {
    /// In lower case.
    fn hostname(&self) -> &str;

    fn identity(&self) -> Option<Identity>;

    /// A request that it does not take is routed as usual.
    fn takes(&self, _: &Request<Body>) -> bool {
        true
    }

    /// The URI has the client's scheme, and `X-Real-IP` its address, as for an app.
    fn answer(&self, request: Request<Body>) -> BoxFuture<'_, Response<Body>>;
}
