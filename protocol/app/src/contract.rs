//! Brings the billing hoster's directive and the mesh's new operators into an app's cell.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bocage_base::{id::OperatorId, time::Timestamp};
use bocage_cell::{
    cell::{
        Description,
        contract::{Contract, Directive, Takedown, Update},
    },
    internal::{RULES_OF_OPERATORS, Signer},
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
    /// The operators that the mesh has excluded.
    pub excluded: Arc<[OperatorId]>,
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
        let is_witness = app.rules >= RULES_OF_OPERATORS
            && app.voters().any(|voter| voter == view.me)
            && contract.orphaned.is_none_or(|orphaned| !orphaned.is_excluded)
            && contract.witnesses.as_ref().is_none_or(|witnesses| !witnesses.contains(&view.me));
        let hoster = app.account().and_then(|account| Some(account.hoster.as_ref()?.operator_id));
        let excluded = hoster.filter(|hoster| is_witness && facts.excluded.contains(hoster));
        let update = match (facts.directive.as_ref().filter(|it| is_pending(app, it)), excluded, newcomer) {
            (Some(directive), ..) => Update::Directive(directive.clone()),
            (None, Some(hoster), _) => Update::Excluded(hoster),
            (None, None, Some((operator, name, _))) => Update::Newcomer(*operator, name.clone()),
            (None, None, None) => return Action::Idle,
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
    match directive.filter(|it| is_pending(app, it) && Signer::of(it, app) == Some(Signer::Hoster)) {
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
        directive.tenant == app.tenant
            && directive.serial >= account.suspension_serial
            && app.contract().is_none_or(|it| directive.serial > it.serial)
            && Signer::of(signed, app).is_some()
    })
}

#[cfg(test)]
mod tests {
    use bocage_base::codec;
    use bocage_cell::cell::{
        billing::{Clauses, Terms},
        fixture::{Host, Party},
    };

    use super::*;
    use crate::testing::{Case, World, at};

    fn set(world: &mut World, change: impl FnOnce(&mut Contract)) {
        let mut contract = world.app.contract().unwrap_or_default();
        change(&mut contract);
        world.put_text(Contract::KEY, "");
        world.app.hosting.as_mut().unwrap().annotations.get_mut(Contract::KEY).unwrap().value =
            codec::encode(&contract);
    }

    fn bill(world: &mut World, hoster: &str, may_hold: bool) {
        let (hoster, mut clauses) = (Host::new(hoster, "site", "FR"), Clauses::default());
        clauses.may_hold = may_hold;
        let mut invite = hoster.sponsor(world.app.tenant);
        invite.invitation = clauses.seal(&hoster.identity(), &invite.invitation.open().unwrap());
        let account = world.app.hosting.get_or_insert_default().account.get_or_insert_default();
        account.hoster = Some(invite.verify(hoster.identity().certificate().mesh, world.app.tenant).unwrap());
        let terms = Terms { cell: world.app.cell, serial: 1, voters: vec![], budget: None, sponsorship: Some(invite) };
        account.mandate = Some(Party::tenant("tess").mandate(&terms));
    }

    #[test]
    fn a_node_submits_and_enforces_only_a_new_directive_of_the_billing_hoster() {
        let cases: [Case<(bool, bool)>; 6] = [
            ("new", |_| (), (true, true)),
            ("on a follower", |it| it.app.leader = None, (true, true)),
            ("under older rules", |it| it.app.rules = 23, (false, true)),
            ("without the right to hold", |it| bill(it, "hoster", false), (true, false)),
            ("from another hoster", |it| bill(it, "another", true), (false, false)),
            ("superseded", |it| set(it, |contract| contract.serial = 6), (false, false)),
        ];
        for (name, change, expected) in cases {
            let (mut world, mut directive, keys) =
                (World::new(), Directive::default(), Host::new("hoster", "site", "FR").keys);
            bill(&mut world, "hoster", true);
            set(&mut world, |_| ());
            change(&mut world);
            (directive.tenant, directive.serial) = (world.app.tenant, 5);
            directive.holds.push(Signed::seal(&keys, &Takedown::hold(world.app.tenant, None, "why".into(), at(0))));
            let facts = Facts { directive: Some(Signed::seal(&keys, &directive)), ..Facts::default() };
            let submits = Registrar::default().step(&world.view(true), &facts) != Action::Idle;
            assert_eq!((submits, hold(&world.app, facts.directive.as_ref()).is_some()), expected, "{name}");
        }
    }

    #[test]
    fn the_leader_announces_a_later_operator_that_the_policy_allows() {
        const NEW: OperatorId = OperatorId([9; 32]);
        let cases: [Case<bool>; 5] = [
            ("new", |_| (), true),
            ("on a follower", |it| it.app.leader = None, false),
            ("older than the app", |it| set(it, |contract| contract.since = at(5)), false),
            ("announced", |it| set(it, |contract| contract.newcomers = [(NEW, at(9))].into()), false),
            ("excluded", |it| it.app.policy.requires.get_or_insert_default().exclude_operators.push(NEW), false),
        ];
        for (name, change, expected) in cases {
            let (mut world, facts) = (
                World::new(),
                Facts { directive: None, members: [(NEW, "new".into(), at(5))].into(), ..Facts::default() },
            );
            set(&mut world, |_| ());
            change(&mut world);
            assert_eq!(Registrar::default().step(&world.view(true), &facts) != Action::Idle, expected, "{name}");
        }
    }

    #[test]
    fn only_an_app_that_promised_a_billing_hoster_stops_without_one() {
        let mut world = World::new();
        set(&mut world, |contract| contract.since = at(0));
        assert_eq!(unbilled_from(&world.app), None);
        set(&mut world, |contract| contract.needs_hoster = true);
        assert_eq!(unbilled_from(&world.app), Some(at(45)));
        bill(&mut world, "hoster", true);
        assert_eq!(unbilled_from(&world.app), None);
    }
}
