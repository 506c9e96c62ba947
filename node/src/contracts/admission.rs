//! Checks an app that is about to come under a contract: a new one, or one that changes its billing hoster.

use bocage_protocol::{
    cell::{
        billing::{Clauses, Invitation},
        contract::Directive,
    },
    id::{NodeId, TenantId},
    identity::Signed,
    placement::Policy,
    refusal::{Code, Refusal},
};

use super::{Contracts, peers::Call};
use crate::time;

impl Contracts {
    /// The refusal is never a conflict, which tells a CLI that the app exists already.
    pub(crate) async fn admit(
        &self,
        invitation: &Signed<Invitation>,
        tenant: TenantId,
        app: &str,
        policy: &Policy,
    ) -> Result<(), Refusal> {
        let refuse = |why: String| Err(Refusal::definite(Code::Unauthorised, why));
        let (directive, clauses) = (self.directive(NodeId(invitation.key().0), tenant).await, Clauses::of(invitation));
        let notice = invitation.open().map(|it| it.notice).unwrap_or_default();
        if let Some((reason, _)) = directive.suspension.filter(|(_, given)| *given + notice <= time::now()) {
            return refuse(format!(
                "you are suspended ({reason:?}), so you cannot add {app}: contact your billing hoster"
            ));
        }
        if let Some(reason) = directive.holds.iter().find_map(|it| it.open().ok()?.reason).filter(|_| clauses.may_hold)
        {
            return refuse(format!(
                "you are under a hold ({reason:?}), so you cannot add {app}: contact your billing hoster"
            ));
        }
        if directive.leaves.is_some() {
            let advice = "log in with another hoster's invite";
            return refuse(format!("your billing hoster is leaving the mesh, so you cannot add {app}: {advice}"));
        }
        let Some(trial) = clauses.trial.filter(|_| !directive.is_trial_over) else { return Ok(()) };
        if self.apps_of(tenant).await?.iter().filter(|it| it.app != app || it.shadowed).count() >= trial.apps as usize {
            let advice = "delete one, or ask your billing hoster to end the trial";
            return refuse(format!("your trial allows {} apps and buckets: {advice}", trial.apps));
        }
        trial.check(policy).or_else(|refusal| refuse(refusal.detail))
    }

    /// The last known one, if the billing hoster's node does not answer.
    async fn directive(&self, hoster: NodeId, tenant: TenantId) -> Directive {
        let fetched = self.call::<Option<Signed<Directive>>>(hoster, &Call::Fetch(tenant)).await.flatten();
        if let Some(directive) = fetched.filter(|it| it.key() == hoster.into())
            && let Err(error) = self.host.take_directive(directive).await
        {
            tracing::warn!(%error, "cannot store a billing hoster's directive");
        }
        let known = self.host.directives.get(hoster, tenant).and_then(|it| it.open().ok());
        // Another node may have taken over. The app's own cell checks that too, so an unknown operator admits the app.
        let operator = |directive: &Directive| Some(directive.certificate.as_ref()?.open().ok()?.operator_id());
        let Some(known) = known else { return Directive::default() };
        match operator(&known) {
            Some(operator) => self.newest_of(operator, tenant).await.and_then(|it| it.0.open().ok()).unwrap_or(known),
            None if self.is_outdated(&known) => Directive::default(),
            None => known,
        }
    }

    fn is_outdated(&self, known: &Directive) -> bool {
        let stored = self.host.directives.about(known.tenant);
        stored.iter().filter_map(|it| it.open().ok()).any(|it| it.certificate.is_some() && it.serial > known.serial)
    }
}
