//! What a tenant owes each operator. From rules 21 on. See `docs/design/billing.md`.
//!
//! A cell's [`Account`] has a [`Meter`] for each thing that a node holds, at its granted price. Voters time the meters
//! on their monotonic clocks, and the cell accrues the time that a quorum has reported. A quorum then signs a
//! [`Statement`]. The tenant's [`Terms`] name the budget and the billing hoster.

mod money;
mod month;
mod terms;
mod clauses;
mod statement;
mod succession;
mod account;

pub(super) use account::vouched;
pub use account::{Account, Action, Meter, Reading, Suspension, Vote};
pub use clauses::{Clauses, Trial};
pub use money::{Amount, charge};
pub use month::Month;
pub use statement::{Approval, Attestation, Attested, Item, Line, Series, Statement, StatementId, Tariff, Voter};
pub(super) use succession::Succession;
pub use terms::{Acceptance, BillingHoster, Invitation, Mandate, Sponsorship, Terms};
