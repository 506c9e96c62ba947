//! What befalls the world: each fault of the [timeline](crate::timeline) begins, touches something, and heals.
//!
//! Faults overlap. One befalls a machine whether its process runs or not, and the end of one ends no other: how a node is follows from
//! all faults that hold it.
use bocage_protocol::{command::Command, departure, random::Seed};

use super::{Event, MILLI, SECOND, WORLD, Waiting, World, watch::ASK_MAX, wishes::Wish};
use crate::{
    host::{Host, State},
    network::Cutting,
    report::{FaultShown, Property},
    scenario::{self, Select, What},
    seating::{Place, Seating},
    timeline::{self, Due, REPLACED_MS, Timeline},
};

/// A fault of this run.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) due: Due,
    /// Nodes that it lasts on, in the order of their numbers.
    holds: Vec<u32>,
    pub(super) began: Option<u64>,
    pub(super) healed: Option<u64>,
    /// As [`FaultShown::touched`], but for what the network counts while it lasts.
    pub(super) touched: u64,
}

impl Fault {
    /// Whether a node that comes later stands on the side that is cut off, and on the other.
    pub(super) fn sides(&self, seating: &Seating, number: u32, place: &Place) -> (bool, bool) {
        let spec = &self.due.spec;
        let who = seating.names(&spec.who, number, place);
        (who, spec.from.as_ref().map_or(!who, |from| seating.names(from, number, place)))
    }

    /// Whether somebody who looks on sees it: random ones are too many, but while they last.
    pub(super) const fn is_shown(&self) -> bool {
        self.due.declared || self.is_active()
    }

    pub(super) const fn is_active(&self) -> bool {
        self.began.is_some() && self.healed.is_none()
    }

    /// From when until when it has troubled the world, as of `at`.
    pub(super) fn unrest(&self, at: u64) -> Option<(u64, u64)> {
        let (began, spec) = (self.began?, &self.due.spec);
        let over = if spec.what.heals() { self.healed.unwrap_or(at) } else { began };
        Some((began, over + spec.back_s * SECOND))
    }

    fn holds(&self, node: u32) -> bool {
        self.holds.binary_search(&node).is_ok()
    }

    /// Whether it befalls a node now, as far as that is known: by its name in the scenario, or because it is held down.
    pub(super) fn befalls(&self, seating: &Seating, number: u32, place: &Place) -> bool {
        match self.due.spec.what {
            What::Crowd
            | What::Join
            | What::Amend
            | What::RecoverApps
            | What::BadRelease
            | What::Redeploy
            | What::Launch => false,
            what if what.is_a_wish() => false,
            _ => self.is_active() && (seating.names(&self.due.spec.who, number, place) || self.holds(number)),
        }
    }
}

impl World {
    /// Puts the timeline on the calendar.
    pub(super) fn plan_faults(&mut self) {
        let Timeline { faults, lines } = Timeline::new(&self.scenario, &self.population.seating, self.seed);
        self.lines = lines;
        for (fault, due) in (0..).zip(faults) {
            self.queue.push(self.at + due.after, WORLD, Event::Fault { fault });
            self.faults.push(Fault { due, holds: Vec::new(), began: None, healed: None, touched: 0 });
        }
    }

    /// Begins a fault that is not on the timeline, because its node was not known before.
    pub(super) fn add_fault(&mut self, spec: scenario::Fault) {
        let number = u32::try_from(self.faults.len()).expect("faults are fewer than numbers");
        let (line, stream) = (self.lines.len(), self.seed.split_for("added fault", &number.to_be_bytes()));
        self.lines.push(FaultShown { what: spec.what, at_s: spec.at_s, is_churn: false, touched: 0 });
        let (after, lasts) = (spec.at_s * SECOND, spec.for_s.map(|seconds| seconds * SECOND));
        let due = Due { spec, after, lasts, line, declared: false, stream };
        self.faults.push(Fault { due, holds: Vec::new(), began: None, healed: None, touched: 0 });
        self.fault(number);
    }

    /// What befell the world.
    pub(crate) fn faults_shown(&self) -> Vec<FaultShown> {
        let mut lines = self.lines.clone();
        self.touched_by_each().for_each(|(fault, touched)| lines[fault.due.line].touched += touched);
        lines
    }

    /// Each fault with all that it has touched so far.
    pub(super) fn touched_by_each(&self) -> impl Iterator<Item = (&Fault, u64)> {
        self.faults.iter().enumerate().map(|(number, fault)| (fault, fault.touched + self.network.touched(number)))
    }

    /// The declared faults of a kind that last now.
    pub(super) fn lasting(&self, what: What) -> impl Iterator<Item = &Fault> {
        let declared = self.faults.iter().take_while(|fault| fault.due.declared);
        declared.filter(move |fault| fault.due.spec.what == what && fault.is_active())
    }

    /// Those of them that hold a node.
    fn holding(&self, what: What, node: u32) -> impl Iterator<Item = &Fault> {
        self.lasting(what).filter(move |fault| fault.holds(node))
    }

    /// A node has felt them, if there are any.
    pub(super) fn touch(&mut self, what: What, node: u32) -> bool {
        let numbers: Vec<usize> = self.holding(what, node).map(|fault| fault.due.line).collect();
        for number in &numbers {
            self.faults[*number].touched += 1;
        }
        !numbers.is_empty()
    }

    /// Those selected among the machines that there are, by number.
    pub(super) fn selected(&self, select: &Select, stream: Seed) -> Vec<u32> {
        self.selected_among(|host| host.state != State::Gone, select, stream)
    }

    fn selected_among(&self, among: fn(&Host) -> bool, select: &Select, stream: Seed) -> Vec<u32> {
        let matches = |node: &u32| self.population.seating.matches(select, *node, self.network.place(*node));
        let there = (0..).zip(&self.hosts).filter(|(_, host)| among(host)).map(|(node, _)| node);
        timeline::drawn(there.filter(matches).collect(), select, stream)
    }

    pub(super) fn fault(&mut self, number: u32) {
        if self.healed.is_some() {
            return;
        }
        let fault = &mut self.faults[number as usize];
        fault.began = Some(self.at);
        let due = fault.due.clone();
        let touched = self.befall(number, &due);
        self.faults[number as usize].touched += touched;
        self.is_amiss_now();
        if let Some(lasts) = due.lasts {
            self.queue.push(self.at + lasts, WORLD, Event::Heal { fault: number });
        }
    }

    /// Does it; what it has touched by that. Others touch something when somebody feels them.
    fn befall(&mut self, number: u32, due: &Due) -> u64 {
        let Due { ref spec, stream, .. } = *due;
        let chosen = match spec.what {
            What::RecoverApps => return self.recover_apps(number),
            What::Move => return spec.to.as_ref().map_or(0, |to| self.move_all(to)),
            What::Scale => return spec.instances.map_or(0, |instances| self.scale_all(instances)),
            What::Remove => return self.remove_all(),
            What::Redeploy => return self.redeploy_all(&self.selected(&spec.who, stream)),
            What::Launch => return self.launch_all(spec.tenants, &self.selected(&spec.who, stream)),
            What::Join => return self.join(&self.selected(&spec.who, stream), stream),
            What::Exclude => return self.exclude(&self.selected(&spec.who, stream)),
            What::Amend => return self.amend(&self.selected(&spec.who, stream)),
            What::Cut => return self.cut(number, spec, stream),
            What::Crowd => return self.crowd(stream),
            What::Delay => {
                let (from, to) = self.both_sides(spec, stream);
                self.network.delay_between(number as usize, from, to, spec.delay_ms * MILLI);
                self.pace_flows();
                return 0;
            }
            // These need a process; and chance would be wasted on a machine that is down anyway.
            What::Stall | What::Drain | What::Revoke | What::Recover => {
                self.selected_among(Host::runs, &spec.who, stream)
            }
            // A model of churn has drawn for places, whoever stands there by now.
            What::Power if !due.declared => {
                let node = spec.who.node.map(|node| self.in_place_of(node));
                self.selected(&Select { node, ..spec.who.clone() }, stream)
            }
            _ if spec.who.any.is_some() => self.selected_among(Host::runs, &spec.who, stream),
            _ => self.selected(&spec.who, stream),
        };
        self.faults[number as usize].holds.clone_from(&chosen);
        match spec.what {
            What::Loss => {
                self.network.lose(number as usize, self.marked(&chosen), spec.per_mille);
                self.pace_flows();
            }
            What::Throttle => {
                self.network.throttle(number as usize, self.marked(&chosen), spec.mbit, self.at);
                self.pace_flows();
            }
            What::Blackout => self.run_on_battery(number, &chosen, spec.battery_s.unwrap_or_default(), stream),
            What::BadRelease => self.wish_all(Wish::Release),
            What::Slow | What::FailSync | What::DiskFull => chosen.iter().for_each(|node| self.bear(spec.what, *node)),
            _ => {
                self.strike(number, due, &chosen);
                return chosen.len() as u64;
            }
        }
        0
    }

    /// Does what is felt at once.
    fn strike(&mut self, number: u32, due: &Due, nodes: &[u32]) {
        match due.spec.what {
            What::Drain => self.drain(nodes),
            What::Revoke => self.revoke(nodes),
            What::Recover => self.recover(nodes),
            What::Fire => self.faults[number as usize].holds = self.burn(number, nodes),
            _ => nodes.iter().for_each(|node| self.strike_node(number, due, *node)),
        }
    }

    fn strike_node(&mut self, number: u32, due: &Due, node: u32) {
        let Due { ref spec, stream, .. } = *due;
        match spec.what {
            What::Crash => self.keep_down(number, node, false),
            What::Power => self.keep_down(number, node, true),
            What::Wipe => {
                self.keep_down(number, node, false);
                self.lose_disk(node);
                let host = self.host(node);
                host.disk.wipe();
                host.content.clear();
                let id = host.id;
                self.checks.eviction.wiped(id);
                self.apps.iter_mut().for_each(|app| app.recoveries.lines.wiped(node));
                self.deaths.forgotten_by(node);
                self.wipe_volumes(node);
            }
            What::Rot => {
                self.keep_down(number, node, false);
                self.lose_disk(node);
                let mut rng = stream.split_for("rot", &node.to_be_bytes()).rng();
                let host = self.host(node);
                host.disk.rot(&mut rng);
                host.rotten = true;
            }
            What::Stall => self.stall(node, due.lasts.unwrap_or_default()),
            What::ClockJump => self.set_clock(node, spec.by_ms.map_or(0, i64::from)),
            What::Leave => self.leave(node),
            What::Replace => self.replace(node, stream),
            other => unreachable!("{other:?} does not strike one node"),
        }
    }

    /// A node is as the faults of a kind say that hold it now: the worst of them counts.
    fn bear(&mut self, what: What, node: u32) {
        let worst = self.holding(what, node).map(|fault| fault.due.spec.slow_us).max();
        match what {
            What::Slow => self.slow_down(node, worst.unwrap_or(0) * 1_000),
            What::FailSync => self.host(node).disk.failing = worst.is_some(),
            What::DiskFull => self.host(node).disk.full = worst.is_some(),
            other => unreachable!("nobody bears {other:?}"),
        }
    }

    /// A newcomer finds the place as it was left: it starts no sooner than the other would have, and bears what is named for the place.
    fn replace(&mut self, node: u32, stream: Seed) {
        self.leave(node);
        let place = *self.network.place(node);
        let new = self.settle(place);
        if self.is_excluded(&place) {
            self.key_dies(new);
        }
        self.host(node).heir = Some(new);
        self.host(new).kept_down = std::mem::take(&mut self.host(node).kept_down);
        for fault in self.faults.iter_mut().take_while(|fault| fault.due.declared) {
            let scenario::Fault { what, ref who, .. } = fault.due.spec;
            let is_borne = matches!(what, What::Slow | What::FailSync | What::DiskFull | What::BadRelease);
            if is_borne && fault.is_active() && self.population.seating.names(who, new, &place) {
                fault.holds.push(new);
            }
        }
        for what in [What::Slow, What::FailSync, What::DiskFull] {
            self.bear(what, new);
        }
        let [least, most] = REPLACED_MS;
        let after = least * MILLI + stream.split_for("start", &node.to_be_bytes()).rng().below((most - least) * MILLI);
        self.queue.push(self.at + after, new, Event::Start);
    }

    /// For each node, whether it is one of these.
    fn marked(&self, nodes: &[u32]) -> Vec<bool> {
        let mut marked = vec![false; self.hosts.len()];
        for node in nodes {
            marked[*node as usize] = true;
        }
        marked
    }

    fn drain(&mut self, nodes: &[u32]) {
        let order = departure::Order { within: departure::DRAIN_MAX, as_crash: false };
        for node in nodes {
            self.host(*node).drained_until = Some(u64::MAX);
            self.ask(*node, Waiting::Told, None, Command::Drain(Some(order)), ASK_MAX);
        }
    }

    /// It was drained long enough: what does it still hold?
    fn end_drain(&mut self, mut nodes: Vec<u32>) {
        nodes.retain(|node| self.holding(What::Drain, *node).next().is_none());
        for node in &nodes {
            let host = &mut self.hosts[*node as usize];
            (host.drained_until, host.owed_an_undrain) = (Some(self.at), true);
        }
        for node in nodes.iter().filter(|node| self.runs(**node)).copied().collect::<Vec<_>>() {
            self.ask(node, Waiting::Drained, None, Command::Drained, ASK_MAX);
            self.undrain(node);
        }
    }

    /// Its operator says so at each start of the node, until he has an answer.
    pub(super) fn undrain(&mut self, node: u32) {
        if self.runs(node) && self.holding(What::Drain, node).next().is_none() {
            self.ask(node, Waiting::Undrained, None, Command::Drain(None), ASK_MAX);
        }
    }

    pub(super) fn leave(&mut self, node: u32) {
        self.end_process(node, true);
        self.lose_disk(node);
        let host = self.host(node);
        host.state = State::Gone;
        host.disk.wipe();
        host.content.clear();
        self.wipe_volumes(node);
        self.witness_is_lost(node);
    }

    /// What a node alone holds is lost to the mesh.
    pub(super) fn lose_disk(&mut self, node: u32) {
        self.host(node).has_lost_a_disk = true;
        self.lose_unshared(node);
        self.lose_papers(node);
    }

    /// It goes on by itself, with everything else at the latest.
    fn stall(&mut self, node: u32, lasts: u64) {
        let over = self.stood.map_or(u64::MAX, |stood| stood + self.scenario.duration_s * SECOND);
        let until = (self.at + lasts).min(over.max(self.at));
        if until <= self.hosts[node as usize].stalled_until {
            return;
        }
        let lasts = until - self.at;
        let host = self.host(node);
        (host.stalled_until, host.disturbed_at) = (until, until);
        let peers: Vec<u32> = self.host(node).peers.iter().copied().collect();
        for peer in peers {
            let epoch = self.network.link(node, peer).epoch;
            let noticed = self.network.silence_noticed();
            if noticed < lasts {
                self.queue.push(self.at + noticed, peer, Event::LinkLost { peer: node, epoch });
                self.queue.push(until, node, Event::LinkLost { peer, epoch });
            }
        }
    }

    fn cut(&mut self, number: u32, spec: &scenario::Fault, stream: Seed) -> u64 {
        let (from, to) = self.both_sides(spec, stream);
        self.cut_began = self.cut_began.or(Some(self.at));
        let part = (spec.part_per_mille > 0).then(|| (stream.split("part").rng().next(), spec.part_per_mille));
        let pairs = self.network.cut(number as usize, Cutting { from, to, one_way: spec.one_way, part });
        self.silence(&pairs);
        if let Some([cut, _]) = spec.flaps_ms {
            self.queue.push(self.at + cut * MILLI, WORLD, Event::Flap { fault: number, pauses: true });
        }
        pairs.len() as u64
    }

    /// A cut that flaps begins to let everything through, or to cut again.
    pub(super) fn flap(&mut self, number: u32, pauses: bool) {
        let fault = &self.faults[number as usize];
        let (true, Some([cut, whole])) = (fault.is_active(), fault.due.spec.flaps_ms) else { return };
        let pairs = self.network.flap(number as usize, pauses);
        self.is_amiss_now();
        if !pauses {
            self.silence(&pairs);
            self.faults[number as usize].touched += pairs.len() as u64;
        }
        let lasts = if pauses { whole } else { cut };
        self.queue.push(self.at + lasts * MILLI, WORLD, Event::Flap { fault: number, pauses: !pauses });
    }

    /// What a fault did to the network is over; it has touched what the network counted.
    fn mend_network(&mut self, number: u32) {
        self.faults[number as usize].touched += self.network.touched(number as usize);
        self.network.heal(number as usize, self.at);
        self.pace_flows();
    }

    fn end_delay(&mut self, number: u32) {
        for (_, host) in (0..).zip(&mut self.hosts).filter(|(node, _)| self.network.lateness(*node) > 0) {
            host.disturbed_at = host.disturbed_at.max(self.at);
        }
        self.mend_network(number);
    }

    /// Who stands on which side of what lies between nodes.
    fn both_sides(&self, spec: &scenario::Fault, stream: Seed) -> (Vec<bool>, Vec<bool>) {
        let from = self.marked(&self.selected(&spec.who, stream));
        let to = match &spec.from {
            Some(other) => self.marked(&self.selected(other, stream)),
            None => from.iter().map(|inside| !inside).collect(),
        };
        (from, to)
    }

    /// A dial came to nothing because of cuts: they touched something.
    pub(super) fn cut_touches(&mut self, a: u32, b: u32) {
        for fault in self.network.cuts_between(a, b) {
            self.faults[fault].touched += 1;
        }
    }

    pub(super) fn heal(&mut self, number: u32) {
        let fault = &mut self.faults[number as usize];
        if !fault.is_active() {
            return;
        }
        fault.healed = Some(self.at);
        let holds = std::mem::take(&mut fault.holds);
        let (what, by_ms) = (fault.due.spec.what, fault.due.spec.by_ms.map_or(0, i64::from));
        self.is_amiss_now();
        match what {
            What::Cut | What::Loss => {
                self.mend_network(number);
                self.last_cut_at = self.at;
                if self.network.is_whole() {
                    self.cut_began = None;
                }
            }
            What::Delay => self.end_delay(number),
            What::Throttle => self.mend_network(number),
            What::Slow | What::FailSync | What::DiskFull => holds.iter().for_each(|node| self.bear(what, *node)),
            What::ClockJump => self.set_clocks_back(&holds, by_ms),
            What::Crash | What::Power | What::Wipe | What::Rot | What::Blackout | What::Fire => {
                self.let_go_by_sites(number, &holds);
            }
            What::Crowd => self.crowd_changes(),
            What::Drain => self.end_drain(holds),
            What::BadRelease if self.lasting(what).next().is_none() => self.wish_all(Wish::Release),
            What::BadRelease
            | What::Stall
            | What::Replace
            | What::Leave
            | What::Revoke
            | What::Recover
            | What::Join
            | What::Exclude
            | What::Amend
            | What::RecoverApps
            | What::Move
            | What::Scale
            | What::Remove
            | What::Redeploy
            | What::Launch => {}
        }
    }

    /// The time of faults is over: everything heals. What was declared and touched nothing is told.
    pub(super) fn heal_all(&mut self) {
        for number in 0..u32::try_from(self.faults.len()).expect("faults are fewer than numbers") {
            self.heal(number);
        }
        for what in timeline::idle(&self.faults_shown(), &self.scenario) {
            self.violated(Property::Fault, None, what);
        }
        for node in self.all_nodes() {
            if self.hosts[node as usize].state == State::Down {
                self.queue.push(self.at, node, Event::Start);
            }
        }
        self.healed = Some(self.at);
        self.observer.iter_mut().for_each(|observer| observer.healed = self.at);
        // Each app is to show that it takes writes.
        if self.scenario.workload.think_ms * MILLI > self.soon() {
            self.call_back(self.soon(), self.seed.split("healed"));
        }
    }
}
