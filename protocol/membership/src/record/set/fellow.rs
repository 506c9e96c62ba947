//! For experiments that begin with a mesh that stood long before: a set takes over what another one has taken in, in a time that hardly
//! grows with the records. See `membership::herald`.
use std::{mem, sync::Arc};

use bocage_base::id::NodeId;

use super::{Kind, RecordSet, Tier};

impl RecordSet {
    /// Holds those records of a kind in a tier from now on that a fellow holds, and all others as before. False, and nothing has changed,
    /// if the two would not take in the same.
    pub fn take_over(&mut self, tier: Tier, kind: Kind, fellow: &Self) -> bool {
        let is_plain = |set: &Self| set.floors.is_empty() && set.keyring.is_empty();
        let is_alike = (self.mesh, self.home, &self.admitted) == (fellow.mesh, fellow.home, &fellow.admitted);
        if !is_alike || !is_plain(self) || !is_plain(fellow) {
            return false;
        }
        let pinned = mem::take(&mut self.pinned);
        let own = mem::replace(self, Self { pinned, ..fellow.clone() });
        for (key, entry) in own.entries.differences(&fellow.entries, |key| (key.tier, key.kind) == (tier, kind)) {
            for gone in self.take_out(vec![key]) {
                self.forget_signer(NodeId(gone.signer().0));
            }
            let Some(entry) = entry else { continue };
            let signer = NodeId(entry.record.signer().0);
            if let Some(by) = own.certificates.get(&signer).filter(|_| !self.certificates.contains_key(&signer)) {
                self.certificates.insert(signer, Arc::clone(by));
            }
            self.put(key, entry.clone(), None);
        }
        true
    }
}
