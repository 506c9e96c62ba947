//! Domain ownership. Each node's driver checks DNS itself, because a member's word on a proof is worth nothing.

use std::collections::BTreeSet;

use minicbor::{Decode, Encode};

use super::{News, Output, Router};
use crate::id::TenantId;

/// An app's claim to a domain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct DomainClaim {
    #[n(0)]
    pub domain: String,
    #[n(1)]
    pub tenant: TenantId,
    #[n(2)]
    pub app: String,
}

/// What the driver contributes to routing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Ingress {
    /// The node serves HTTPS or DNS, so its routes list apps' voters and it keeps links to them.
    #[n(0)]
    pub is_public: bool,
    /// Claims that DNS confirms. They outrank all others.
    #[n(1)]
    pub proven: BTreeSet<DomainClaim>,
}

impl Router {
    /// All claims to the domains that have more than one.
    #[must_use]
    pub fn contested(&self) -> BTreeSet<DomainClaim> {
        self.contested.iter().flat_map(|domain| self.bindings.claims_to(domain)).collect()
    }

    pub(super) fn note_contest(&mut self, News { binding, .. }: &News) {
        if !self.names.is_outside(&binding.host) {
            return;
        }
        if self.bindings.claims_to(&binding.host).len() < 2 {
            self.contested.remove(&binding.host);
            return;
        }
        self.contested.insert(binding.host.clone());
        if self.is_public.is_some() {
            self.outbox.push(Output::Contested(binding.cell));
        }
    }

    pub(super) fn on_ingress(&mut self, Ingress { is_public, proven }: Ingress) {
        for domain in self.bindings.prove(proven) {
            if let Some(binding) = self.bindings.of_host(&domain) {
                self.settle(&News { binding, contested: true });
            }
        }
        if self.is_public.replace(is_public).unwrap_or_default() != is_public {
            for cell in self.apps.keys().copied().collect::<Vec<_>>() {
                self.serve(cell);
            }
        }
    }
}
