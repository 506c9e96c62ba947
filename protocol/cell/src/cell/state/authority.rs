//! Applies the tenant's claims, domains and delegations, and members' vouchers.

use std::collections::BTreeMap;

use bocage_base::{id::NodeId, refusal::Code, time::Timestamp};
use bocage_membership::identity::{Genesis, Lineage, Signed};

use super::{
    DOMAINS_MAX, Effects, RULES_OF_INTEGRITY, Refusal, State, no, release::is_host, rules::RULES_OF_OPERATIONS,
};
use crate::cell::{
    AppClaim, Authority, AuthorityAction, Delegation, HostReport, Outcome, ReleaseProof, TenantCommand, Token,
    cache::Cache, group_operation::Request, token::DELEGATION_BYTES_MAX,
};

/// Unexpired deploy tokens of one app.
const DELEGATES_MAX: usize = 32;
/// The encoding of a token with a role.
const TOKEN_BYTES_MAX: usize = 320;
/// The encoding of a claim: room for five voters and a read replica in each of 64 jurisdictions.
const CLAIM_BYTES_MAX: usize = 3 << 10;
/// The encoding of a voucher, which bindings repeat.
const VOUCHER_BYTES_MAX: usize = 128;
/// The encoding of a release whose signature is kept: well above its largest environment and policy.
const SIGNED_RELEASE_BYTES_MAX: usize = 256 << 10;

impl State {
    /// Checks that the tenant signed the command, or a delegate that may give it.
    pub(super) fn check_signer(&self, signed: &Signed<TenantCommand>, command: &TenantCommand) -> Result<(), Refusal> {
        let now = self.time.max(command.issued);
        let token = self.authority.as_ref().and_then(|it| it.token(signed.key(), now));
        if command.tenant != self.tenant || (signed.key() != self.tenant_key && token.is_none()) {
            return Err(no(Code::Unauthorised, "the command is not signed by this app's tenant"));
        }
        // Before rules 30, a group's request and a purge are writes that no token may sign.
        let is_new = Request::carried_by(&command.action).is_some() || Cache::is_purge(&command.action);
        let is_known = self.rules >= RULES_OF_OPERATIONS || !is_new;
        let is_beyond =
            |token: &Token| signed.key() != self.tenant_key && !(is_known && token.may_sign(&command.action));
        match token.filter(is_beyond).map(|it| it.role) {
            Some(Some(role)) => Err(no(Code::Unauthorised, format!("the {role} role cannot make this change"))),
            Some(None) => Err(no(Code::Unauthorised, "a deploy token can only deploy and roll back")),
            None => Ok(()),
        }
    }

    /// What is kept with a release. `None` before the first claim.
    pub(super) fn proof_of(&self, command: &Signed<TenantCommand>) -> Result<Option<Box<ReleaseProof>>, Refusal> {
        let Some(authority) = &self.authority else { return Ok(None) };
        if command.envelope().payload.len() > SIGNED_RELEASE_BYTES_MAX {
            return Err(no(Code::Invalid, format!("a release is limited to {SIGNED_RELEASE_BYTES_MAX} bytes")));
        }
        let lineage = self.lineage_from(&authority.lineage.genesis);
        let delegation = authority.delegates.get(&command.key()).filter(|_| command.key() != self.tenant_key).cloned();
        Ok(Some(Box::new(ReleaseProof { lineage, command: command.clone(), delegation })))
    }

    pub(super) fn change_authority(&mut self, action: AuthorityAction) -> Result<Effects, Refusal> {
        match action {
            AuthorityAction::Claim { tenant, claim } => self.claim(&tenant, claim)?,
            AuthorityAction::AddDomain(domain) => self.add_domain(domain)?,
            AuthorityAction::RemoveDomain(domain) => drop(self.claimed()?.domains.remove(&domain)),
            AuthorityAction::Delegate(signed) => self.delegate(signed)?,
            AuthorityAction::Revoke(key) => drop(self.claimed()?.delegates.remove(&key)),
        }
        Ok(Effects::head(Outcome::Done))
    }

    fn claim(&mut self, tenant: &Genesis, claim: Signed<AppClaim>) -> Result<(), Refusal> {
        let is_own = tenant.tenant() == self.tenant && claim.key() == self.tenant_key;
        let opened = claim.verify().ok().filter(|it| is_own && it.cell == self.cell && it.app == self.app());
        let Some(opened) = opened.filter(|_| claim.envelope().payload.len() <= CLAIM_BYTES_MAX) else {
            return Err(no(Code::Invalid, "the claim is not the tenant's claim to this app"));
        };
        if self.members.voters().any(|voter| !opened.nodes.contains(&voter.node)) {
            return Err(no(Code::Conflict, "the app's voters have changed: try again"));
        }
        let lineage = self.lineage_from(tenant);
        let vouchers = opened.nodes.iter().map(|node| (*node, Vec::new())).collect();
        self.authority = Some(Box::new(match self.authority.take() {
            Some(before) => Authority { lineage, claim, vouchers, ..*before },
            None => Authority {
                lineage,
                claim,
                vouchers,
                domains: BTreeMap::new(),
                delegates: BTreeMap::new(),
                unsigned: self.releases.iter().map(|it| it.release.digest()).collect(),
            },
        }));
        Ok(())
    }

    fn add_domain(&mut self, domain: String) -> Result<(), Refusal> {
        let since = self.domains().find(|(known, _)| **known == domain).map(|(_, since)| since);
        let (count, now) = (self.domains().count(), self.time);
        let added = &mut self.claimed()?.domains;
        let is_full = if since.is_some() { added.len() } else { count } >= DOMAINS_MAX;
        if !is_host(&domain) || (is_full && !added.contains_key(&domain)) {
            return Err(no(Code::Invalid, format!("an app has at most {DOMAINS_MAX} domains, in lowercase ASCII")));
        }
        added.entry(domain).or_insert(since.unwrap_or(now));
        Ok(())
    }

    fn delegate(&mut self, signed: Signed<Delegation>) -> Result<(), Refusal> {
        let now = self.time;
        let bytes_max = if self.rules < RULES_OF_INTEGRITY { DELEGATION_BYTES_MAX } else { TOKEN_BYTES_MAX };
        let is_own = signed.key() == self.tenant_key && signed.envelope().payload.len() <= bytes_max;
        let opened = signed.verify().ok().and(Token::open(&signed)).map(|it| it.delegation);
        let Some(delegation) = opened.filter(|it| is_own && it.cell == self.cell && now < it.expires) else {
            return Err(no(Code::Invalid, "a token needs the tenant's signature, a short name and a future expiry"));
        };
        let delegates = &mut self.claimed()?.delegates;
        let is_live = |signed: &Signed<Delegation>| Token::open(signed).is_some_and(|it| now < it.delegation.expires);
        if delegates.values().filter(|it| is_live(it)).count() >= DELEGATES_MAX {
            return Err(no(Code::Conflict, format!("the app has {DELEGATES_MAX} deploy tokens: revoke one first")));
        }
        delegates.retain(|_, it| is_live(it));
        delegates.insert(delegation.key, signed);
        Ok(())
    }

    pub(super) fn vouch(&mut self, node: NodeId, signed: &Signed<HostReport>) -> Result<Effects, Refusal> {
        let by = NodeId(signed.key().0);
        let members: Vec<_> = self.members().map(|member| member.node).collect();
        let authority = self.claimed()?;
        let is_small = signed.envelope().payload.len() <= VOUCHER_BYTES_MAX;
        if !is_small || !members.contains(&node) || !authority.needs_voucher(by, node) {
            return Err(no(Code::Conflict, "the node does not need this voucher"));
        }
        let chain = authority.vouchers.get(&by).into_iter().flatten().chain([signed]).cloned().collect();
        authority.vouchers.insert(node, chain);
        authority.vouchers.retain(|node, _| members.contains(node));
        Ok(Effects::head(Outcome::Done))
    }

    /// The current release's domains and then the added ones, each with the time since which it is claimed.
    pub(super) fn domains(&self) -> impl Iterator<Item = (&String, Timestamp)> {
        let named = &self.releases.current().release.domains;
        let added = self.authority.iter().flat_map(|it| &it.domains).filter(|(domain, _)| !named.contains(domain));
        let named = named.iter().map(|domain| (domain, self.releases.named_since(domain)));
        named.chain(added.map(|(domain, since)| (domain, *since)))
    }

    fn claimed(&mut self) -> Result<&mut Authority, Refusal> {
        self.authority.as_deref_mut().ok_or_else(|| no(Code::Conflict, "the tenant has not claimed this app yet"))
    }

    fn lineage_from(&self, genesis: &Genesis) -> Lineage {
        self.tenant_lineage.clone().unwrap_or_else(|| Lineage::first(genesis.clone()))
    }
}
