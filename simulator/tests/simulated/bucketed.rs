//! Nodes that also do a daemon's part for a bucket or a cache. Scenarios have neither, so one is deployed beside the app.

use std::{collections::VecDeque, time::Duration};

use bocage_protocol::{
    capacity::{Admission, Capabilities},
    cell::{
        self, Description, HostAction, HostReport, Release, TenantAction,
        fixture::{self, Party},
    },
    command::{Command, Reply},
    config::Config,
    context::Context,
    id::RequestId,
    identity::NodeIdentity,
    io::{Input, Output},
    machine::{Deadline, Machine},
    metering::{Order, Schedule},
    node::Node,
    random::Seed,
    store::Boot,
    time::{Instant, Now},
};
use bocage_simulator::Daemon;

const SCHEDULE: Schedule = Schedule { round: Duration::from_secs(10), period: Duration::from_secs(20) };
/// The requests above this are the test's own.
const OWN: u64 = 1 << 63;

/// What a node does about the bucket, every two seconds.
pub(crate) trait Part: Default + Send + 'static {
    fn configure(_: &mut Release) {}

    fn look(&mut self, me: &NodeIdentity, app: &Description, now: Now) -> Option<Vec<Command>>;
}

pub(crate) struct Bucketed<P> {
    node: Node,
    identity: NodeIdentity,
    part: P,
    outputs: VecDeque<Output>,
    requests: u64,
    next_look: Instant,
}

pub(crate) fn tenant() -> Party {
    Party::tenant("victim")
}

pub(crate) fn report(by: &NodeIdentity, app: &Description, action: HostAction) -> Command {
    let report = by.seal(&HostReport { cell: app.cell, line: app.line, action });
    Command::Submit { cell: app.cell, command: cell::Command::Report(report).into() }
}

impl<P: Part> Bucketed<P> {
    fn drain(&mut self, now: Now, mut commands: Vec<Command>) {
        if self.next_look <= now.instant {
            self.next_look = now.instant + Duration::from_secs(2);
            commands.push(Command::Cells(None));
        }
        loop {
            while let Some(output) = self.node.poll_output() {
                match output {
                    Output::Reply { request, result: Ok(Reply::Cells(apps)) } if request.0 > OWN => {
                        let buckets = apps.iter().filter(|app| app.tenant == tenant().tenant_id());
                        commands.extend(buckets.filter_map(|app| self.part.look(&self.identity, app, now)).flatten());
                    }
                    Output::Reply { request, .. } if request.0 > OWN => {}
                    other => self.outputs.push_back(other),
                }
            }
            let Some(command) = commands.pop().map(Box::new) else { return };
            self.requests += 1;
            let context = Context::until(RequestId(OWN + self.requests), now.instant + Duration::from_secs(2));
            self.node.handle_input(now, Input::Command { context, command });
        }
    }

    /// With the content of the scenario's app.
    fn deploy_bucket(input: &Input, now: Now) -> Option<Command> {
        let Input::Command { command, .. } = input else { return None };
        let Command::Deploy { release, .. } = &**command else { return None };
        let TenantAction::Release(mut release) = release.open().ok()?.action else { return None };
        release.policy.needs = Some(Capabilities::COMPONENT | Capabilities::BUCKET);
        P::configure(&mut release);
        let release = tenant().sign(None, fixture::op("deploy", 1), now.wall, TenantAction::Release(release));
        Some(Command::Deploy { tenant: tenant().signed_genesis(), successions: Vec::new(), release })
    }
}

impl<P: Part> Daemon for Bucketed<P> {
    fn open(config: Config, seed: Seed, boot: Boot, now: Now) -> Self {
        let (identity, (part, outputs, requests)) = (config.identity.clone(), Default::default());
        let node = Node::open(config, seed, boot, now);
        let mut this = Self { node, identity, part, outputs, requests, next_look: now.instant };
        let capabilities =
            Capabilities::COMPONENT | Capabilities::BUCKET | Capabilities::SHARDS | Capabilities::REMOTE_CACHE;
        let offer = Admission { capabilities, ..Admission::default() };
        this.drain(now, vec![Command::Meter(Order::Start(SCHEDULE)), Command::Admit(offer.into())]);
        this
    }
}

impl<P: Part> Machine for Bucketed<P> {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        let bucket = Self::deploy_bucket(&input, now);
        self.node.handle_input(now, input);
        self.drain(now, Vec::from_iter(bucket));
    }

    fn handle_timeout(&mut self, now: Now) {
        self.node.handle_timeout(now);
        self.drain(now, Vec::new());
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        let own = Deadline { at: self.next_look, reason: "the daemon looks at its cells" };
        Some(self.node.poll_timeout().filter(|it| it.at < own.at).unwrap_or(own))
    }
}
