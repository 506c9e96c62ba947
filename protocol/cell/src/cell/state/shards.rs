//! Appoints, replaces and releases the [holders of a bucket's shards](crate::cell::shards).

use bocage_base::{id::NodeId, refusal::Code, resources::Site};
use bocage_membership::identity::{Envelopes as _, Signed};

use super::{
    RULES_OF_INDEX_2, Refusal, State, no,
    place::{self, Place, Wanted},
    rules::RULES_OF_CACHES,
};
use crate::cell::{
    Candidate, Grant, Role,
    billing::vouched,
    history::{Incident, Location},
    shards::{self, Appointment, Holder, HolderFault, SLOTS, Shards},
};

/// Dismissed holders that a bucket remembers; the oldest is dropped.
const DISMISSED_MAX: usize = 8;

impl State {
    pub(super) fn keeps_shards(&self) -> bool {
        self.rules >= RULES_OF_INDEX_2 && self.policy.is_bucket()
    }

    pub(super) fn take_shard_report(&mut self, by: NodeId, mut sent: Shards) -> Result<(), Refusal> {
        let own = sent.reports.remove(&by).filter(|_| self.voter_nodes().contains(&by));
        let mut report = own.ok_or_else(|| no(Code::Unauthorised, "only a voter can report on shards"))?;
        let shards = self.shards.as_mut().filter(|it| !it.holders.is_empty());
        let shards = shards.ok_or_else(|| no(Code::Conflict, "the bucket has no holders of shards"))?;
        if shards.reports.get(&by).is_some_and(|last| last.serial >= report.serial) {
            return Err(no(Code::Conflict, "this node has made a later report"));
        }
        let exists = |number: &u64| shards.holders.iter().any(|it| it.number == *number);
        report.complete.retain(exists);
        report.faults.retain(|number, _| exists(number));
        shards.reports.insert(by, report);
        Ok(())
    }

    pub(super) fn appoint(&mut self, by: NodeId, appointment: &Appointment) -> Result<(), Refusal> {
        self.not_removed()?;
        let (voters, mut shards) = (self.voter_nodes(), self.shards.clone().unwrap_or_default());
        if !voters.contains(&by) {
            return Err(no(Code::Unauthorised, "only a voter can propose holders of shards"));
        }
        let is_first = shards.holders.is_empty();
        if appointment.after != shards.numbered
            || appointment.candidates.len() != if is_first { SLOTS.into() } else { 1 }
            || (is_first && !self.codes())
        {
            return Err(no(Code::Conflict, "the bucket does not need these holders"));
        }
        let mut places = Vec::new();
        for (slot, candidate, grant) in &appointment.candidates {
            if !shards.vacancies(&voters, &self.policy).contains(slot) {
                return Err(no(Code::Conflict, format!("slot {slot} needs no new holder")));
            }
            let place = self.accept_holder(candidate, grant)?;
            if shards.holders.iter().any(|it| it.at.operator_id == place.operator) {
                return Err(no(Code::Unplaceable, format!("operator {} already holds shards", place.operator_name)));
            }
            let price = place.cost.price.ok_or_else(|| no(Code::Invalid, "the holder's offer has no prices"))?;
            shards.numbered = shards.numbered.saturating_add(1);
            shards.holders.push(Holder { number: shards.numbered, slot: *slot, at: place.location(), price });
            places.push(place);
        }
        // A successor costs about as much as the holder that it replaces.
        let costs = self.costs_without([None, None]).chain(places.iter().map(|it| it.cost));
        place::affordable(&self.policy, costs)?;
        for (place, (slot, ..)) in places.into_iter().zip(&appointment.candidates) {
            let before = shards.of_slot(*slot).next().filter(|_| !is_first);
            let fault = before.and_then(|it| shards.fault(it, &voters, &self.policy));
            let replaces = before.map(|it| it.at.clone()).zip(fault);
            self.record_incident(&Incident::HolderAdded { at: place.location(), replaces });
        }
        self.shards = Some(shards);
        Ok(())
    }

    fn accept_holder(&self, candidate: &Candidate, grant: &Signed<Grant>) -> Result<Place, Refusal> {
        let policy = Shards::policy(&self.policy, grant.open().map_or(0, |granted| granted.resources.disk_bytes));
        let wanted = Wanted { purpose: Shards::purpose(self.cell), policy: &policy, ..self.wanted(Role::Learn) };
        self.accept_outsider(&wanted, candidate, grant)
    }

    /// Accepts a node that becomes no member. Its statements are inside a report, so the driver has not checked their
    /// signatures.
    pub(super) fn accept_outsider(
        &self,
        wanted: &Wanted<'_>,
        candidate: &Candidate,
        grant: &Signed<Grant>,
    ) -> Result<Place, Refusal> {
        let mut envelopes = vec![grant.envelope()];
        candidate.envelopes(&mut envelopes);
        let signed = envelopes.iter().try_for_each(|it| it.check()).and_then(|()| grant.open());
        signed.map_err(|error| no(Code::Unauthorised, format!("a holder's statement is forged: {error}")))?;
        let candidate = &Candidate { credentials: self.unshown(candidate.credentials.clone()), ..candidate.clone() };
        let place = wanted.accept(candidate, grant)?;
        self.check_notice(candidate).map(|()| place)
    }

    /// Follows every change of the head.
    pub(super) fn follow_shards(&mut self) {
        let Some(mut shards) = self.shards.take() else { return };
        let voters = self.voter_nodes();
        shards.reports.retain(|node, _| voters.contains(node));
        let sizes = voters.iter().map(|voter| shards.reports.get(voter).map_or(shards.slot_bytes, |it| it.slot_bytes));
        shards.slot_bytes = vouched(sizes.collect(), voters.len()).unwrap_or(0);

        // Every voter must agree, because each relies on the shards for its own snapshots.
        let release = Some(self.releases.current().info.number).filter(|_| !self.codes());
        let has_released = |voter| release.is_some() && shards.reports.get(voter).and_then(|it| it.released) == release;
        let ended: Vec<_> = if voters.iter().all(has_released) {
            shards.holders.clone()
        } else {
            (0..SLOTS).filter_map(|slot| self.superseded(&shards, slot, &voters)).cloned().collect()
        };
        for holder in ended {
            let fault = shards.fault(&holder, &voters, &self.policy);
            if fault >= Some(HolderFault::Missing) {
                shards.dismissed.push(holder.at.node);
                shards.dismissed.drain(..shards.dismissed.len().saturating_sub(DISMISSED_MAX));
            }
            shards.holders.retain(|it| it.number != holder.number);
            self.record_incident(&Incident::HolderRemoved { at: holder.at, fault });
        }
        if shards.holders.is_empty() {
            (shards.slot_bytes, shards.reports) = Default::default();
        }
        self.shards = Some(shards);
    }

    /// Of a slot's two holders, the one that is no longer needed.
    fn superseded<'a>(&self, shards: &'a Shards, slot: u8, voters: &[NodeId]) -> Option<&'a Holder> {
        let [holder, successor] = shards.of_slot(slot).collect::<Vec<_>>()[..] else { return None };
        let confirms =
            |voter: &&NodeId| shards.reports.get(voter).is_some_and(|it| it.complete.contains(&successor.number));
        if shards.fault(successor, voters, &self.policy).is_some() {
            return Some(successor);
        }
        (voters.iter().filter(confirms).count() > voters.len() / 2).then_some(holder)
    }

    /// The ledger's replicas, with the holders of shards and the remote caches. No member's site can pass for theirs.
    pub(super) fn data_holders(&self) -> Vec<Location> {
        let with_site = |at: Location, end: &str| {
            let marks = [(RULES_OF_INDEX_2, Location::OF_SHARDS), (RULES_OF_CACHES, Location::OF_CACHE)];
            let marks = || marks.into_iter().filter(|(rules, _)| self.rules >= *rules);
            let mut name = at.site.0.as_str();
            while let Some(shorter) = marks().find_map(|(_, mark)| name.strip_suffix(mark)) {
                name = shorter;
            }
            Location { site: Site([name, end].concat()), ..at }
        };
        let holders =
            self.shards.iter().flat_map(|it| &it.holders).map(|it| with_site(it.at.clone(), Location::OF_SHARDS));
        let caches = self.cache_locations().map(|at| with_site(at, Location::OF_CACHE));
        self.members().map(|it| with_site(it.into(), "")).chain(holders).chain(caches).collect()
    }

    fn codes(&self) -> bool {
        shards::cold_after(&self.releases.current().release.env).is_some()
    }

    pub(super) fn voter_nodes(&self) -> Vec<NodeId> {
        self.members.voters().map(|it| it.node).collect()
    }
}
