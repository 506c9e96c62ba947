//! Static sites: [`pack`] turns a directory into a blob tree, and [`Site`] serves such a tree over HTTP.
//!
//! `docs/design/blobs.md` describes the tree's layout and the HTTP behaviour.

#![forbid(unsafe_code)]

mod layout;
mod pack;
mod walk;
mod exposure;
mod site;
mod route;
mod rules;
mod resource;
mod request;
mod media;
mod fingerprint;
mod content;
mod cache;
mod error;

pub use cache::Cache;
pub use content::Body;
pub use error::{Error, Result};
pub use exposure::exposure;
pub use layout::{Encoding, SPA_MARKER};
pub use pack::{Options, Packed, pack};
pub use request::{AcceptEncoding, decode_path, lists_etag, parse_ranges};
pub use rules::fuzz_rules;
pub use site::Site;
