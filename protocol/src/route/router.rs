//! Keeps the table: from cells that have a replica here, from what voters of other cells say, from bindings that gossip
//! carries.
//!
//! An edge that is asked for an unknown host looks for its binding and subscribes to a voter, which sends an `Update` now
//! and on each change. A subscription lasts [`SUBSCRIPTION`] and is renewed at half of it.
mod apps;
mod behind;
mod claims;
mod known;
mod lines;
mod ownership;
mod properties;
mod serving;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use self::known::Known;
pub use self::ownership::{DomainClaim, Ingress};
use super::{
    bindings::{Bindings, News},
    claimed::Claimed,
    names::Names,
    table::RouteDelta,
    wire::{Binding, Message, Update},
};
use crate::{
    agenda::Agenda,
    cell::{Description, InstanceState, Told},
    codec::Blob,
    context::Context,
    flat::FlatMap,
    id::{CellId, InstanceId, NodeId, RequestId, TenantId},
    internal::cache::Cache,
    machine::{Deadline, Machine, Outbox},
    membership::Draft,
    placement::HttpPolicy,
    record::{Kind, Shared, lifetime_max},
    refusal::{Code, Refusal},
    resources::Jurisdiction,
    ties::Ties,
    time::{Instant, Now},
};

/// How long a voter sends updates after it was asked to. Who loses the link to a voter asks again at once, so this only bounds
/// how long a voter remembers who went away.
const SUBSCRIPTION: Duration = Duration::from_mins(5);
/// Subscribers of one cell; of more, the one that asked first is forgotten.
const SUBSCRIBERS_MAX: usize = 4_096;
/// Cells of others that are followed; of more, the one resolved longest ago is forgotten.
const FOLLOWED_MAX: usize = 4_096;
/// Edges that wait for hosts; one more is refused.
const WAITING_MAX: usize = 4_096;
/// A binding lives so long and is renewed at half of it by the leader.
const BINDING_LIFETIME: Duration = lifetime_max(Kind::BINDING);
/// A host without a binding is looked for so long: a fresh one may still be on its way.
const RESOLVE_MAX: Duration = Duration::from_secs(3);
/// A voter that did not answer a subscription is followed by the next one.
const SUBSCRIBE_AGAIN: Duration = Duration::from_secs(1);
/// A cell that never answered is asked for so long after the last request for its app.
const UNANSWERED_MAX: Duration = Duration::from_secs(30);

/// Input of the router.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A cell with a replica here says how it is.
    Described(Arc<Description>),
    /// What a cell's replica here said last is to be kept so.
    Told {
        /// Of which cell.
        cell: CellId,
        /// The same as before.
        told: Told,
    },
    /// A cell's replica here is gone.
    Closed(CellId),
    /// A binding came or is void.
    Learned(Shared),
    /// A binding is void.
    Expired(Shared),
    /// Another router says something.
    Received {
        /// Who.
        from: NodeId,
        /// What.
        message: Message,
    },
    /// An edge asks for a host.
    Resolve {
        /// Until when; its request is answered.
        context: Context,
        /// Lower case, without port.
        host: String,
    },
    /// A call wants to know who votes in a cell.
    Locate(CellId),
    /// Whose each short name is from now on.
    Named(BTreeMap<String, TenantId>),
    /// What this node has said may count no more: it has a new certificate, or its clock was far ahead.
    SayAnew,
    /// The driver's part in routing.
    Ingress(Ingress),
    /// A peer can be sent to.
    PeerUp(NodeId),
    /// It cannot.
    PeerDown(NodeId),
    /// Measured.
    RoundTrip(NodeId, Duration),
    /// An instance on this node serves, or no longer.
    Serving {
        /// Which.
        instance: InstanceId,
        /// It does.
        running: bool,
    },
}

/// Output of the router.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// To another router.
    Send {
        /// Where.
        to: NodeId,
        /// What.
        message: Message,
    },
    /// A link to this node is about to be needed. It stands in this jurisdiction.
    Stands {
        /// Who.
        peer: NodeId,
        /// Where.
        law: Jurisdiction,
    },
    /// Requests for an app go to this node, or for none any longer.
    Want {
        /// Where an instance is.
        peer: NodeId,
        /// Whether a link to it is wanted.
        wanted: bool,
    },
    /// What the edge may route.
    Serve(RouteDelta),
    /// Who votes there and who leads: for the caller.
    Located {
        /// Which cell.
        cell: CellId,
        /// Nodes.
        voters: Vec<NodeId>,
        /// Who leads.
        leader: Option<NodeId>,
    },
    /// A voter elsewhere has news: for leases of that cell.
    News(CellId),
    /// This cell and another claim one domain. Only after [`Input::Ingress`].
    Contested(CellId),
    /// Somebody asked who votes there, and no binding says: none has come yet, or the app has ended.
    Unbound(CellId),
    /// A binding says that a cell with a replica here is on another line: a later one, an earlier one, or one of the same number.
    OtherLine {
        /// Which cell.
        cell: CellId,
        /// Which line.
        line: u64,
        /// Who votes there, as it says.
        nodes: Vec<NodeId>,
    },
    /// A cell seems to have gone on without its replica here, or does so no more.
    Behind {
        /// Which cell.
        cell: CellId,
        /// It does.
        is_behind: bool,
    },
    /// Make this known, once: what is to stand longer is said again.
    Say(Draft),
    /// Write down what this node remembers; `None`: forget it.
    Keep {
        /// Under which key.
        key: Blob,
        /// What.
        value: Option<Blob>,
    },
    /// The host is in the table now, or not to be found.
    Resolved {
        /// Whose.
        request: RequestId,
        /// Why not.
        result: Result<(), Refusal>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    Subscribe(CellId),
    Publish(CellId),
    Doubt(CellId),
    Waiting(u64),
}

#[derive(Debug)]
struct Waiting {
    context: Context,
    host: String,
    until: Instant,
}

/// See the module.
#[derive(Debug)]
pub struct Router {
    me: NodeId,
    law: Jurisdiction,
    zone: String,
    apps: BTreeMap<CellId, Box<Known>>,
    bindings: Bindings,
    claimed: Claimed,
    /// Domains that several apps claim.
    contested: BTreeSet<String>,
    /// `None` until the driver gives [`Input::Ingress`].
    is_public: Option<bool>,
    names: Names,
    subscribers: BTreeMap<CellId, BTreeMap<NodeId, Instant>>,
    waiting: BTreeMap<u64, Waiting>,
    last_waiting: u64,
    /// The bindings that a cell which this node leads was last made known by: their hash.
    published: BTreeMap<CellId, blake3::Hash>,
    /// Cells with a replica here that a binding puts on another line: how long after it was told so last it is told again.
    doubts: BTreeMap<CellId, Duration>,
    /// Nodes of instances to which a link is wanted.
    ties: Ties,
    serving: BTreeSet<InstanceId>,
    peers: FlatMap<NodeId, Option<Duration>>,
    agenda: Agenda<Due>,
    outbox: Outbox<Output>,
}

impl Router {
    /// A router on node `me` under this law, in a mesh whose self-certifying hosts end in `zone`, with what it kept.
    #[must_use]
    pub fn open(me: NodeId, law: Jurisdiction, zone: String, keyed: &BTreeMap<Blob, Blob>) -> Self {
        Self {
            me,
            law,
            names: Names::new(zone.clone()),
            zone,
            apps: BTreeMap::new(),
            bindings: Bindings::default(),
            claimed: Claimed::open(keyed),
            contested: BTreeSet::new(),
            is_public: None,
            subscribers: BTreeMap::new(),
            waiting: BTreeMap::new(),
            last_waiting: 0,
            published: BTreeMap::new(),
            doubts: BTreeMap::new(),
            ties: Ties::default(),
            serving: BTreeSet::new(),
            peers: FlatMap::default(),
            agenda: Agenda::default(),
            outbox: Outbox::default(),
        }
    }

    fn update_of(&self, description: &Description) -> Update {
        let running = |lease: &&crate::cell::LeaseInfo| lease.state == InstanceState::Running;
        let remote = description.leases.iter().filter(|lease| !description.policy.is_home(lease.jurisdiction));
        let remote: Vec<u64> = remote.filter(running).map(|lease| lease.instance.number).collect();
        Update {
            cell: description.cell,
            line: description.line,
            rank: description.rank(),
            instances: description
                .leases
                .iter()
                .filter(running)
                .map(|lease| (lease.instance, lease.generation, lease.node))
                .collect(),
            voters: description.voters().collect(),
            leader: description.leader,
            hosts: self.hosts(description),
            removed: description.removed.is_some(),
            stopped: (description.policy.scale.max == 0).then_some(true),
            http: http_of(description),
            remote: (!remote.is_empty()).then_some(remote),
        }
    }

    /// Who serves an app, as far as known. Many cells with a replica here sleep, so theirs is worked out when it is asked for.
    fn update(&self, known: &Known) -> Option<Update> {
        known.believed().map(|told| self.update_of(&told.read())).or_else(|| known.heard.as_deref().cloned())
    }

    /// Whether neither a replica nor a binding says that a cell has begun. It may never, and its tenant deploy again: so until then it has no
    /// name and no host here, as on all other nodes (`docs/design/placement.md`).
    fn is_unborn(&self, update: &Update) -> bool {
        !update.has_begun() && self.bindings.of_cell(update.cell).next().is_none()
    }

    fn on_described(&mut self, now: Now, description: &Arc<Description>) {
        let cell = description.cell;
        let went_on = self.went_on_without(description);
        if let Some(known) = self.apps.get_mut(&cell).filter(|known| known.is_behind && went_on.is_some()) {
            known.local = Some(Told::Whole(Arc::clone(description)));
            return self.located(cell);
        }
        let update = self.update_of(description);
        let before = self.apps.get(&cell).and_then(|known| self.update(known));
        let was_on = before.as_ref().map(|before| before.line);
        let was_behind = self.end_behind(cell);
        let known = self.known(cell, description.tenant, &description.app);
        known.tenant = description.tenant;
        known.app.clone_from(&description.app);
        let is_news = |before: Update| {
            before.has_begun() != update.has_begun() || Update { rank: update.rank, ..before } != update
        };
        let changed = was_behind || before.is_none_or(is_news);
        let is_new_here = known.local.is_none() || was_on != Some(update.line);
        (known.local, known.heard, known.given_up_at) = (Some(Told::Whole(Arc::clone(description))), None, None);
        self.agenda.set(Due::Subscribe(cell), None);
        if changed {
            self.located(cell);
            self.serve(cell);
            self.tell_subscribers(now, cell, &update);
        }
        if description.leader == Some(self.me) {
            self.publish(now, description, false);
        }
        if is_new_here {
            self.doubt_line(now, cell);
        }
        if let Some(binding) = went_on {
            self.leave_behind(now, description, &binding);
        }
    }

    fn known(&mut self, cell: CellId, tenant: TenantId, app: &str) -> &mut Known {
        self.apps.entry(cell).or_insert_with(|| Box::new(Known::new(tenant, app)))
    }

    fn tell_subscribers(&mut self, now: Now, cell: CellId, update: &Update) {
        let Some(subscribers) = self.subscribers.get_mut(&cell) else { return };
        subscribers.retain(|_, until| now.instant < *until);
        for to in subscribers.keys() {
            self.outbox.push(Output::Send { to: *to, message: Message::Update(update.clone()) });
        }
    }

    fn located(&mut self, cell: CellId) {
        let Some(known) = self.apps.get(&cell) else { return };
        let here = known.local.as_ref().map(Told::read);
        let (voters, leader) = match here.filter(|here| !known.is_behind || self.has_an_instance(here)) {
            Some(here) => (here.voters().collect(), here.leader),
            None => (known.voters().to_vec(), known.heard.as_ref().and_then(|update| update.leader)),
        };
        if !voters.is_empty() {
            self.outbox.push(Output::Located { cell, voters, leader });
        }
    }

    fn answer_waiting(&mut self, hosts: &[impl AsRef<str>]) {
        let is_served = |waiting: &Waiting| hosts.iter().any(|host| host.as_ref() == waiting.host);
        let served: Vec<u64> =
            self.waiting.iter().filter(|(_, waiting)| is_served(waiting)).map(|(id, _)| *id).collect();
        for id in served {
            self.resolved(id, Ok(()));
        }
    }

    fn resolved(&mut self, id: u64, result: Result<(), Refusal>) {
        self.agenda.set(Due::Waiting(id), None);
        if let Some(waiting) = self.waiting.remove(&id) {
            self.outbox.push(Output::Resolved { request: waiting.context.request, result });
        }
    }

    fn resolve(&mut self, now: Now, context: Context, host: &str) {
        let host = self.names.certifying(host);
        let request = context.request;
        let serves = |known: &Known| known.served.as_ref().is_some_and(|r| r.hosts.iter().any(|it| **it == *host));
        if let Some((cell, known)) = self.apps.iter().find(|(_, known)| serves(known)) {
            // An edge asks for what it has when no instance answers. While a voter is being asked, the next one is anyway.
            if known.asked == 0 && known.subscribed_at.is_some_and(|at| now.instant.since(at) >= SUBSCRIBE_AGAIN) {
                self.subscribe(now, *cell);
            }
            return self.outbox.push(Output::Resolved { request, result: Ok(()) });
        }
        if self.waiting.len() >= WAITING_MAX {
            let detail = format!("{WAITING_MAX} requests for unknown hostnames are pending; try again in a moment");
            let result = Err(Refusal::definite(Code::Full, detail));
            return self.outbox.push(Output::Resolved { request, result });
        }
        self.last_waiting += 1;
        let id = self.last_waiting;
        let until = context.deadline.min(now.instant + RESOLVE_MAX);
        let owner = self.names.owning(&host);
        // Made-up subdomains of an app that is routed must not cause subscriptions.
        let is_routed = |cell| owner != host && self.apps.get(&cell).is_some_and(|known| known.served.is_some());
        let binding = self.bindings.of_host(&owner).filter(|binding| !is_routed(binding.cell));
        self.waiting.insert(id, Waiting { context, host, until });
        self.agenda.set(Due::Waiting(id), Some(Deadline { at: until, reason: "a host is not found" }));
        if let Some(binding) = binding {
            self.follow_for_a_request(now, &binding);
        }
    }

    /// A cut would else have every edge that was once asked for an app beyond it look for that app's nodes until it heals.
    fn follow_for_a_request(&mut self, now: Now, binding: &Binding) {
        // Another tenant's binding may have named this cell first.
        let is_misnamed = |known: &Known| known.local.is_none() && known.tenant != binding.tenant;
        if self.apps.get(&binding.cell).is_some_and(|it| is_misnamed(it))
            && self.bindings.signed_of(binding.cell, binding.tenant).is_some()
        {
            self.unfollow(binding.cell);
        }
        let may_give_up = self.apps.get(&binding.cell).is_none_or(|known| known.given_up_at.is_some());
        self.keep_following(binding.cell);
        self.follow(now, binding);
        if let Some(known) = self.apps.get_mut(&binding.cell).filter(|_| may_give_up) {
            known.given_up_at = Some(now.instant + UNANSWERED_MAX);
        }
    }

    /// Why a host is not served here. That an app cannot be reached is not that there is none: caches and crawlers believe a 404.
    fn unresolved(&self, host: &str) -> Refusal {
        let has_answered =
            |cell| self.apps.get(&cell).is_some_and(|known| known.local.is_some() || known.heard.is_some());
        match self.bindings.of_host(&self.names.owning(host)).filter(|binding| !has_answered(binding.cell)) {
            Some(binding) => {
                let detail = format!("no node of {} is reachable; try again, or use another edge", binding.app);
                Refusal::definite(Code::Unreachable, detail)
            }
            None => Refusal::definite(Code::NotFound, format!("no app serves {host} in this mesh")),
        }
    }

    /// Follows the cell of a binding from now on.
    fn follow(&mut self, now: Now, binding: &Binding) {
        let tenant = self.apps.get(&binding.cell).map_or(binding.tenant, |known| known.tenant);
        let signed = self.bindings.signed_of(binding.cell, tenant).map(|(_, signed)| signed);
        let binding = signed.as_deref().unwrap_or(binding);
        if self.apps.len() >= FOLLOWED_MAX && !self.apps.contains_key(&binding.cell) {
            let oldest = self
                .apps
                .iter()
                .filter(|(_, known)| known.local.is_none())
                .min_by_key(|(_, known)| known.subscribed_at);
            if let Some(oldest) = oldest.map(|(cell, _)| *cell) {
                self.unfollow(oldest);
            }
        }
        // In a cut only those on this side can be asked, and all are asked in turn: they come first.
        let (near, far): (Vec<_>, Vec<_>) = binding.voters.iter().partition(|(_, law)| *law == self.law);
        let known = self.known(binding.cell, binding.tenant, &binding.app);
        if !known.is_followed() {
            return;
        }
        // An end that a recovery undid is none: there may be news again.
        known.heard = known.heard.take().filter(|heard| !heard.removed);
        known.voters = near.into_iter().chain(far).map(|(node, _)| node).collect();
        self.located(binding.cell);
        self.subscribe(now, binding.cell);
    }

    /// A cell is not given up, however long it is silent. False if it is not followed.
    fn keep_following(&mut self, cell: CellId) -> bool {
        self.apps.get_mut(&cell).map(|known| known.given_up_at = None).is_some()
    }

    fn unfollow(&mut self, cell: CellId) {
        self.agenda.set(Due::Subscribe(cell), None);
        if self.apps.remove(&cell).is_some_and(|known| known.served.is_some()) {
            self.outbox.push(Output::Serve(RouteDelta::Remove(cell)));
        }
        self.want_instances(cell, None);
    }

    /// Nobody here says how the cell is any more: a voter elsewhere is asked, by this router and by all who followed it here.
    fn on_closed(&mut self, now: Now, cell: CellId) {
        self.dismiss_subscribers(cell);
        let last = self.apps.get(&cell).and_then(|known| self.update(known));
        let was_behind = self.end_behind(cell);
        if last.as_ref().is_some_and(|last| last.removed || self.is_unborn(last)) {
            return self.unfollow(cell);
        }
        let binding = self.bindings.of_cell(cell).next();
        let named = binding.map(|binding| binding.voters.iter().map(|(node, _)| *node).collect());
        let Some(known) = self.apps.get_mut(&cell) else { return };
        (known.asked, known.heard_at) = (0, now.instant);
        known.voters = named.or_else(|| Some(last.as_ref()?.voters.clone())).unwrap_or_default();
        (known.local, known.heard) = (None, last.map(Box::new));
        if was_behind {
            self.located(cell);
        }
        self.subscribe(now, cell);
    }

    fn dismiss_subscribers(&mut self, cell: CellId) {
        for to in self.subscribers.remove(&cell).unwrap_or_default().into_keys() {
            self.outbox.push(Output::Send { to, message: Message::Unknown { cell } });
        }
    }

    fn subscribe(&mut self, now: Now, cell: CellId) {
        let has_news = |known: &&mut Box<Known>| known.is_followed() && !known.has_ended();
        let Some(known) = self.apps.get_mut(&cell).filter(has_news) else { return };
        if known.given_up_at.is_some_and(|at| at <= now.instant) {
            return self.unfollow(cell);
        }
        let fell_back = known.fall_back();
        if known.asked == 0 {
            known.first = known.voters().iter().position(|voter| self.peers.contains_key(voter)).unwrap_or(0);
        }
        let at = (known.first + known.asked).checked_rem(known.voters().len());
        let Some(to) = at.and_then(|at| known.voters().get(at)).copied() else { return };
        known.asked += 1;
        known.subscribed_at = Some(now.instant);
        self.say_where(cell, to);
        self.outbox.push(Output::Send { to, message: Message::Subscribe { cell } });
        let deadline = Deadline { at: now.instant + SUBSCRIBE_AGAIN, reason: "a voter did not answer" };
        self.agenda.set(Due::Subscribe(cell), Some(deadline));
        if fell_back {
            self.located(cell);
        }
    }

    /// Of a node that a cell's binding names, and to which there is no link: where it is to be looked for.
    fn say_where(&mut self, cell: CellId, peer: NodeId) {
        if peer == self.me || self.peers.contains_key(&peer) {
            return;
        }
        let binding = self.bindings.of_cell(cell).next().or_else(|| self.bindings.deleted.of_cell(cell));
        let named = binding.iter().flat_map(|binding| &binding.voters).find(|(node, _)| *node == peer);
        if let Some((_, law)) = named {
            self.outbox.push(Output::Stands { peer, law: *law });
        }
    }

    fn on_update(&mut self, now: Now, from: NodeId, update: Update) {
        let cell = update.cell;
        let Some(known) = self.apps.get_mut(&cell).filter(|known| known.is_followed()) else { return };
        if !(known.voters().contains(&from) || known.voters.contains(&from)) {
            return;
        }
        // Counts are not proven: one that nobody stands by any more must not outrank all others for ever.
        let standing = known.heard.as_deref().filter(|_| now.instant.since(known.heard_at) < SUBSCRIPTION);
        let older = standing.filter(|before| (update.line, update.rank) < (before.line, before.rank));
        // A voter counts what it applied when it last had news: without any, the same news may come with an older count. Who leads
        // is no news of the cell's, but what that voter believes.
        let same = |before: &Update| {
            let Update { rank, leader, .. } = *before;
            Update { rank, leader, ..update.clone() } == *before
        };
        let no_news = older.is_some_and(same);
        if older.is_some() && !no_news {
            return;
        }
        (known.asked, known.given_up_at) = (0, None);
        let deadline = Deadline { at: now.instant + SUBSCRIPTION / 2, reason: "renew a subscription" };
        self.agenda.set(Due::Subscribe(cell), Some(deadline));
        if no_news {
            return;
        }
        (known.heard, known.heard_at) = (Some(Box::new(update)), now.instant);
        self.located(cell);
        self.serve(cell);
        self.outbox.push(Output::News(cell));
    }

    fn on_subscribe(&mut self, now: Now, from: NodeId, cell: CellId) {
        let local = self.apps.get(&cell).and_then(|known| known.believed());
        let Some(update) = local.map(|told| self.update_of(&told.read())) else {
            return self.outbox.push(Output::Send { to: from, message: Message::Unknown { cell } });
        };
        let subscribers = self.subscribers.entry(cell).or_default();
        if subscribers.len() >= SUBSCRIBERS_MAX {
            let oldest = subscribers.iter().min_by_key(|(_, until)| **until).map(|(node, _)| *node);
            oldest.map(|node| subscribers.remove(&node));
        }
        subscribers.insert(from, now.instant + SUBSCRIPTION);
        self.outbox.push(Output::Send { to: from, message: Message::Update(update) });
    }

    /// A voter knows no such cell: the next one is asked, until each was asked once; then after [`SUBSCRIBE_AGAIN`].
    fn on_unknown(&mut self, now: Now, cell: CellId) {
        if self.apps.get(&cell).is_some_and(|known| known.has_more_to_ask()) {
            self.subscribe(now, cell);
        }
    }

    fn on_learned(&mut self, now: Now, record: Shared) {
        let signer = NodeId(record.signer().0);
        let Some(news) = self.bindings.learn(record, &self.names) else { return };
        if signer != self.me {
            // Should this node lead again it says it anew: nobody stands by the word of an earlier leader.
            self.published.remove(&news.binding.cell);
        }
        self.settle(&news);
        self.note_contest(&news);
        let binding = news.binding;
        if let Some(here) = self.apps.get(&binding.cell).and_then(|known| known.local.as_ref()).map(Told::read) {
            let named = here.domains.contains(&binding.host) && !binding.has_ended();
            self.claimed.note(&mut self.outbox, binding.cell, &binding.host, binding.since.filter(|_| named));
            self.doubt_line(now, binding.cell);
            if !here.has_begun() {
                self.serve(binding.cell);
            }
            let is_believed = self.apps.get(&binding.cell).is_some_and(|known| !known.is_behind);
            if let Some(latest) = self.went_on_without(&here).filter(|_| is_believed) {
                return self.leave_behind(now, &here, &latest);
            }
        }
        if binding.has_ended() {
            if self.bindings.deleted.of_cell(binding.cell).is_some() && self.bindings.found(now.instant, binding.cell) {
                self.locate(now, binding.cell);
            }
            return;
        }
        let waited_for = self.waiting.values().any(|waiting| self.names.owning(&waiting.host) == binding.host);
        let followed = self.apps.get(&binding.cell).is_some_and(|known| known.is_followed());
        let sought = self.bindings.found(now.instant, binding.cell);
        if sought || followed {
            self.follow(now, &binding);
        } else if waited_for {
            self.follow_for_a_request(now, &binding);
        }
    }

    fn locate(&mut self, now: Now, cell: CellId) {
        if self.locate_deleted(cell) {
            return;
        }
        if self.keep_following(cell) {
            return self.located(cell);
        }
        let binding = self.bindings.of_cell(cell).next();
        if let Some(binding) = binding {
            return self.follow(now, &binding);
        }
        self.bindings.seek(now.instant, cell);
        self.outbox.push(Output::Unbound(cell));
    }

    /// A deleted app has no routes, so it is located without being followed.
    fn locate_deleted(&mut self, cell: CellId) -> bool {
        let is_live = self.bindings.of_cell(cell).next().is_some();
        let is_here = self.apps.get(&cell).is_some_and(|known| !known.is_followed());
        let Some(binding) = self.bindings.deleted.of_cell(cell).filter(|_| !is_live && !is_here) else { return false };
        let voters: Vec<_> = binding.voters.iter().map(|(node, _)| *node).collect();
        for voter in &voters {
            self.say_where(cell, *voter);
        }
        self.outbox.push(Output::Located { cell, voters, leader: None });
        true
    }

    /// Apps of tenants that are called otherwise from now on are served under their new hosts too.
    fn on_named(&mut self, names: BTreeMap<String, TenantId>) {
        let touched = self.names.change(names);
        let cells = self.apps.iter().filter(|(_, known)| touched.contains(&known.tenant));
        for cell in cells.map(|(cell, _)| *cell).collect::<Vec<_>>() {
            self.serve(cell);
        }
    }

    fn on_link(&mut self, now: Now, peer: NodeId) {
        let touched: Vec<CellId> =
            self.apps.iter().filter(|(_, known)| known.is_served_by(peer)).map(|(cell, _)| *cell).collect();
        for cell in touched {
            self.order_anew(cell);
        }
        if self.peers.contains_key(&peer) {
            return;
        }
        let lost_voter: Vec<CellId> = self
            .apps
            .iter()
            .filter(|(_, known)| known.is_followed())
            .filter(|(_, known)| known.heard.as_ref().is_some_and(|update| update.voters.contains(&peer)))
            .map(|(cell, _)| *cell)
            .collect();
        for cell in lost_voter {
            self.subscribe(now, cell);
        }
    }
}

impl Machine for Router {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        match input {
            Input::Described(description) => self.on_described(now, &description),
            Input::Told { cell, told } => {
                if let Some(known) = self.apps.get_mut(&cell).filter(|known| known.local.is_some()) {
                    known.local = Some(told);
                }
            }
            Input::Closed(cell) => {
                self.published.remove(&cell);
                self.claimed.forget(&mut self.outbox, cell);
                self.agenda.set(Due::Publish(cell), None);
                self.on_closed(now, cell);
            }
            Input::Learned(record) => self.on_learned(now, record),
            Input::Expired(record) => self.on_expired(now, &record),
            Input::Received { from, message } => match message {
                Message::Subscribe { cell } => self.on_subscribe(now, from, cell),
                Message::Update(update) => self.on_update(now, from, update),
                Message::Unknown { cell } => self.on_unknown(now, cell),
            },
            Input::Resolve { context, host } => self.resolve(now, context, &host),
            Input::Ingress(ingress) => self.on_ingress(ingress),
            Input::Named(names) => self.on_named(names),
            Input::SayAnew => self.publish_all_anew(now),
            Input::Locate(cell) => self.locate(now, cell),
            Input::PeerUp(peer) => {
                self.peers.get_or_insert_with(peer, || None);
                self.on_link(now, peer);
            }
            Input::PeerDown(peer) => {
                self.peers.remove(&peer);
                self.on_link(now, peer);
            }
            Input::RoundTrip(peer, round_trip) => {
                if let Some(known) = self.peers.get_mut(&peer) {
                    let before = known.replace(round_trip);
                    let differs = before.is_none_or(|before| differs(before, round_trip));
                    if differs {
                        self.on_link(now, peer);
                    } else {
                        *known = before;
                    }
                }
            }
            Input::Serving { instance, running } => {
                let changed = if running { self.serving.insert(instance) } else { self.serving.remove(&instance) };
                if changed {
                    self.serve(instance.cell);
                }
            }
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        while let Some(due) = self.agenda.pop_due(now) {
            match due {
                Due::Subscribe(cell) => self.subscribe(now, cell),
                Due::Publish(cell) => self.publish_anew(now, cell),
                Due::Doubt(cell) => self.doubt_line_again(now, cell),
                Due::Waiting(id) => {
                    let Some(waiting) = self.waiting.get(&id) else { continue };
                    debug_assert!(waiting.until <= now.instant, "only what is due is popped");
                    self.resolved(id, Err(self.unresolved(&waiting.host)));
                }
            }
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.agenda.first()
    }
}

/// The app's HTTP settings with the generation of its cached pages, so that an edge learns of a purge as it does of a
/// new instance.
fn http_of(app: &Description) -> Option<HttpPolicy> {
    let generation = Cache::of(app).and_then(|cache| cache.generation(app));
    let mut http = app.policy.http.or_else(|| generation.map(|_| HttpPolicy::default()))?;
    http.cache_generation = generation;
    Some(http)
}

/// Whether a round trip changed so much that the order of targets may: by more than a quarter and a millisecond.
fn differs(before: Duration, after: Duration) -> bool {
    let by = before.abs_diff(after);
    by > Duration::from_millis(1) && by > before.max(after) / 4
}
