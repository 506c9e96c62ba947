//! The container runner and its client. `docs/design/containers.md` explains the design.
//!
//! The runner holds the privileges. Its `main` calls [`dispatch`], then [`enter`] before it starts any thread, then
//! [`serve`]. The unprivileged daemon drives it through a [`Client`]. A *pod* is one instance of an app at one release.

mod api;
mod client;
mod direct;
mod config;
mod redact;
mod volumes;
mod wire;

mod server;
mod pod;
mod net;
mod layers;
mod holder;
mod host;

#[doc(hidden)]
pub use api::Update;
pub use api::{
    Error, ErrorKind, Exec, Features, Info, Launch, Line, OutOfMemory, OutboundBytes, PodReport, PodSpec, PodStatus,
    Result, ScratchUse, ServiceReport, ServiceState, ServiceStatus,
};
pub use client::Client;
pub use config::{Config, Outbound};
pub use direct::{Direct, DirectStream};
pub use holder::user::{User, resolve_user};
pub use host::child::dispatch;
pub use host::directory::clean;
pub use host::privilege::enter;
pub use host::probe::{Report, probe};
pub use net::buckets::{BUCKET_HOST, has_bucket};
pub use net::private::PrivateName;
pub use server::serve;
pub use volumes::{Attached, Volumes};

/// The stream of an `exec` session.
pub mod exec {
    pub use bocage_formats::exec::{Frame, PAYLOAD_BYTES_MAX};
}
