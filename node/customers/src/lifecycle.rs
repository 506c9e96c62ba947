//! From creation to termination. Every operation can be repeated.
//!
//! Before a customer logs in there is only an invite, which suspension withdraws and resumption replaces. Afterwards
//! the tenant's contract holds the state, so that `bocage tenant` and the API always agree.

use std::collections::BTreeMap;

use bocage_billing::Buyer;
use bocage_protocol::{
    id::TenantId,
    refusal::{Code, Refusal},
};
use serde::Deserialize;
use serde_json::Value;

use crate::{
    CustomerView, Customers, Details, State,
    customer::{Customer, Invite},
    provider::Config,
    register::Slot,
    wording,
};

/// Fields that are left out keep their values.
#[derive(Deserialize)]
pub(crate) struct Change {
    /// For a tenant that was invited by hand.
    tenant: Option<TenantId>,
    /// Only for a new customer.
    is_trial: Option<bool>,
    #[serde(flatten)]
    details: BTreeMap<String, Value>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Action {
    Approve,
    Reject,
    EndTrial,
    Suspend,
    Resume,
    Terminate,
}

impl Customers {
    /// The details to put on a tenant's invoices.
    pub async fn buyer(&self, tenant: TenantId) -> Result<Option<Buyer>, Refusal> {
        let find = || self.register.select(|it| it.tenant == Some(tenant));
        if find().is_empty() {
            // The tenant may have logged in since the last round of `watch`.
            for id in self.register.select(|it| it.state == State::Invited) {
                let _ = self.load(&id).await;
            }
        }
        let mut found = Vec::new();
        for id in find() {
            found.extend(self.register.read(&id).await?);
        }
        Ok(found.into_iter().max_by_key(|it| it.created).map(|it| it.details.buyer()))
    }

    /// Creates or updates a customer. Also returns whether it is new.
    pub(crate) async fn put(&self, id: &str, change: Change) -> Result<(bool, CustomerView), Refusal> {
        let mut slot = self.register.lock(id).await?;
        let is_new = slot.stored.is_none();
        let mut customer = slot.stored.clone().unwrap_or_else(|| Customer::new(id, self.provider.now()));
        self.refresh(&mut customer).await?;
        let email = customer.details.email.clone();
        amend(&mut customer.details, change.details).map_err(|why| Refusal::definite(Code::Invalid, why))?;
        if customer.details.email != email {
            customer.confirmation = None;
            customer.outbox.retry_now();
        }
        if let Some(tenant) = change.tenant.filter(|it| customer.tenant != Some(*it)) {
            if let Some(other) = self.register.select(|it| it.tenant == Some(tenant)).pop() {
                return Err(Refusal::definite(Code::Conflict, format!("that tenant is already customer {other}")));
            }
            self.withdraw(&mut customer).await?;
            (customer.tenant, customer.state) = (Some(tenant), State::Active);
        } else if is_new {
            customer.is_trial = change.is_trial.unwrap_or(false);
            self.invite(&mut customer, &self.provider.config().await?).await?;
        } else if customer.details.email != email && customer.state == State::Invited {
            // The invite may have reached a stranger.
            let config = self.provider.config().await?;
            self.withdraw(&mut customer).await?;
            if customer.tenant.is_none() {
                self.invite(&mut customer, &config).await?;
            }
        }
        slot.save(&customer).await?;
        Ok((is_new, self.view(customer).await?))
    }

    pub(crate) async fn act(&self, id: &str, action: Action, reason: Option<String>) -> Result<CustomerView, Refusal> {
        let (mut slot, mut customer) = self.load(id).await?;
        if matches!(action, Action::Reject | Action::Suspend | Action::Terminate) {
            self.withdraw(&mut customer).await?;
        }
        match customer.tenant {
            Some(tenant) => self.act_on_contract(tenant, action, reason).await?,
            None => self.act_before_login(&mut customer, action, reason).await?,
        }
        slot.save(&customer).await?;
        self.view(customer).await
    }

    async fn act_on_contract(&self, tenant: TenantId, action: Action, reason: Option<String>) -> Result<(), Refusal> {
        let (provider, contract) = (&self.provider, self.provider.contract(tenant).await?);
        let give_notice = async |default: &str| match contract.suspension_ms {
            Some(_) if reason.is_none() || reason == contract.reason => Ok(()),
            _ => provider.suspend(tenant, reason.unwrap_or_else(|| default.into())).await,
        };
        match action {
            Action::Approve => Ok(()),
            Action::Reject => {
                Err(Refusal::definite(Code::Conflict, "the customer has logged in: suspend them instead"))
            }
            Action::EndTrial => provider.end_trial(tenant).await,
            Action::Suspend => give_notice("unpaid invoices").await,
            Action::Resume => provider.resume(tenant).await,
            Action::Terminate => {
                give_notice("the contract has ended").await?;
                provider.terminate(tenant).await
            }
        }
    }

    async fn act_before_login(
        &self,
        customer: &mut Customer,
        action: Action,
        reason: Option<String>,
    ) -> Result<(), Refusal> {
        use State::{Expired, Invited, Pending, Rejected, Suspended, Terminated, Unconfirmed};
        let config = self.provider.config().await?;
        let next = match (action, customer.state) {
            (Action::EndTrial, state) => {
                customer.is_trial = false;
                state
            }
            (Action::Approve | Action::Resume, Invited | Expired)
            | (Action::Approve, Pending | Rejected)
            | (Action::Resume, Suspended | Terminated) => return self.invite(customer, &config).await,
            (Action::Reject, Pending | Invited | Expired | Rejected) => Rejected,
            (Action::Suspend, Invited | Expired | Suspended) => Suspended,
            (Action::Suspend, Terminated) => Terminated,
            (Action::Terminate, state) if state != Unconfirmed => Terminated,
            (_, Unconfirmed) => {
                let detail = format!(
                    "customer {} has not confirmed their address: ask them to open the link in their mail",
                    customer.id
                );
                return Err(Refusal::definite(Code::Conflict, detail));
            }
            (_, state) => {
                let detail = format!("that is not possible while customer {} is {state}", customer.id);
                return Err(Refusal::definite(Code::Conflict, detail));
            }
        };
        if next != customer.state {
            customer.outbox.post(&config, wording::closed(next, reason.as_deref()), self.provider.now());
            (customer.state, customer.reason) = (next, reason);
        } else if reason.is_some() && action != Action::EndTrial {
            customer.reason = reason;
        }
        Ok(())
    }

    /// Erases the record. It does not end a contract.
    pub(crate) async fn forget(&self, id: &str) -> Result<(), Refusal> {
        let (slot, mut customer) = self.load(id).await?;
        self.withdraw(&mut customer).await?;
        slot.delete().await
    }

    /// Locks a record and brings it up to date.
    pub(crate) async fn load(&self, id: &str) -> Result<(Slot, Customer), Refusal> {
        let mut slot = self.register.lock(id).await?;
        let mut customer = slot.customer()?;
        self.refresh(&mut customer).await?;
        slot.save(&customer).await?;
        Ok((slot, customer))
    }

    pub(crate) async fn view(&self, customer: Customer) -> Result<CustomerView, Refusal> {
        let Some(tenant) = customer.tenant else { return Ok(customer.view(None)) };
        Ok(customer.view(Some(self.provider.contract(tenant).await?)))
    }

    /// Keeps an invite that is still valid.
    pub(crate) async fn invite(&self, customer: &mut Customer, config: &Config) -> Result<(), Refusal> {
        if customer.state == State::Invited && customer.invite.is_some() {
            return Ok(());
        }
        let (lifetime, is_trial, now) = (config.customers.invite_expires, customer.is_trial, self.provider.now());
        let (id, text) = self.provider.invite(lifetime, is_trial.then(|| config.customers.trial())).await?;
        let invite = Invite { id, text, expires: now + lifetime, is_trial };
        customer.outbox.post(config, wording::invite(config, &invite), now);
        (customer.state, customer.invite, customer.reason) = (State::Invited, Some(invite), None);
        Ok(())
    }

    /// Notices that the invite was used, or has expired.
    async fn refresh(&self, customer: &mut Customer) -> Result<(), Refusal> {
        let Some(invite) = &customer.invite else { return Ok(()) };
        if let Some(tenant) = self.provider.tenant_of(invite.id).await? {
            if invite.is_trial && !customer.is_trial {
                self.provider.end_trial(tenant).await?;
            }
            (customer.state, customer.tenant, customer.invite) = (State::Active, Some(tenant), None);
        } else if invite.expires <= self.provider.now() {
            customer.state = State::Expired;
        }
        Ok(())
    }

    /// If the customer logs in at this moment, they have a tenant afterwards.
    async fn withdraw(&self, customer: &mut Customer) -> Result<(), Refusal> {
        if let Some(invite) = customer.invite.as_ref().filter(|_| customer.state == State::Invited)
            && let Err(refusal) = self.provider.withdraw(invite.id).await
        {
            self.refresh(customer).await?;
            customer.tenant.ok_or(refusal)?;
        }
        if let Some(invite) = customer.invite.take() {
            customer.outbox.recall(&invite.text);
        }
        Ok(())
    }
}

fn amend(details: &mut Details, mut given: BTreeMap<String, Value>) -> Result<(), String> {
    for (key, field) in details.fields() {
        match given.remove(key) {
            None | Some(Value::Null) => {}
            Some(Value::String(text)) => *field = text,
            Some(other) => return Err(format!("{key}: expected a quoted string, not {other}")),
        }
    }
    if let Some((key, _)) = given.pop_first() {
        let known = details.fields().map(|it| it.0).join(", ");
        return Err(format!("unknown field {key:?}: the fields are {known}, tenant and is_trial"));
    }
    let mistakes: Vec<_> = details.normalise(&["email"]).iter().map(|(key, why)| format!("{key}: {why}")).collect();
    if mistakes.is_empty() { Ok(()) } else { Err(mistakes.join("; ")) }
}
