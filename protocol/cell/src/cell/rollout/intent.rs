//! What a tenant's command says beyond its action.

use bocage_base::{
    codec,
    id::{CellId, ContentHash, OpId, TenantId},
    time::Timestamp,
};
use bocage_membership::identity::{Keypair, Signed, Statement};
use minicbor::{Decode, Encode};

use super::Ceiling;
use crate::cell::{TenantAction, TenantCommand, group_operation::Staging};

/// Field 5 of a signed [`TenantCommand`]. Cells below rules 24 skip it, so check the rules before relying on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "each belongs to another action")]
pub struct Intent {
    /// Of secrets: they take effect only with a release that names them.
    #[n(0)]
    pub stages: bool,
    /// Of secrets: their values are unchanged.
    #[n(1)]
    pub restarts: bool,
    /// Of a release: the hash of the encoded, staged secrets that become current with it.
    #[n(2)]
    pub secrets: Option<ContentHash>,
    /// Of a first release: no instance starts until the next command.
    #[n(3)]
    pub awaits_secrets: bool,
    /// Of a first release: it comes from an export file.
    #[n(4)]
    pub imports: bool,
    /// Of a release: these secrets are only ever files, until they are deleted.
    #[n(5)]
    pub file_secrets: Vec<String>,
    /// Of a release: replaces the app's ceiling.
    #[n(6)]
    pub ceiling: Option<Ceiling>,
    /// Of a removal, from rules 26 on: the data is erased at once, even if the app is already deleted.
    #[cbor(n(7), default)]
    pub purges: bool,
    /// Of a first release, from rules 27 on: the app stops unless its tenant goes on to name a billing hoster.
    #[cbor(n(8), default)]
    pub needs_hoster: bool,
    /// Of a first release, from rules 30 on: the app is staged for an operation that copies this source.
    #[n(9)]
    pub awaits_data: Option<ContentHash>,
    /// Of a release, from rules 30 on: the commit that it was deployed from. One of over 64 bytes is ignored.
    #[n(10)]
    pub commit: Option<String>,
    /// From rules 30 on: the command belongs to a group's operation. A first release must also await its secrets.
    #[n(11)]
    #[doc(hidden)]
    pub staging: Option<Staging>,
}

/// A `TenantCommand` with its intent.
#[derive(Encode, Decode)]
struct Extended {
    #[n(0)]
    tenant: TenantId,
    #[n(1)]
    cell: Option<CellId>,
    #[n(2)]
    op: OpId,
    #[n(3)]
    issued: Timestamp,
    #[n(4)]
    action: TenantAction,
    #[n(5)]
    intent: Intent,
}

impl Statement for Extended {
    const DOMAIN: &'static str = "bocage/v1/tenant-command";
}

impl Intent {
    #[must_use]
    pub fn sign(self, by: &Keypair, command: TenantCommand) -> Signed<TenantCommand> {
        let TenantCommand { tenant, cell, op, issued, action } = command;
        Signed::seal(by, &Extended { tenant, cell, op, issued, action, intent: self }).envelope().clone().into()
    }

    #[must_use]
    pub fn of(signed: &Signed<TenantCommand>) -> Option<Self> {
        codec::decode::<Extended>("intent", &signed.envelope().payload).ok().map(|it| it.intent)
    }
}
