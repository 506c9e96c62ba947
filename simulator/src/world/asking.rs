//! What people, clients and the world itself ask of nodes, and who waits for each reply.
use std::time::Duration;

use bocage_protocol::{
    command::{Command, Reply},
    context::Context,
    id::{OpId, RequestId, TraceId},
    io::Input,
    refusal::{Code, Refusal},
};

use super::{Beat, Event, SECOND, WORLD, World, recovering::Rescue, redeploy::Redeploy, wishes::Said};

/// A person waits so much longer than the node was given.
const GRACE: u64 = SECOND / 2;

/// Who waits for a reply.
#[derive(Clone, Copy, Debug)]
pub(super) enum Waiting {
    Deploy { app: u32 },
    Resolve { client: u32, ticket: u32 },
    Guest { client: u32, ticket: u32 },
    Control(super::control::Handle),
    Events(super::control::Handle),
    Errand(super::control::Handle),
    Volume(super::volumes::Asked),
    Offered,
    Drained,
    Undrained,
    Described,
    View,
    Counter { app: u32 },
    Keys { app: u32 },
    Shared { app: u32, write: i64 },
    Holders { app: u32 },
    SecretSet { app: u32 },
    Wished(Said),
    Redeployed(Redeploy),
    Launched { launch: usize },
    Visited,
    Searched { app: u32 },
    Same { app: u32 },
    Reckoned { asked_at: u64 },
    Told,
    Word { death: u32 },
    Cast { ballot: usize },
    Roll,
    Left(Rescue),
    Recovered(Rescue),
}

impl World {
    /// Gives a command to a node, whose reply is waited for.
    pub(super) fn ask(&mut self, node: u32, waiting: Waiting, op: Option<OpId>, command: Command, at_most: Duration) {
        self.requests += 1;
        let request = RequestId(self.requests);
        let deadline = self.hosts[node as usize].clock.now(self.at).instant + at_most;
        let mut trace = [0; 16];
        trace[8..].copy_from_slice(&self.requests.to_be_bytes());
        let context = Context { op, request, tenant: None, trace: TraceId(trace), deadline };
        self.waiting.insert((node, request), waiting);
        self.give(node, Input::Command { context, command: Box::new(command) });
    }

    /// The same for a person, who does not wait for ever for a node that has died: he takes silence for a refusal.
    pub(super) fn ask_in_time(
        &mut self,
        node: u32,
        waiting: Waiting,
        op: Option<OpId>,
        command: Command,
        at_most: Duration,
    ) {
        let unanswered = Beat::Unanswered { node, request: RequestId(self.requests + 1) };
        self.queue.push(self.at + at_most.as_secs() * SECOND + GRACE, WORLD, Event::Beat(unanswered));
        self.ask(node, waiting, op, command, at_most);
    }

    /// He has waited long enough, if he still does.
    pub(super) fn wait_no_longer(&mut self, node: u32, request: RequestId) {
        if let Some(waiting) = self.waiting.remove(&(node, request)) {
            self.tally.count("requests_unanswered");
            self.answered(node, waiting, Err(Refusal::indefinite(Code::Timeout, "the node did not answer")));
        }
    }

    /// A reply came to whoever waits for it.
    pub(super) fn answered(&mut self, node: u32, waiting: Waiting, result: Result<Reply, Refusal>) {
        match waiting {
            Waiting::Deploy { app } => self.deployed(app, result),
            Waiting::Resolve { client, ticket } => self.resolved(client, ticket, result),
            Waiting::Guest { client, ticket } => self.guest_answered(client, ticket, result),
            Waiting::Control(handle) => self.control_answered(handle, result),
            Waiting::Events(handle) => self.post_events(handle, &result),
            Waiting::Errand(handle) => self.end_errand(handle, result),
            Waiting::Volume(asked) => self.volume_answered(node, asked, result),
            Waiting::Offered => {}
            Waiting::Drained => self.drained(node, result),
            Waiting::Undrained => self.host(node).owed_an_undrain &= result.is_err(),
            Waiting::Word { death } if result.is_ok() => self.deaths.taken(death),
            Waiting::Told | Waiting::Word { .. } => {
                if let Err(refusal) = result {
                    self.tally.remark("an operator's word refused", &refusal.detail);
                }
            }
            Waiting::Described => self.described(node, result),
            Waiting::View => self.viewed(node, result),
            Waiting::Counter { app } => self.counter_read(app, result),
            Waiting::Keys { app } => self.keys_read(app, result),
            Waiting::Shared { app, write } => self.shared(app, write, result),
            Waiting::Holders { app } => self.holders(node, app, result),
            Waiting::SecretSet { app } => self.secret_set(app, &result),
            Waiting::Wished(said) => self.wished(said, &result),
            Waiting::Redeployed(script) => self.redeployed(script, result),
            Waiting::Launched { launch } => self.launched(launch, result),
            Waiting::Visited => self.visited(node, result),
            Waiting::Searched { app } => self.searched(node, app, &result),
            Waiting::Same { app } => self.compared(app, node, result),
            Waiting::Reckoned { asked_at } => self.reckoned(node, asked_at, result),
            Waiting::Cast { ballot } => self.was_cast(node, ballot, &result),
            Waiting::Roll => self.roll_shown(node, result),
            Waiting::Left(rescue) => self.surveyed(node, rescue, result),
            Waiting::Recovered(rescue) => self.recovered(rescue, result),
        }
    }
}
