//! Availability: while all is well, and has been for a while, no attempt of a client fails. A client that is refused turns to another edge,
//! so an app that takes writes in the end says nothing of the one edge that has lost its way to it.
use bocage_protocol::refusal::{Code, Refusal};

use super::{SECOND, World};
use crate::{check::cut_contract::Link, report::Property};

/// So long after a fault no client feels it any more.
const CALM_AFTER: u64 = 30 * SECOND;

impl World {
    /// Whether no client has felt any fault since then.
    pub(super) fn is_calm_since(&self, at: u64) -> bool {
        self.faults.iter().filter_map(|fault| fault.unrest(self.at)).all(|(_, over)| over + CALM_AFTER <= at)
    }

    /// Whether frames are lost though all is well.
    pub(super) const fn loses_at_random(&self) -> bool {
        self.scenario.network.loss_per_mille > 0 || self.scenario.network.burst.is_some()
    }

    /// An attempt that was made at an edge then has failed.
    pub(super) fn check_availability(&mut self, app: u32, edge: u32, began: u64, why: &Refusal) {
        if !self.scenario.check.availability || self.liars.are_there() || !self.apps[app as usize].is_wanted() {
            return;
        }
        // Where frames are lost at random, now and then all repetitions of one are.
        if why.code == Code::Timeout && self.loses_at_random() {
            return;
        }
        let has_served = self.apps[app as usize].serves_since.is_some_and(|since| since <= began);
        if has_served && self.is_calm_since(began) && self.link_home(app, edge) == Link::Whole {
            // So may be its questions where the app is; but an edge that has lost its way fails again.
            if why.code == Code::Unreachable && self.loses_at_random() && self.apps[app as usize].unlucky.insert(edge) {
                return;
            }
            let what = format!(
                "app {}: all is well, and an attempt at this edge failed: {}",
                self.apps[app as usize].name, why.detail
            );
            self.violated(Property::Availability, Some(edge), what);
        }
    }
}
