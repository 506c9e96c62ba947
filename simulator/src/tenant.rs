//! A tenant, and what he signs.
use bocage_protocol::{
    cell::{self, Release, TenantAction, TenantCommand},
    command::Command,
    id::{CellId, OpId, SessionId, TenantId},
    identity::{Genesis, Keypair, Signed},
    time::Timestamp,
};

/// Each app has its own.
#[derive(Debug)]
pub(crate) struct Tenant {
    pub(crate) keys: Keypair,
    pub(crate) genesis: Signed<Genesis>,
    pub(crate) id: TenantId,
}

/// The one operation of a session, which is named by these words.
pub(crate) fn operation(words: &str) -> OpId {
    OpId { session: SessionId::of(words.as_bytes()), seq: 1 }
}

impl Tenant {
    pub(crate) fn new(keys: Keypair, genesis: &Genesis) -> Self {
        Self { id: genesis.tenant(), genesis: Signed::seal(&keys, genesis), keys }
    }

    /// Asks for a new cell.
    pub(crate) fn founds(&self, op: OpId, issued: Timestamp, release: Release) -> Command {
        let release = self.signs(None, op, issued, TenantAction::Release(Box::new(release)));
        Command::Deploy { tenant: self.genesis.clone(), successions: Vec::new(), release }
    }

    /// Asks something of a cell that he has.
    pub(crate) fn tells(&self, cell: CellId, op: OpId, issued: Timestamp, action: TenantAction) -> Command {
        let signed = self.signs(Some(cell), op, issued, action);
        Command::Submit { cell, command: Box::new(cell::Command::Tenant { signed, receipts: Vec::new() }) }
    }

    fn signs(&self, cell: Option<CellId>, op: OpId, issued: Timestamp, action: TenantAction) -> Signed<TenantCommand> {
        Signed::seal(&self.keys, &TenantCommand { tenant: self.id, cell, op, issued, action })
    }
}
