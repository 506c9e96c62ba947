//! Content stores and runtimes: bytes that go from host to host, instances that start and stop.
use bocage_protocol::{
    id::{NodeId, TransferId},
    io::{Content, ContentKind, Input, InstanceChange, Order, TransferFault},
};

use super::{Event, InstanceTurn, MILLI, UnderWay, WORLD, World};
use crate::{host::Running, network::Flow};

/// Starting an instance takes so long: compiling, mostly.
const START_MS: [u64; 2] = [30, 120];

/// Stopping one.
const STOP_MS: u64 = 5;

impl World {
    pub(super) fn transfer(&mut self, node: u32, id: TransferId, from: NodeId, what: &Content) {
        let life = self.hosts[node as usize].life;
        let giver = self.numbers.get(&from).copied();
        let (result, after) = self.fetched(node, giver, what);
        let from = giver.unwrap_or(node);
        let from_life = self.hosts[from as usize].life;
        let bytes = result.as_ref().ok().filter(|_| from != node && self.network.is_a_flow(from, node));
        let shared = bytes.map(|bytes| bytes.len() as u64);
        let hand_over = what.kind == ContentKind::Snapshot;
        let slot = self.transfers.put(UnderWay { id, from, from_life, hand_over, hash: what.hash, result });
        if let Some(size_bytes) = shared {
            let flow = Flow::new(from, node, life, slot, self.scenario.disk.sync_us[1] * 1_000);
            self.network.begin_flow(self.at, size_bytes, flow);
            return self.plan_flows();
        }
        self.queue.push(self.at + after, node, Event::Transferred { life, slot });
    }

    /// A fault has changed what the network carries.
    pub(super) fn pace_flows(&mut self) {
        self.network.pace_flows(self.at);
        self.plan_flows();
    }

    /// The next flow ends then, unless something changes before.
    fn plan_flows(&mut self) {
        if let Some((at, ticket)) = self.network.next_flow() {
            self.queue.push(at.max(self.at), WORLD, Event::FlowEnds { ticket });
        }
    }

    pub(super) fn flow_ends(&mut self, ticket: u32) {
        if !self.network.flows_since(ticket) {
            return;
        }
        for flow in self.network.ended_flows(self.at) {
            let Flow { to, life, slot, then, .. } = flow;
            self.queue.push(self.at + then, to, Event::Transferred { life, slot });
        }
        self.plan_flows();
    }

    /// Flows end that a cut parts, or the death of a node.
    pub(super) fn break_flows(&mut self, died: Option<u32>, silently: bool) {
        let broken = self.network.broken_flows(self.at, died);
        for Flow { to, life, slot, .. } in broken.iter().copied() {
            let result = Err(TransferFault::Broken("the link went down".into()));
            let under_way = UnderWay { result, ..self.transfers.take(slot) };
            let slot = self.transfers.put(under_way);
            let noticed = self.network.death_noticed(silently);
            self.queue.push(self.at + noticed, to, Event::Transferred { life, slot });
        }
        if !broken.is_empty() {
            self.plan_flows();
        }
    }

    /// What will come of a transfer if nothing befalls it, and when.
    fn fetched(
        &mut self,
        node: u32,
        giver: Option<u32>,
        what: &Content,
    ) -> (Result<bocage_protocol::codec::Blob, TransferFault>, u64) {
        let Some(giver) = giver else { return (Err(TransferFault::NotThere), MILLI) };
        let bytes = self.hosts[giver as usize].content.get(&what.hash).cloned();
        if giver == node {
            return (bytes.ok_or(TransferFault::NotThere), MILLI / 10);
        }
        if !self.runs(giver) || !self.network.linked(node, giver) {
            return (Err(TransferFault::Broken("no answer".into())), self.network.dial_max());
        }
        let size_bytes = bytes.as_ref().map_or(0, |bytes| bytes.len() as u64);
        let takes = self.network.transfer_time(giver, node, size_bytes.min(what.size_bytes_max));
        match bytes {
            None => (Err(TransferFault::NotThere), takes),
            Some(_) if size_bytes > what.size_bytes_max => (Err(TransferFault::TooLong), takes),
            Some(bytes) => (Ok(bytes), takes + self.scenario.disk.sync_us[1] * 1_000),
        }
    }

    pub(super) fn transferred(&mut self, node: u32, life: u32, slot: u32) {
        let UnderWay { id, from, from_life, hand_over, hash, mut result } = self.transfers.take(slot);
        if self.hosts[node as usize].life != life {
            return;
        }
        let broken = self.hosts[from as usize].life != from_life || !self.network.linked(node, from);
        if from != node && broken && result.is_ok() {
            result = Err(TransferFault::Broken("the link went down".into()));
        }
        if let Ok(bytes) = &result {
            self.host(node).content.insert(hash, bytes.clone());
            self.tally.count("transfers");
            if let Some(observer) = self.observer.as_mut().filter(|_| from != node) {
                observer.fetched(self.network.place(node).jurisdiction, bytes.len() as u64);
            }
        }
        let result = result.map(|bytes| hand_over.then_some(bytes));
        self.give(node, Input::Transferred { id, result });
    }

    pub(super) fn run_order(&mut self, node: u32, order: Order) {
        self.control_order(node, &order);
        let life = self.hosts[node as usize].life;
        match order {
            Order::Reconcile(_) => {}
            Order::Seal(order) => self.seal(node, &order),
            Order::Start(start) => {
                self.starts_with_secrets(node, &start);
                let (id, generation, release) = (start.instance, start.generation, Some(start.release));
                let bad = self.is_bad_here(node, &start);
                let component = start.workload.stored().map(|(hash, _)| hash);
                let instances = &mut self.host(node).instances;
                if instances.get(&id).is_some_and(|running| running.generation > generation) {
                    return;
                }
                let serves = instances.get(&id).is_some_and(|running| running.serves);
                let parked = instances.get(&id).is_some_and(|running| running.parked);
                let running = Running { generation, component, serves, parked };
                instances.insert(id, running);
                let [least, most] = START_MS;
                let after = least * MILLI + self.streams.runtime.below((most - least) * MILLI);
                self.instance_later(node, after, InstanceTurn { life, id, generation, release, bad });
            }
            Order::Park { instance, generation } => {
                self.tally.count("instances_parked");
                self.host(node)
                    .instances
                    .insert(instance, Running { generation, component: None, serves: false, parked: true });
            }
            Order::Stop { instance, generation } => {
                let instances = &mut self.host(node).instances;
                if instances.get(&instance).is_some_and(|running| running.generation > generation) {
                    return;
                }
                instances.remove(&instance);
                let turn = InstanceTurn { life, id: instance, generation, release: None, bad: false };
                self.instance_later(node, STOP_MS * MILLI, turn);
            }
        }
    }

    fn instance_later(&mut self, node: u32, after: u64, turn: InstanceTurn) {
        self.queue.push(self.at + after, node, Event::Instance(Box::new(turn)));
    }

    pub(super) fn instance(&mut self, node: u32, turn: &InstanceTurn) {
        let InstanceTurn { life, id, generation, release, bad } = *turn;
        if self.host(node).life != life {
            return;
        }
        let bad = release.is_some_and(|release| self.end_start(node, id.cell, release, bad));
        let host = self.host(node);
        let mut change = InstanceChange::Stopped;
        if let Some(release) = release {
            let Some(running) = host.instances.get_mut(&id).filter(|running| running.generation == generation) else {
                return;
            };
            // If a new release fails, the parked one serves again.
            running.serves |= std::mem::take(&mut running.parked);
            let here = running.component.is_some_and(|hash| host.content.contains_key(&hash));
            let why = if bad { "it traps when it starts" } else { "its bytes are not in the content store" };
            change = if here && !bad {
                running.serves = true;
                InstanceChange::Started(release)
            } else {
                InstanceChange::Failed { release, why: why.to_owned() }
            };
        }
        let started = matches!(change, InstanceChange::Started(_));
        self.tally.count(if started { "instances_started" } else { "instances_stopped_or_failed" });
        self.give(node, Input::Instance { id, generation, change });
    }
}
