//! A pod's traffic. Its network has no route out, so everything passes through sockets that the runner opens.

pub(crate) mod topology;
pub(crate) mod filter;
pub(crate) mod ingress;
pub(crate) mod outbound;
mod policy;
mod routes;
pub(crate) mod buckets;
pub(crate) mod hairpin;
pub(crate) mod private;
mod dns;
pub(crate) mod lease;
pub(crate) mod meter;
