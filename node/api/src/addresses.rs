//! Where apps and buckets are reached.

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A route or a public TCP port.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Address {
    /// `http` or `https` for a route, and otherwise `tcp`, `tls` or `postgres`.
    pub scheme: String,
    pub host: String,
    /// Null for a route, which is on each edge's HTTP or HTTPS port, and for a port that does not exist yet.
    pub port: Option<u16>,
    /// A route's prefix, which may be empty. Null for a TCP port.
    pub path: Option<String>,
    /// The service and its port.
    pub to: String,
    /// The networks that may connect. Empty for any.
    pub allow: Vec<String>,
    /// Why clients cannot use it.
    pub problem: Option<String>,
}

/// Where a node serves tenant-wide keys over HTTPS.
#[derive(Clone, Debug, Default, Encode, Decode, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct S3Endpoint {
    #[n(0)]
    pub hostname: String,
    #[n(1)]
    pub port: u16,
    /// It has its certificate.
    #[n(2)]
    pub ready: bool,
    /// Why the last order failed.
    #[n(3)]
    pub problem: Option<String>,
}
