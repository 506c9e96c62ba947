//! Brings the billing hoster's directive and the mesh's new operators into an app's cell.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bocage_base::{id::OperatorId, time::Timestamp};
use bocage_cell::cell::{
    Description,
    contract::{Contract, Directive, Takedown, Update},
};
use bocage_membership::identity::Signed;

use crate::{Action, Controller, RETRY, Record as _, View, record::record};

/// The time from the creation of an app on trial until its terms must name a billing hoster.
const UNBILLED_MAX: Duration = Duration::from_secs(45);

record!(Update, Contract::KEY, cbor);

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Facts {
    /// The newest that this node has from the app's billing hoster. Its signature has been checked.
    pub directive: Option<Signed<Directive>>,
    /// The mesh's members, each with its name and the time of its admission.
    pub members: Arc<[(OperatorId, String, Timestamp)]>,
}

/// Runs on each of the app's nodes, because the billing hoster may have reached only one.
#[derive(Debug, Default)]
pub struct Registrar {
    has_written: bool,
}

impl Controller for Registrar {
    type Facts = Facts;
    type Task = Infallible;
    type Outcome = Infallible;

    fn step(&mut self, view: &View<'_>, facts: &Facts) -> Action<Infallible> {
        // The cell derives the record from an update, so the executor's copy is of no use after a write.
        if std::mem::take(&mut self.has_written) {
            return Action::Wait(RETRY);
        }
        let app = view.app;
        let Some(contract) = app.contract().filter(|_| app.removed.is_none()) else { return Action::Idle };
        let newcomer = facts.members.iter().filter(|_| view.is_leader()).find(|(operator, _, admitted)| {
            *admitted > contract.since
                && !contract.newcomers.contains_key(operator)
                && app.members.iter().all(|it| it.operator != *operator)
                && app.policy.requires.as_ref().is_none_or(|it| it.bars(*operator).is_none())
        });
        let update = match (facts.directive.as_ref().filter(|it| is_pending(app, it)), newcomer) {
            (Some(directive), _) => Update::Directive(directive.clone()),
            (None, Some((operator, name, _))) => Update::Newcomer(*operator, name.clone()),
            (None, None) => return Action::Idle,
        };
        self.has_written = view.is_current;
        view.if_current(|| Action::Write(update.replacing(app)))
    }

    fn finished(&mut self, outcome: Infallible) {
        match outcome {}
    }
}

/// The hold that a node enforces. It follows a newer directive at once, so a hold needs no quorum.
#[must_use]
pub fn hold(app: &Description, directive: Option<&Signed<Directive>>) -> Option<Signed<Takedown>> {
    match directive.filter(|it| is_pending(app, it)) {
        Some(directive) => app.account()?.clauses().may_hold.then(|| Directive::hold_on(directive, &app.app))?,
        None => app.contract()?.hold,
    }
}

/// When an app stops for lack of the billing hoster that it was admitted with, because nobody could hold it.
#[must_use]
pub fn unbilled_from(app: &Description) -> Option<Timestamp> {
    let contract = app.account().is_none_or(|it| it.hoster.is_none()).then(|| app.contract())??;
    contract.needs_hoster.then_some(contract.since + UNBILLED_MAX)
}

/// Whether it binds the app, and the cell has yet to apply it.
fn is_pending(app: &Description, signed: &Signed<Directive>) -> bool {
    app.account().zip(signed.open().ok()).is_some_and(|(account, directive)| {
        account.hoster.as_ref().is_some_and(|it| signed.key() == it.node.into())
            && directive.tenant == app.tenant
            && directive.serial >= account.suspension_serial
            && app.contract().is_none_or(|it| directive.serial > it.serial)
    })
}
