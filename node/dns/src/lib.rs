//! Authoritative DNS and proofs of domain ownership.
//!
//! [`hostname`] normalises typed names, [`serve`] answers for a [`Zone`] from a [`Directory`], and a [`Prover`] checks
//! a tenant's domain. Names in this interface are lowercase ASCII without a trailing dot.
#![forbid(unsafe_code)]

mod name;
mod zone;
mod record;
mod responder;
mod server;
mod proof;

pub use futures::future::BoxFuture;
pub use name::{NameError, display, hostname};
pub use proof::{CHECK_TIME_MAX, Expected, PROOF_LABEL, Proof, Prover};
pub use record::RecordError;
pub use responder::{Directory, LOOKUP_TIME_MAX, LOOKUPS_MAX, Lookup, Responder, Transport};
pub use server::{CONNECTIONS_MAX, serve};
pub use zone::{Records, Zone, ZoneError};
