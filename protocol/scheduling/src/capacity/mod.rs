//! Signed offers, and the inventory that is made of them. *Capacity is not health.*
//!
//! Read in this order: what a node offers (`offer`), what a jurisdiction offers in sum (`summary`), who sums up
//! (`rendezvous`), what is known of all that here (`inventory`), the machine that
//! keeps it and publishes its own share (`market`), what a sponsor asks and is told (`ask`), what it keeps of that (`shortlist`),
//! and what a host says when it is asked itself (`accept`).
mod offer;
mod candidate;
mod summary;
mod rendezvous;
mod inventory;
mod market;
mod ask;
mod shortlist;
mod accept;
mod admission;
mod capabilities;
pub(crate) mod reserve;
pub(crate) mod obstacle;
#[doc(hidden)]
pub mod fixture;

pub use crate::shares::OPERATORS_MIN as DOMINANCE_OPERATORS_MIN;
pub use accept::{ROLES_MAX, accept};
pub use admission::{Admission, Usage};
pub use ask::{Ask, Named, WITHHELD_MAX};
pub use candidate::{Candidate, Role};
pub use capabilities::{Capabilities, bandwidth_text};
pub use inventory::{ANSWER_MAX, Capacity, Health, Inventory, NODES_MAX, Unusable};
pub use market::{Gates, Input, Market, Output};
pub use offer::{Offer, Terms};
pub use shortlist::{SHORTLIST_MAX, Shortlist};
pub use summary::{ADDRESS_BYTES_MAX, GATE_ADDRESSES_MAX, GATES_MAX, REFERENCE, Summary};
