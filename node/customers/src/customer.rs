//! A customer's record, and what the API shows of it.

use bocage_protocol::{
    id::{ContentHash, TenantId},
    time::Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::{Details, mail::Outbox, provider::Contract, signup::Confirmation, watch::Watched};

pub(crate) const VERSION: u32 = 1;

/// It contains its own unsent mail, so that a change and the notice of it are persisted together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Customer {
    pub(crate) version: u32,
    pub(crate) id: String,
    pub(crate) created: Timestamp,
    pub(crate) details: Details,
    /// Once there is a tenant, this stays `Active` and the tenant's contract decides.
    pub(crate) state: State,
    pub(crate) is_trial: bool,
    pub(crate) reason: Option<String>,
    /// Their address, and when they were accepted.
    pub(crate) terms: Option<(String, Timestamp)>,
    pub(crate) confirmation: Option<Confirmation>,
    /// Until it is used, withdrawn or replaced.
    pub(crate) invite: Option<Invite>,
    pub(crate) tenant: Option<TenantId>,
    pub(crate) watched: Watched,
    pub(crate) outbox: Outbox,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Invite {
    pub(crate) id: ContentHash,
    pub(crate) text: String,
    pub(crate) expires: Timestamp,
    pub(crate) is_trial: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum State {
    /// The link in the first mail has not been used.
    #[default]
    Unconfirmed,
    /// Waiting for the hoster's approval.
    Pending,
    Rejected,
    Invited,
    /// The invite was not used in time.
    Expired,
    Active,
    /// From the notice on.
    Suspended,
    Terminated,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CustomerView {
    pub id: String,
    pub state: State,
    pub created_ms: u64,
    #[serde(flatten)]
    pub details: Details,
    #[serde(flatten)]
    pub contract: Contract,
    pub tenant: Option<TenantId>,
    pub invite: Option<String>,
    pub invite_expires_ms: Option<u64>,
    pub terms: Option<String>,
    pub terms_accepted_ms: Option<u64>,
    pub mail_waiting: usize,
    /// Why the last attempt to send mail failed, if it did.
    pub mail_error: Option<String>,
}

impl Customer {
    pub(crate) fn new(id: &str, created: Timestamp) -> Self {
        Self { version: VERSION, id: id.into(), created, ..Self::default() }
    }

    /// `contract` is the tenant's, if there is one.
    pub(crate) fn view(self, contract: Option<Contract>) -> CustomerView {
        let contract =
            contract.unwrap_or(Contract { is_trial: self.is_trial, reason: self.reason, ..Contract::default() });
        let state = match contract {
            Contract { deletion_ms: Some(_), .. } => State::Terminated,
            Contract { suspension_ms: Some(_), .. } => State::Suspended,
            _ => self.state,
        };
        let invite = self.invite.filter(|_| state == State::Invited);
        let (invite, invite_expires_ms) = invite.map(|it| (it.text, it.expires.0)).unzip();
        let (terms, terms_accepted_ms) = self.terms.map(|(url, at)| (url, at.0)).unzip();
        CustomerView {
            id: self.id,
            created_ms: self.created.0,
            details: self.details,
            tenant: self.tenant,
            mail_waiting: self.outbox.waiting(),
            mail_error: self.outbox.error,
            state,
            contract,
            invite,
            invite_expires_ms,
            terms,
            terms_accepted_ms,
        }
    }
}

impl std::fmt::Display for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}
