//! Bindings that carry the tenant's signature.
//!
//! A leader publishes them beside the plain ones, under subjects that only a valid proof can occupy. A forged record
//! therefore cannot supersede one. Older nodes spread them and route by the plain ones.

use std::collections::{BTreeMap, BTreeSet};

use minicbor::{Decode, Encode};

use super::Binding;
use crate::{
    cell::BindingProof,
    codec::{self, Blob},
    id::{CellId, ContentHash, NodeId, TenantId},
    identity::NodeCertificate,
    record::{Known, Shared, Subject},
};

/// Ends the subject of every signed binding.
const MARK: &[u8; 8] = b"/signed/";

/// The content of a signed binding's record.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct SignedBinding {
    #[n(0)]
    pub binding: Binding,
    #[n(1)]
    pub proof: BindingProof,
}

impl SignedBinding {
    /// The content rule for all records of bindings.
    pub fn rule(record: &Known, _: &NodeCertificate) -> Result<(), &'static str> {
        if !is_signed(record) {
            return Ok(());
        }
        let Self { binding, proof } =
            codec::decode("signed binding", &record.body.content).map_err(|_| "the signed binding cannot be read")?;
        let is_valid = record.body.subject == subject_of(&binding)
            && proof.endorses(binding.tenant, &binding.app, binding.cell, NodeId(record.signer().0));
        if is_valid { Ok(()) } else { Err("the tenant has not endorsed the binding's signer") }
    }

    pub(crate) fn record(&self) -> (Subject, Blob) {
        (subject_of(&self.binding), codec::encode(self))
    }
}

/// Includes the tenant, because any tenant can sign a claim to any cell id.
pub(super) fn subject_of(binding: &Binding) -> Subject {
    let mut subject = Subject::of(&[binding.host.as_bytes(), &binding.cell.0, &binding.tenant.0].concat());
    subject.0[32 - MARK.len()..].copy_from_slice(MARK);
    subject
}

pub(super) fn is_signed(record: &Known) -> bool {
    record.body.subject.0.ends_with(MARK)
}

/// The signed bindings in force, which have passed [`SignedBinding::rule`].
#[derive(Debug, Default)]
pub(super) struct SignedBindings {
    by_host: BTreeMap<(ContentHash, CellId, TenantId), Shared>,
    by_cell: BTreeSet<(CellId, ContentHash, TenantId)>,
}

impl SignedBindings {
    pub(super) fn set(&mut self, host: ContentHash, &Binding { cell, tenant, .. }: &Binding, record: Option<Shared>) {
        if let Some(record) = record {
            self.by_host.insert((host, cell, tenant), record);
            self.by_cell.insert((cell, host, tenant));
        } else {
            self.by_host.remove(&(host, cell, tenant));
            self.by_cell.remove(&(cell, host, tenant));
        }
    }

    pub(super) fn of_host(&self, host: ContentHash) -> impl Iterator<Item = (CellId, &Shared)> {
        let from = self.by_host.range((host, CellId([0; 32]), TenantId([0; 32]))..);
        from.take_while(move |(key, _)| key.0 == host).map(|(key, record)| (key.1, record))
    }

    pub(super) fn of_cell(&self, cell: CellId) -> impl Iterator<Item = &Shared> {
        let from = self.by_cell.range((cell, ContentHash([0; 32]), TenantId([0; 32]))..);
        let keys = from.take_while(move |key| key.0 == cell);
        keys.filter_map(|&(cell, host, tenant)| self.by_host.get(&(host, cell, tenant)))
    }

    pub(super) fn hosts_of(&self, tenant: TenantId) -> impl Iterator<Item = ContentHash> {
        self.by_host.keys().filter(move |key| key.2 == tenant).map(|key| key.0)
    }
}
