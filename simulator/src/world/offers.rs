//! Offers that change, and when which node hears of it; and what else honest nodes come to know or hold against others.
use bocage_protocol::{
    cell::Description,
    command::Command,
    id::NodeId,
    membership::Liveness,
    notice::Notice,
    record::{Kind, Scope},
};

use super::{Bug, MILLI, SECOND, Waiting, World, watch::ASK_MAX};
use crate::{
    check::{attribution::Readers, offers::Spread},
    measure::{Measures, Samples, ms, ratio},
    policy,
    report::Property,
    scenario::What,
};

/// A node's offer changes no sooner again: the first change has reached all whom it will reach soon.
const APART: u64 = 2 * SECOND;

/// After a node came back, from wherever, verdicts against it may stand for so long.
pub(crate) const WELL_AFTER: u64 = 15 * SECOND;

/// And for so many times the delay between jurisdictions.
const WELL_CROSSINGS: u64 = 30;

/// Those of another detector for so long: serf tries its dead twice a minute.
const WELL_FOR_OTHERS_AFTER: u64 = 120 * SECOND;

/// Who takes longer for each step may fall behind by seconds, and is not well.
const WELL_SLOW_MAX: u64 = SECOND / 100;

/// Nor is one whose frames a fault holds up for longer, one way.
const WELL_LATE_MAX: u64 = SECOND / 4;

/// Who was well for so long is no reason to change a cell.
const STEADY_AFTER: u64 = 60 * SECOND;

/// A contradiction is named within this.
const NAMED_WITHIN: u64 = 20 * SECOND;

/// An offer that changed, on its way.
#[derive(Debug)]
pub(super) struct OfferChange {
    node: u32,
    at: u64,
    /// The record that says so, once it was seen.
    record: Option<u32>,
}

impl World {
    /// The size and price that the scenario gives a node.
    pub(super) fn terms(&self, node: u32) -> bocage_protocol::command::Terms {
        self.population.seating.terms(self.network.place(node))
    }

    pub(super) fn change_offer(&mut self) {
        let mut nodes = self.honest();
        let late = self.tally.offers.iter().rev().take_while(|change| change.at + APART > self.at);
        let just_now: Vec<u32> = late.map(|change| change.node).collect();
        nodes.retain(|node| !just_now.contains(node));
        let Some(node) = self.streams.runtime.index(nodes.len()).map(|index| nodes[index]) else { return };
        let mut terms = self.terms(node);
        terms.price.cpu_core_hour += 1 + self.streams.runtime.below(1_000_000);
        let law = self.network.place(node).jurisdiction;
        let mut listeners = self.honest();
        listeners.retain(|other| *other != node && self.network.place(*other).jurisdiction == law);
        let change = OfferChange { node, at: self.at, record: None };
        self.checks.offers.changed(self.at, self.tally.offers.len(), node, listeners.into_iter());
        self.tally.offers.push(change);
        self.ask(node, Waiting::Offered, None, Command::Offer(Some(terms)), ASK_MAX);
    }

    /// A frame brought these records to a node.
    pub(super) fn carried_to(&mut self, node: u32, carried: &[u32]) {
        for record in carried {
            let seen = &mut self.memo.records[*record as usize];
            let is_new = !std::mem::replace(&mut seen.arrived, true);
            if is_new && seen.kind == Kind::OFFER {
                let hosts = &self.hosts;
                let signed = |change: &OfferChange| hosts[change.node as usize].id.0 == seen.signer.0;
                let mut open = self.tally.offers.iter_mut().rev().take(64).filter(|change| change.record.is_none());
                if let Some(change) = open.find(|change| signed(change)) {
                    change.record = Some(*record);
                }
            }
        }
        let honest = self.liars.is_honest(node);
        for record in carried {
            self.tally.payloads += 1;
            if !self.host(node).records.insert(*record) {
                continue;
            }
            self.tally.payloads_new += 1;
            let seen = self.memo.records[*record as usize];
            if seen.kind == Kind::OFFER {
                self.offer_known(node, NodeId(seen.signer.0), *record);
            }
            if honest
                && self.liars.are_there()
                && let Some(signer) = self.numbers.get(&NodeId(seen.signer.0))
            {
                let spreads =
                    [Scope::Mesh, Scope::Jurisdiction(self.network.place(node).jurisdiction)].contains(&seen.scope);
                let readers =
                    if spreads { Readers::All } else { Readers::One { node, life: self.hosts[node as usize].life } };
                self.checks.attribution.arrived(self.at, readers, (seen.slot, seen.order), *record, *signer);
            }
        }
    }

    fn offer_known(&mut self, node: u32, signer: NodeId, record: u32) {
        let at = self.at;
        let Some(signer) = self.numbers.get(&signer).copied() else { return };
        // What comes later says what came before, too.
        let says = |change: &OfferChange| change.node == signer && change.record.is_some_and(|known| known <= record);
        let Some(index) = self.tally.offers.iter().rposition(says) else { return };
        self.checks.offers.came(at, index, node);
    }

    pub(super) fn offer_spreads(&self) -> impl Iterator<Item = Spread> {
        self.checks.offers.spreads(self.at, |node| self.runs(node) && self.is_member(node))
    }

    pub(super) fn measure_offers(&self, measures: &mut Measures) {
        let mut known = Samples::default();
        self.offer_spreads().for_each(|spread| known.add(spread.took));
        measures.note("offer_known_99_p50_ms", known.percentile_ms(500));
        measures.note("offer_known_99_max_ms", known.percentile_ms(1_000));
        measures.note("offer_changes_known_within_1s", ratio(known.within(SECOND) as u64, known.len() as u64));
        let offers = &self.checks.offers;
        measures.note("honest_offers_p99_ms", offers.p99_ns().map(ms));
        if let Some(quiet) = self.quiet_p99_ns {
            measures.note("quiet_offers_p99_ms", Some(ms(quiet)));
            let (pairs, in_time) = offers.in_time(2 * quiet);
            measures.note("honest_offers_in_time", ratio(in_time, pairs));
        }
        let known: Vec<bool> =
            self.liars.targets.iter().filter_map(|target| offers.eclipsed(self.at, *target)).collect();
        measures.note("eclipsed", ratio(known.iter().map(|eclipsed| u64::from(*eclipsed)).sum(), known.len() as u64));
        let (attribution, honest) = (&self.checks.attribution, self.honest());
        let pairs = attribution.contradicted() * honest.len() as u64;
        measures.note("contradictions_known_to", ratio(attribution.named_by(&honest), pairs));
    }

    /// See `check::offers`.
    pub(crate) fn offers_p99_ns(&self) -> Option<u64> {
        self.checks.offers.p99_ns()
    }

    /// Whether a node is honest, a member whose key counts, runs, and has done so undisturbed for some time.
    pub(super) fn is_well(&self, node: u32, undisturbed: u64) -> bool {
        let host = &self.hosts[node as usize];
        self.liars.is_honest(node)
            && self.is_member(node)
            && !host.clock.has_jumped()
            && !host.is_outvoted
            && host.slow <= WELL_SLOW_MAX
            && self.lateness(node) <= WELL_LATE_MAX
            && self.network.is_whole()
            && host.disturbed_at + undisturbed <= self.at
            && self.last_cut_at + undisturbed <= self.at
            && self.can_be_dialled(node)
    }

    /// Whether nobody may count a node as down any more, nor it anybody.
    fn is_above_suspicion(&self, node: u32) -> bool {
        let is_ours = self.scenario.knobs.detector.get_ref() == policy::SHIPPED;
        // What was before the mesh stood excuses nothing.
        let since_it_stood = self.at - self.stood.unwrap_or(self.at);
        // Through a relay abroad a link takes many crossings to make.
        let ours = WELL_AFTER + WELL_CROSSINGS * self.scenario.network.delay_ms * MILLI;
        self.is_well(node, if is_ours { ours } else { since_it_stood.clamp(WELL_AFTER, WELL_FOR_OTHERS_AFTER) })
    }

    /// An honest node noticed something about another.
    pub(super) fn noticed_of(&mut self, by: u32, notice: &Notice) {
        if !self.liars.is_honest(by) {
            return;
        }
        match notice {
            Notice::Verdict { about, state } if self.scenario.check.eviction => {
                let Some(about) = self.numbers.get(about).copied() else { return };
                let well = self.stood.is_some() && self.is_above_suspicion(about) && self.is_above_suspicion(by);
                let found = self.checks.eviction.counted(by, about, *state != Liveness::Alive, well);
                self.note(Property::Eviction, Some(by), found);
            }
            Notice::Contradiction { .. } | Notice::Contradicted { .. } if self.bug == Some(Bug::BlindEye) => {}
            Notice::Contradiction { signer } | Notice::Contradicted { node: signer } => {
                let against = self.numbers.get(signer).copied();
                if let Some(against) = against {
                    self.checks.attribution.named(by, against);
                }
                if self.scenario.check.blame {
                    let honest = against.is_some_and(|against| self.liars.is_honest(against));
                    let found = self.checks.blame.proven(against, honest);
                    self.note(Property::Blame, Some(by), found);
                }
            }
            Notice::ClockOff { .. } if self.lasting(What::ClockJump).next().is_some() => {
                self.host(by).is_outvoted = true;
            }
            Notice::PeerUp(_) => {
                if let Some(began) = self.host(by).rejoining.take() {
                    let (at, took, law) = (self.at, self.at - began, self.network.place(by).jurisdiction);
                    self.tally.rejoins.add(took);
                    self.observer.iter_mut().for_each(|observer| observer.sample_of(at, "rejoin_ms", took, by, law));
                }
            }
            _ => {}
        }
    }

    /// Verdicts that stand against honest nodes.
    pub(super) fn look_at_verdicts(&mut self) {
        self.plant_injustice();
        if !self.scenario.check.eviction {
            return;
        }
        let mut eviction = std::mem::take(&mut self.checks.eviction);
        let found = eviction.look(|node| self.is_above_suspicion(node));
        self.checks.eviction = eviction;
        for (by, what) in found {
            self.violated(Property::Eviction, Some(by), what);
        }
    }

    /// Planted bugs: node 0 is told that node 1 is down, or holds a proof against it.
    fn plant_injustice(&mut self) {
        let Some(victim) = self.hosts.get(1).map(|host| host.id) else { return };
        let notice = match self.bug {
            Some(Bug::FalseQuorum) => Notice::Verdict { about: victim, state: Liveness::Down },
            Some(Bug::FalseProof) => Notice::Contradiction { signer: victim },
            _ => return,
        };
        self.noticed_of(0, &notice);
    }

    pub(super) fn described_to_eviction(&mut self, description: &Description) -> Result<(), String> {
        let mut eviction = std::mem::take(&mut self.checks.eviction);
        let drained = |node: u32| {
            self.hosts[node as usize].drained_until.is_some_and(|until| until.saturating_add(STEADY_AFTER) > self.at)
        };
        let app = self.by_cell.get(&description.cell).map(|app| &self.apps[*app as usize]);
        let left = |node: u32| {
            app.is_some_and(|app| self.may_move_from(app, node))
                || self.sheds_excess(description, node)
                || self.may_lose_volume(description.cell, node)
                || self.makes_room(description.cell, node)
        };
        let steady = |node: NodeId| {
            let number = self.numbers.get(&node).copied().filter(|_| self.stood.is_some());
            number.is_some_and(|node| self.is_well(node, STEADY_AFTER) && !drained(node) && !left(node))
        };
        let found = eviction.described(description, steady);
        self.checks.eviction = eviction;
        found
    }

    pub(super) fn end_attribution(&mut self) {
        if !self.scenario.check.attribution {
            return;
        }
        for (node, what) in self.checks.attribution.ended(self.at.saturating_sub(NAMED_WITHIN)) {
            self.violated(Property::Attribution, Some(node), what);
        }
    }
}
