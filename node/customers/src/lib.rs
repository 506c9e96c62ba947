//! A hoster's customers: their register, the sign-up page, the provisioning API and mail.
//!
//! The `register` has one file for each `customer`. `signup` and [`api`] change it through `lifecycle`. `watch` turns
//! changes in contracts and apps into notices, which `mail` delivers. The daemon is behind [`Provider`].
#![forbid(unsafe_code)]

pub mod settings;
pub mod provider;
mod details;
mod customer;
mod register;
mod lifecycle;
mod credential;
pub mod api;
mod signup;
mod watch;
mod mail;
mod wording;
#[cfg(test)]
mod tests;

use std::{path::Path, sync::Arc};

use axum::{Extension, Router, extract::DefaultBodyLimit, middleware};
use bocage_protocol::refusal::Refusal;

pub use customer::{CustomerView, State};
pub use details::Details;
pub use provider::Provider;

pub use bocage_api::access::INVITE_PREFIX;

/// A form or an API request.
const BODY_BYTES_MAX: usize = 16 << 10;

pub struct Customers {
    provider: Arc<dyn Provider>,
    register: register::Register,
    credential: credential::Credential,
    /// Held throughout a sign-up, so that a mailbox gets one record.
    signups: tokio::sync::Mutex<signup::Limiter>,
}

impl Customers {
    /// Creates the directory if it is missing.
    pub fn open(directory: &Path, provider: Arc<dyn Provider>) -> Result<Self, Refusal> {
        Ok(Self {
            provider,
            register: register::Register::open(directory)?,
            credential: credential::Credential(directory.join("api-token.hash")),
            signups: tokio::sync::Mutex::default(),
        })
    }

    /// The sign-up page and the provisioning API. The edge must have put the client's address in `X-Real-IP`.
    pub fn public_router(self: Arc<Self>) -> Router {
        signup::routes()
            .merge(api::provisioning().route_layer(middleware::from_fn(api::authenticate)))
            .layer(middleware::map_response(signup::protect))
            .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
            .layer(Extension(self))
    }

    /// The background work, which never ends.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(self.watch(), self.deliver());
    }
}

/// `N` random bytes, as lower-case letters and digits.
fn random<const N: usize>() -> String {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system gives randomness");
    data_encoding::BASE32_DNSSEC.encode(&bytes)
}
