//! Whose directives bind an app. From rules 30 on, a contract belongs to an operator and not to one of its nodes.

use bocage_base::{
    id::{NodeId, OperatorId},
    time::Timestamp,
};
use bocage_membership::identity::{NodeCertificate, Signed};
use minicbor::{Decode, Encode};

use super::{Contract, Directive};
use crate::cell::{Description, Member, billing::Account, state::rules::RULES_OF_OPERATORS};

/// Why a directive binds an app.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signer {
    /// A node of its billing hoster.
    Hoster,
    /// A node of one of its voters' operators, while it has no billing hoster. It can only give notice.
    Host,
}

/// An app's billing hoster is no longer in the mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Orphaned {
    #[n(0)]
    pub since: Timestamp,
    /// Otherwise it has announced that it leaves, and can take that back.
    #[n(1)]
    pub is_excluded: bool,
}

/// The part of an app's state that decides it.
pub(in crate::cell) struct Parties<'a> {
    pub(in crate::cell) account: &'a Account,
    pub(in crate::cell) contract: Option<&'a Contract>,
    pub(in crate::cell) rules: u32,
    pub(in crate::cell) now: Timestamp,
}

impl Signer {
    /// For a directive whose signatures have been checked.
    #[must_use]
    pub fn of(signed: &Signed<Directive>, app: &Description) -> Option<Self> {
        let contract = app.contract();
        let parties = Parties { account: app.account()?, contract: contract.as_ref(), rules: app.rules, now: app.time };
        parties.signer(signed, app.members.iter())
    }
}

impl Parties<'_> {
    pub(in crate::cell) fn signer<'m>(
        &self,
        signed: &Signed<Directive>,
        mut members: impl Iterator<Item = &'m Member>,
    ) -> Option<Signer> {
        let hoster = self.account.hoster.as_ref()?;
        if signed.key() == hoster.node.into() {
            return Some(Signer::Hoster);
        }
        let directive = signed.open().ok().filter(|_| self.rules >= RULES_OF_OPERATORS)?;
        let operator = self.operator_of(directive.certificate.as_ref()?, NodeId(signed.key().0))?;
        if operator == hoster.operator_id {
            return Some(Signer::Hoster);
        }
        // Serials are times. An earlier order was not meant for this app.
        let orphaned = self.contract?.orphaned.filter(|orphaned| directive.serial >= orphaned.since.0);
        orphaned.filter(|_| members.any(|member| member.votes && member.operator == operator)).map(|_| Signer::Host)
    }

    fn operator_of(&self, signed: &Signed<NodeCertificate>, node: NodeId) -> Option<OperatorId> {
        // An idle cell's time can be from before the certificate was issued.
        let now = self.now.max(signed.open().ok()?.not_before);
        let certificate = NodeCertificate::accept(signed, self.account.mesh, now).ok()?;
        (certificate.node == node).then(|| certificate.operator_id())
    }
}
