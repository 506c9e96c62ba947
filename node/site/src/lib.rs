//! Static sites: [`pack`] turns a directory into a blob tree, and [`Site`] serves such a tree over HTTP.
//!
//! `docs/design/blobs.md` describes the tree's layout and the HTTP behaviour.

#![forbid(unsafe_code)]

mod layout;
mod pack;
mod walk;
mod site;
mod route;
mod resource;
mod request;
mod media;
mod content;
mod cache;
mod error;

pub use cache::Cache;
pub use content::Body;
pub use error::{Error, Result};
pub use layout::{Encoding, SPA_MARKER};
pub use pack::{Options, Packed, exposure, pack};
pub use request::{AcceptEncoding, decode_path, lists_etag, parse_ranges};
pub use site::Site;
