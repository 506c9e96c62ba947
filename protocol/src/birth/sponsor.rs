//! The asking side of placing: from a signed release, or from a cell's need, to grants, receipts and a founded cell.
//!
//! ```text
//!   Deploy  ─ gather ─ plan ─ grant ─ store ─ found ─→ Deployed
//!   Plan    ─ gather ─ plan ─────────────────────────→ Planned
//!   Seek    ─ gather ─ plan ─ grant ─────────────────→ Found, to the cell that needs it
//!   Release ─ describe ──────────── store ───────────→ Submit, to the cell
//! ```
//!
//! A sponsor can delay, but not forge: each step is signed by whom it concerns and checked again by every member.
mod declines;
mod granting;
mod near;
mod project;
mod room;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use declines::Declines;
pub use project::Goal;
use project::{Project, Stage};

use super::wire::Message;
use crate::{
    agenda::Agenda,
    caller::{Answer, What},
    capacity::{Ask, Gates, Named},
    cell::{
        self, Barrier, Candidate, CellGenesis, Command, Description, Founder, Grant, Need, Query, Receipt, Role,
        Seeking, TenantAction,
    },
    charter::Credentials,
    command::{PlacedShown, PlanShown, Reply},
    context::Context,
    id::{CellId, ContentHash, MeshId, NodeId, OperatorId, RequestId},
    identity::{Admitted, NodeIdentity, Signed},
    internal::Wait,
    machine::{Deadline, Machine, Outbox},
    membership::{Address, GatesOf},
    placement::{self, Placing, Plan, Policy, Want},
    property::{Properties, Witness},
    reach::Place,
    record::Keyring,
    refusal::{Code, Refusal},
    resources::{Jurisdiction, Resources},
    shares::Shares,
    time::Now,
};

/// Projects under way at once; one more is refused `Full`.
const PROJECTS_MAX: usize = 1_024;
/// A jurisdiction that does not answer so long is planned without.
const GATHER_MAX: Duration = Duration::from_millis(1_500);
/// Grants that do not come so long count as a no.
const GRANT_MAX: Duration = Duration::from_secs(2);
/// Who is not in a hurry waits so many times as long for both: a link, an introduction and an answer take four round trips, which is two
/// seconds where one takes 470 ms.
const PATIENT_TIMES: u32 = 2;
/// Bytes are given so long to reach their hosts.
const STORE_MAX: Duration = Duration::from_secs(20);
/// Once a quorum has stored a release, the other nodes get this long. They fetch it in the background otherwise.
const STRAGGLERS_MAX: Duration = Duration::from_secs(2);
/// A member that has not said that it started is told again after this.
const FOUND_AGAIN: Duration = Duration::from_secs(1);
/// How often a plan is made anew after somebody said no.
const ROUNDS_MAX: u32 = 5;
/// A cell's own search for a stand-in ends after this.
const SEEK_MAX: Duration = Duration::from_secs(15);

/// Input of the sponsor.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// Somebody wants something placed.
    Start {
        /// Until when; its request is answered.
        context: Context,
        /// What.
        goal: Box<Goal>,
    },
    /// What is known of keys changed.
    Keys(Arc<Keyring>),
    /// Whom to ask in each other jurisdiction.
    Gates(Gates),
    /// Who counts: others' nodes are not asked, whoever names them.
    Counted(Admitted),
    /// Candidates, from this node's own market.
    Candidates {
        /// Which project.
        request: RequestId,
        /// Who, with addresses.
        named: Named,
    },
    /// By what these operators are members, as far as is known here.
    Introduced {
        /// Which project.
        request: RequestId,
        /// An operator that is not in it cannot show anything: everybody counts.
        credentials: BTreeMap<OperatorId, Credentials>,
    },
    /// A candidate answered: `Granted`, `Stored` or `Founded`.
    Received {
        /// Who.
        from: NodeId,
        /// What.
        message: Message,
    },
    /// The caller brought an answer.
    Called {
        /// To which project.
        call: u64,
        /// What.
        result: Result<Answer, Refusal>,
    },
}

/// Output of the sponsor.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Ask this node's own market. Answered by `Candidates`.
    AskHere {
        /// Which project.
        request: RequestId,
        /// What for.
        ask: Ask,
    },
    /// Ask this node's own register by what these are members. Answered by `Introduced`, before anything that was sent after it.
    Introduce {
        /// Which project.
        request: RequestId,
        /// Who is asked to take part.
        operators: BTreeSet<OperatorId>,
    },
    /// To a node, this one included.
    Send {
        /// To whom.
        to: NodeId,
        /// Where it was said to be.
        addresses: Vec<Address>,
        /// What.
        message: Message,
    },
    /// Bring a question to a cell; answered by `Called`.
    Call {
        /// Names the answer.
        call: u64,
        /// Until when.
        context: Context,
        /// Which cell.
        cell: CellId,
        /// What.
        what: What,
    },
    /// Bring a command to a cell; the person's request is answered.
    Submit {
        /// Whose.
        context: Context,
        /// Which cell.
        cell: CellId,
        /// What.
        command: Box<Command>,
    },
    /// To the cell that sought.
    Found {
        /// Which.
        cell: CellId,
        /// What it sought.
        need: Need,
        /// Who said yes.
        found: Option<(Candidate, Signed<Grant>)>,
    },
    /// To the person.
    Reply {
        /// Whose.
        request: RequestId,
        /// What became of it.
        result: Result<Reply, Refusal>,
    },
}

/// Where a host was said to be, and what it is asked to grant.
type Wanted = (Vec<Address>, Vec<(Role, Resources)>);

/// See the module.
#[derive(Debug)]
pub struct Sponsor {
    identity: NodeIdentity,
    mesh: MeshId,
    zone: String,
    /// Says where an app goes, in an experiment.
    placing: Option<Arc<dyn Placing>>,
    gates: BTreeMap<Jurisdiction, GatesOf>,
    admitted: Admitted,
    projects: BTreeMap<u64, Box<Project>>,
    agenda: Agenda<u64>,
    last: u64,
    keyring: Arc<Keyring>,
    shares: Arc<Shares>,
    round_trips: Arc<placement::RoundTrips>,
    /// The cell that the next goal should be near.
    near: Option<CellId>,
    declines: Declines,
    /// Why the searches that ended in this step found nobody.
    waits: BTreeMap<(CellId, Need), Vec<Wait>>,
    outbox: Outbox<Output>,
}

impl Sponsor {
    /// A sponsor on this node; hosts are named `app.tenant.zone`. Without `placing`, apps go where what ships says.
    #[must_use]
    pub fn new(identity: NodeIdentity, mesh: MeshId, zone: String, placing: Option<Arc<dyn Placing>>) -> Self {
        Self {
            identity,
            mesh,
            zone,
            placing,
            gates: BTreeMap::new(),
            admitted: Admitted::everybody(),
            projects: BTreeMap::new(),
            agenda: Agenda::default(),
            last: 0,
            keyring: Arc::default(),
            shares: Arc::default(),
            round_trips: Arc::default(),
            near: None,
            declines: Declines::default(),
            waits: BTreeMap::new(),
            outbox: Outbox::default(),
        }
    }

    /// Sets the shares and claims by which plans are made.
    pub(crate) fn steer_by(&mut self, shares: Arc<Shares>) {
        self.shares = shares;
    }

    /// What was short in the search that an [`Output::Found`] of this step answers.
    pub(crate) fn take_waits(&mut self, cell: CellId, need: &Need) -> Vec<Wait> {
        self.waits.remove(&(cell, need.clone())).unwrap_or_default()
    }

    fn start(&mut self, now: Now, context: Context, goal: Goal) {
        if self.projects.len() >= PROJECTS_MAX {
            let refusal =
                Refusal::definite(Code::Full, "too many deploys are in progress on this node; try again in a moment");
            return self.answer(&context, &goal, Err(refusal));
        }
        self.last += 1;
        let id = self.last;
        let deadline = match goal {
            Goal::Seek { .. } => now.instant + SEEK_MAX,
            Goal::Deploy { .. } | Goal::Plan { .. } | Goal::Release { .. } => context.deadline,
        };
        let context = Context { deadline, ..context };
        let mut project =
            match Project::new(now.wall, context, goal, self.mesh, self.keyring.clone(), self.admitted.clone()) {
                Ok(project) => project,
                Err(refused) => {
                    let (goal, refusal) = *refused;
                    return self.answer(&context, &goal, Err(refusal));
                }
            };
        if let Goal::Release { cell, .. } = project.goal {
            project.stage = Stage::Describing;
            let what = What::Read { barrier: Barrier::AtLeast(0), queries: vec![Query::Describe] };
            self.outbox.push(Output::Call { call: id, context, cell, what });
            self.projects.insert(id, Box::new(project));
            return self.arm(now, id, GRANT_MAX * 4);
        }
        self.projects.insert(id, Box::new(project));
        self.find_near(now, id);
    }

    /// Asks each jurisdiction that the policy names for candidates.
    fn gather(&mut self, now: Now, id: u64) {
        let (here, me) = (self.identity.certificate().jurisdiction, self.identity.node());
        let Some(project) = self.projects.get_mut(&id) else { return };
        let policy = &project.policy;
        let mut wanted: BTreeSet<Jurisdiction> = policy.home.iter().chain(&policy.away).copied().collect();
        if policy.home.is_empty() {
            wanted.extend(self.gates.keys());
            wanted.insert(here);
        }
        if let Some(law) = project.law() {
            wanted = BTreeSet::from([law]);
        }
        let (need, only) = (project.need(), project.only());
        // Of this node's too: a mere plan has no salt.
        let salt = me.0.first_chunk().map(|bytes| project.salt() ^ u64::from_le_bytes(*bytes));
        let mut pending = BTreeSet::new();
        let mut asks = Vec::new();
        for jurisdiction in wanted {
            let ask = Ask {
                jurisdiction,
                need,
                count: project.candidates_wanted(),
                salt,
                only,
                prefers: project.policy.needs,
                requires: project.policy.requires.clone(),
            };
            if jurisdiction == here {
                asks.push(Output::AskHere { request: RequestId(id), ask });
                pending.insert((here, me));
                continue;
            }
            let gates = self.gates.get(&jurisdiction).map_or(&[][..], |gates| gates.as_slice());
            for (to, addresses) in gates.iter().filter(|(gate, _)| project.may_wait_for(*gate)).take(2) {
                let context = Context { request: RequestId(id), ..project.context }.to_wire(now);
                let message = Message::Candidates { context, ask: ask.clone() };
                asks.push(Output::Send { to: *to, addresses: addresses.clone(), message });
                pending.insert((jurisdiction, *to));
            }
        }
        project.stage = Stage::Gathering { pending };
        for ask in asks {
            self.outbox.push(ask);
        }
        self.await_strangers(now, id, GATHER_MAX);
        self.plan_if_gathered(now, id);
    }

    /// Waits for nodes to which there may be no link yet.
    fn await_strangers(&mut self, now: Now, id: u64, in_a_hurry: Duration) {
        let times = if self.projects.get(&id).is_some_and(|project| project.is_urgent()) { 1 } else { PATIENT_TIMES };
        self.arm(now, id, in_a_hurry * times);
    }

    fn arm(&mut self, now: Now, id: u64, step: Duration) {
        let due = self.projects.get(&id).map(|project| {
            let at = (now.instant + step).min(project.context.deadline);
            Deadline { at, reason: "a step of placing" }
        });
        self.agenda.set(id, due);
    }

    fn on_candidates(&mut self, now: Now, from: NodeId, request: RequestId, named: Named) {
        let Some(project) = self.projects.get_mut(&request.0) else { return };
        project.gathered(now, from, named);
        self.plan_if_gathered(now, request.0);
    }

    fn plan_if_gathered(&mut self, now: Now, id: u64) {
        let Some(project) = self.projects.get(&id) else { return };
        if matches!(&project.stage, Stage::Gathering { pending } if pending.is_empty()) {
            self.plan(now, id);
        }
    }

    fn plan(&mut self, now: Now, id: u64) {
        let Some(project) = self.projects.get_mut(&id) else { return };
        project.rounds += 1;
        for operator in project.new_declines() {
            self.declines.note(operator, now.instant);
        }
        let unreliable = self.declines.unreliable(now.instant).chain(project.declined.iter().copied()).collect();
        let rebalances = project.rebalances().filter(|_| !project.makes_room());
        let steering = placement::Steering { shares: &self.shares, unreliable: &unreliable, rebalances };
        let plan = match project.plan(now, self.placing.as_deref(), steering) {
            Ok(plan) => plan,
            Err(_) if project.pass_over() => return self.gather(now, id),
            Err(unplaceable) => return self.end(id, Err(unplaceable.into())),
        };
        match &project.goal {
            Goal::Plan { .. } => {
                let mut shown = shown(&plan);
                shown.rejected.extend(project.unqualified(steering));
                let successor = project.succession(&plan).map(|(node, _)| node);
                super::preview::answer(&project.policy, &project.locality, successor, &mut shown);
                self.end(id, Ok(Reply::Planned(Box::new(shown))));
            }
            Goal::Deploy { .. } | Goal::Seek { .. } => self.ask_grants(now, id, plan),
            Goal::Release { .. } => unreachable!("a release of a living cell is placed where the cell is"),
        }
    }

    fn plan_anew(&mut self, now: Now, id: u64) {
        let Some(project) = self.projects.get(&id) else { return };
        if project.rounds < ROUNDS_MAX {
            return self.plan(now, id);
        }
        let reasons: Vec<&str> = project.exclude.values().map(String::as_str).collect();
        let detail = format!("all eligible nodes declined: {}", reasons.join("; "));
        self.end(id, Err(Refusal::definite(Code::Unplaceable, detail)));
    }

    fn granted(&mut self, now: Now, id: u64) {
        let Some(project) = self.projects.get_mut(&id) else { return };
        match &project.goal {
            Goal::Seek { .. } => {
                let found = project.found();
                self.end_seek(id, found);
            }
            Goal::Deploy { .. } => {
                let Stage::Granting { plan, .. } = &project.stage else { return };
                let placed = plan.voters.iter().chain(&plan.instances);
                let hosts = placed.map(|placed| (placed.node, placed.addresses.clone())).collect();
                self.store(now, id, hosts);
            }
            Goal::Plan { .. } | Goal::Release { .. } => {}
        }
    }

    /// Has the release's bytes put on `hosts`, and waits for their receipts.
    fn store(&mut self, now: Now, id: u64, hosts: BTreeMap<NodeId, Vec<Address>>) {
        let holder = self.identity.node();
        let Some(project) = self.projects.get_mut(&id) else { return };
        let Some((content, size_bytes)) = project.content else {
            let detail = "the release names no stored content: deploy it with the bocage CLI";
            return self.end(id, Err(Refusal::definite(Code::Unsupported, detail)));
        };
        let context = Context { request: RequestId(id), ..project.context }.to_wire(now);
        project.stage.store(hosts.keys().copied().collect());
        for (to, addresses) in hosts {
            let message = Message::Store { context, content, size_bytes, holder, demand: project.demand() };
            self.outbox.push(Output::Send { to, addresses, message });
        }
        let patience = if project.needs_no_receipts() {
            GRANT_MAX
        } else if project.policy.uses_blobs() {
            // A tree may take any time. Its transfers outlive this request, and the next one finds them done.
            project.context.deadline.since(now.instant)
        } else {
            STORE_MAX
        };
        self.arm(now, id, patience);
    }

    /// Whether a deploy in progress has asked `peer` to fetch `content` from this node.
    pub(crate) fn expects_fetch(&self, content: ContentHash, peer: NodeId) -> bool {
        self.projects.values().any(|project| {
            project.content.is_some_and(|(named, _)| named == content)
                && matches!(&project.stage, Stage::Storing { pending, .. } if pending.contains(&peer))
        })
    }

    fn on_stored(&mut self, now: Now, from: NodeId, id: u64, result: Result<Signed<Receipt>, Refusal>) {
        let Some(project) = self.projects.get_mut(&id) else { return };
        let Some((pending, receipts)) = project.stage.storing() else { return };
        if !pending.remove(&from) {
            return;
        }
        match result {
            Ok(receipt) => receipts.push(receipt),
            Err(refusal) => {
                project.exclude.insert(from, refusal.detail.clone());
                // A living cell is content with a majority; a plan for a new one is made anew.
                if matches!(project.goal, Goal::Deploy { .. }) {
                    return self.plan_anew(now, id);
                }
            }
        }
        if pending.is_empty() {
            self.stored(now, id);
        } else if project.has_quorum() {
            self.arm(now, id, STRAGGLERS_MAX);
        }
    }

    fn stored(&mut self, now: Now, id: u64) {
        let Some(project) = self.projects.get_mut(&id) else { return };
        if let Goal::Release { cell, signed } = &project.goal {
            if project.policy.uses_blobs() && !project.has_quorum() && !project.needs_no_receipts() {
                let refusal = Refusal::definite(Code::Unplaceable, "too few of the app's voters accepted the release");
                return self.end(id, Err(refusal));
            }
            let receipts = project.stage.storing().map(|(_, receipts)| std::mem::take(receipts)).unwrap_or_default();
            let command = Box::new(Command::Tenant { signed: signed.clone(), receipts });
            let (context, cell) = (project.context, *cell);
            self.forget(id);
            return self.outbox.push(Output::Submit { context, cell, command });
        }
        let Some(genesis) = project.genesis(self.mesh, now.wall) else { return };
        let genesis = Arc::new(genesis);
        let founders = project.hosts();
        project.stage = Stage::Founding {
            cell: genesis.cell(),
            genesis,
            pending: founders.keys().copied().collect(),
            founders,
            started: BTreeSet::new(),
            refused: Vec::new(),
            answered: false,
        };
        self.tell_founded(now, id);
    }

    fn tell_founded(&mut self, now: Now, id: u64) {
        let Some(project) = self.projects.get(&id) else { return };
        let Stage::Founding { genesis, founders, pending, .. } = &project.stage else { return };
        let context = Context { request: RequestId(id), ..project.context }.to_wire(now);
        let sends: Vec<Output> = founders
            .iter()
            .filter(|(to, _)| pending.contains(to))
            .map(|(to, addresses)| {
                let others = founders.iter().filter(|(node, _)| *node != to);
                let places = others.map(|(node, addresses)| Place { node: *node, addresses: addresses.clone() });
                let message =
                    Message::Found { context, genesis: Box::new((**genesis).clone()), places: Some(places.collect()) };
                Output::Send { to: *to, addresses: addresses.clone(), message }
            })
            .collect();
        for send in sends {
            self.outbox.push(send);
        }
        self.arm(now, id, FOUND_AGAIN);
    }

    fn on_founded(&mut self, from: NodeId, id: u64, result: Result<(), Refusal>) {
        let Some(project) = self.projects.get_mut(&id) else { return };
        let context = project.context;
        let Stage::Founding { cell, genesis, pending, started, refused, answered, .. } = &mut project.stage else {
            return;
        };
        if !pending.remove(&from) {
            return;
        }
        match result {
            Ok(()) => drop(started.insert(from)),
            Err(refusal) => refused.push(refusal),
        }
        let voters = genesis.voters.len();
        let is_voter = |node: &&NodeId| genesis.replica_of(**node).is_some();
        let up = started.iter().filter(is_voter).count();
        if up > voters / 2 && !*answered {
            *answered = true;
            let host = host_of(&project.app, project.tenant, &self.zone);
            let reply = Reply::Deployed { cell: *cell, genesis: Arc::clone(genesis), host };
            self.outbox.push(Output::Reply { request: context.request, result: Ok(reply) });
        }
        if pending.is_empty() {
            let answered = *answered;
            let refusal = refused.first().cloned();
            let why = || Refusal::indefinite(Code::Unreachable, "too few members started the cell");
            if !answered {
                let result = Err(refusal.unwrap_or_else(why));
                self.outbox.push(Output::Reply { request: context.request, result });
            }
            self.forget(id);
        }
    }

    fn on_called(&mut self, now: Now, id: u64, result: Result<Answer, Refusal>) {
        if self.projects.get(&id).is_some_and(|it| !matches!(it.goal, Goal::Release { .. })) {
            return self.found_near(now, id, result.ok());
        }
        let description = match result {
            Ok(Answer::Answered(answered)) => answered.answers.into_iter().find_map(|answer| match answer {
                cell::Answer::Description(description) => Some(description),
                cell::Answer::Value(_)
                | cell::Answer::Keys { .. }
                | cell::Answer::Captured(_)
                | cell::Answer::Events(_)
                | cell::Answer::Ledger(_)
                | cell::Answer::Piece(_) => None,
            }),
            Ok(Answer::Applied(_)) => None,
            Err(refusal) => return self.end(id, Err(refusal)),
        };
        let Some(description) = description else { return };
        let Some(project) = self.projects.get_mut(&id) else { return };
        if let Some(detail) = project.cannot_become(&description) {
            return self.end(id, Err(Refusal::definite(Code::Unsupported, detail)));
        }
        let members = description.members.iter().map(|member| member.node);
        let nodes = members.chain(description.leases.iter().map(|lease| lease.node));
        let hosts = nodes.map(|node| (node, Vec::new())).collect();
        // Bytes that need no receipts are offered all the same: a deploy is how a tenant brings back what all disks have lost.
        project.cell = Some(description);
        self.store(now, id, hosts);
    }

    fn on_timeout(&mut self, now: Now, id: u64) {
        let Some(project) = self.projects.get_mut(&id) else { return };
        let over = project.context.deadline <= now.instant;
        match &mut project.stage {
            Stage::Founding { answered, .. } if over => {
                let (answered, request) = (*answered, project.context.request);
                self.forget(id);
                if !answered {
                    let detail = "too few members started the cell in time; it may still come up";
                    let refusal = Refusal::indefinite(Code::Timeout, detail);
                    self.outbox.push(Output::Reply { request, result: Err(refusal) });
                }
            }
            Stage::Founding { .. } => self.tell_founded(now, id),
            _ if over => self.end(id, Err(Refusal::definite(Code::Timeout, "placement timed out; try again"))),
            Stage::Gathering { pending } => {
                pending.clear();
                self.plan(now, id);
            }
            Stage::Granting { pending, .. } => {
                let silent = std::mem::take(pending);
                let reason = |node: NodeId| (node, format!("node {} did not answer", node.short()));
                project.exclude.extend(silent.into_keys().map(reason));
                self.plan_anew(now, id);
            }
            Stage::Storing { pending, .. } => {
                let silent = std::mem::take(pending);
                let reason = |node: NodeId| (node, format!("node {} did not store the content in time", node.short()));
                project.exclude.extend(silent.into_iter().map(reason));
                match project.goal {
                    Goal::Deploy { .. } => self.plan_anew(now, id),
                    Goal::Release { .. } => self.stored(now, id),
                    Goal::Plan { .. } | Goal::Seek { .. } => {}
                }
            }
            Stage::Describing if !matches!(project.goal, Goal::Release { .. }) => self.found_near(now, id, None),
            Stage::Describing => {
                let refusal = Refusal::definite(Code::Unreachable, "cannot query the cell for its members");
                self.end(id, Err(refusal));
            }
        }
    }

    fn end(&mut self, id: u64, result: Result<Reply, Refusal>) {
        let Some(project) = self.projects.get(&id) else { return };
        let (context, goal) = (project.context, project.goal.clone());
        let result = result.map_err(|refusal| project.why_not(refusal));
        if let Goal::Seek { description, need, .. } = &goal {
            self.waits.insert((description.cell, need.clone()), project.waits());
        }
        self.return_grants(id, |_| true);
        self.forget(id);
        self.answer(&context, &goal, result);
    }

    fn answer(&mut self, context: &Context, goal: &Goal, result: Result<Reply, Refusal>) {
        self.outbox.push(match goal {
            Goal::Seek { description, need, .. } => {
                Output::Found { cell: description.cell, need: need.clone(), found: None }
            }
            Goal::Deploy { .. } | Goal::Plan { .. } | Goal::Release { .. } => {
                Output::Reply { request: context.request, result }
            }
        });
    }

    fn end_seek(&mut self, id: u64, found: Option<(Candidate, Signed<Grant>)>) {
        let Some(project) = self.projects.get(&id) else { return };
        let Goal::Seek { description, need, .. } = &project.goal else { return };
        let output = Output::Found { cell: description.cell, need: need.clone(), found };
        self.forget(id);
        self.outbox.push(output);
    }

    fn forget(&mut self, id: u64) {
        self.projects.remove(&id);
        self.agenda.set(id, None);
    }
}

impl Properties for Sponsor {
    fn properties(&self, witness: &mut dyn Witness) {
        witness.always_each("what is being placed has a deadline", self.projects.keys(), |id| self.agenda.has(id));
    }
}

impl Machine for Sponsor {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        self.waits.clear();
        match input {
            Input::Start { context, goal } => self.start(now, context, *goal),
            Input::Keys(keyring) => self.keyring = keyring,
            Input::Gates(gates) => self.gates = gates.into_iter().collect(),
            Input::Counted(admitted) => self.admitted = admitted,
            Input::Introduced { request, credentials } => {
                if let Some(project) = self.projects.get_mut(&request.0) {
                    project.credentials = credentials;
                }
            }
            Input::Candidates { request, named } => {
                self.on_candidates(now, self.identity.node(), request, named);
            }
            Input::Received { from, message } => match message {
                Message::Granted { request, result } => self.on_granted(now, from, request, result),
                Message::Stored { request, result } => self.on_stored(now, from, request.0, result),
                Message::Founded { request, result } => self.on_founded(from, request.0, result),
                Message::CandidatesFound { request, candidates, withheld } => {
                    let named = Named { candidates, withheld: withheld.unwrap_or_default() };
                    self.on_candidates(now, from, request, named);
                }
                Message::Candidates { .. } | Message::Grant { .. } | Message::Store { .. } | Message::Found { .. } => {}
            },
            Input::Called { call, result } => self.on_called(now, call, result),
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        self.waits.clear();
        while let Some(id) = self.agenda.pop_due(now) {
            self.on_timeout(now, id);
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.agenda.first()
    }
}

/// The self-certifying host of an app.
#[must_use]
pub fn host_of(app: &str, tenant: crate::id::TenantId, zone: &str) -> String {
    format!("{app}.{tenant}.{zone}")
}

fn shown(plan: &Plan) -> PlanShown {
    let placed = |role: &'static str, placed: &placement::Placed| PlacedShown {
        role,
        node: placed.node,
        operator: placed.standing.operator,
        operator_name: placed.operator_name.clone(),
        jurisdiction: placed.standing.jurisdiction,
        site: placed.standing.site.clone(),
        why: placed.why.clone(),
    };
    let voters = plan.voters.iter().map(|one| placed("voter", one));
    let instances = plan.instances.iter().map(|one| placed("instance", one));
    PlanShown {
        placed: voters.chain(instances).collect(),
        grade: plan.grade,
        price_per_hour: plan.price_per_hour,
        currency: plan.currency,
        instance_prices: plan.instances.iter().map(|it| it.price_per_hour).collect(),
        rejected: plan.rejected.iter().map(|(node, reason)| (*node, reason.to_string())).collect(),
    }
}

#[cfg(test)]
mod tests;
