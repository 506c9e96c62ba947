//! The machine that keeps the inventory, announces what this node offers, and takes its turn in summing up its
//! jurisdiction for the rest of the mesh.
use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use bocage_base::{
    codec,
    id::{MeshId, NodeId, OperatorId},
    interned::{Fingerprint, InternedMap},
    machine::{Deadline, Machine, Outbox},
    notice::Notice,
    random::{Rng, Seed},
    resources::{Jurisdiction, Price, Resources},
    time::{Instant, Now, Timestamp},
};
use bocage_membership::{
    identity::NodeIdentity,
    membership::{Address, Cadence, Draft, GatesOf, last_multiple, lifetime_among},
    record::{Keyring, Kind, Scope, Shared, Subject},
};

use super::{
    Ask, Capabilities, Inventory, Named, Offer, Summary,
    offer::material,
    rendezvous,
    reserve::Reserve,
    summary::{GATE_ADDRESSES_MAX, GATES_MAX},
};
use crate::capacity::Terms;

/// How long an offer lives, and longer [among many](lifetime_among). Renewed well before its end, so one lost renewal hurts
/// nobody.
const LIFETIME: Duration = Duration::from_mins(2);

/// How long a summary lives, and longer where there are many: it goes to every node of the mesh.
const SUMMARY_LIFETIME: Duration = Duration::from_mins(5);

/// A large jurisdiction's lives up to so long: as long as it has had the same gates. Its summarisers renew it less often, and it lingers
/// longer after they are gone.
const SUMMARY_LIFETIME_STEADY: Duration = Duration::from_mins(20);

/// For so many of its nodes a summary may live as much longer as an offer does for one.
const STEADY_EACH: usize = 3;

/// Summaries are renewed at the multiples of this, by the wall clock: those of all jurisdictions cross the mesh together.
const SUMMARIES_EVERY: Duration = Duration::from_mins(2);

/// Changes closer together than this go out as one.
const SETTLE: Duration = Duration::from_millis(250);

/// How often a node whose turn it is to sum up looks whether the sum has changed.
const SUMMARY_CHECK: Duration = Duration::from_secs(10);

/// How often the others look whether it is theirs.
const TURN_CHECK: Duration = Duration::from_mins(1);

/// Who knows nobody else of its jurisdiction waits so long before it sums itself up: a newcomer hears of the others in less, however far
/// away those are that it met first.
const ALONE: Duration = Duration::from_secs(3);

/// And no longer than so many round trips to the first that it met: it takes four to be his neighbour and to hear all that he knows.
const MET: u32 = 8;

/// Nodes that sum up one jurisdiction at a time: two, so that one death leaves another.
const SUMMARISERS: usize = 2;

/// Summaries known at once, of all jurisdictions; beyond it no newcomer is taken in.
const SUMMARIES_MAX: usize = 2_048;

/// Summaries of one operator known at once: districts and jurisdictions in which it has nodes. More are not taken in.
const SUMMARIES_PER_OPERATOR_MAX: usize = 32;

/// Gates told to the node for each jurisdiction: as many as two honest summarisers can disagree on.
const GATES_KNOWN_MAX: usize = 2 * GATES_MAX;

/// Per jurisdiction its gates, each with its addresses.
pub type Gates = Vec<(Jurisdiction, GatesOf)>;

/// Input of the market.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// The operator changes what this node offers; `None` withdraws it.
    Terms(Option<Terms>),
    /// What this node's grants, votes and leases use changed.
    Used(Resources),
    /// A record is new here; other kinds than presences, offers and summaries are ignored.
    Learned(Shared),
    /// A record is void.
    Expired(Shared),
    /// The observers of a node agree.
    Verdict {
        /// Whom.
        about: NodeId,
        /// It is down; else it is back.
        down: bool,
    },
    /// A link measured a round trip to a peer.
    RoundTrip(NodeId, Duration),
    /// So many thousandths of what is placed in a jurisdiction one operator may hold; `None`: no charter is known.
    DominanceCap(Option<u32>),
    /// What is known of keys changed.
    Keys(Arc<Keyring>),
    /// What this node has said may count no more: it has a new certificate, or its clock was far ahead.
    SayAnew,
    /// What this node runs changed.
    Capabilities(Capabilities),
}

/// Output of the market.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// For membership to sign and spread. The market renews it.
    Say(Draft),
    /// The gates known, of all jurisdictions, changed: this is all of them.
    Gates(Gates),
    /// What happened.
    Notice(Notice),
}

/// See the file's head. Open it, then feed it records; nothing it does waits for anything.
#[derive(Debug)]
pub struct Market {
    identity: NodeIdentity,
    operator: OperatorId,
    inventory: Inventory,
    rng: Rng,
    terms: Option<Terms>,
    used: Resources,
    reserve: Reserve,
    capabilities: Option<Capabilities>,
    /// The last offer given to membership, and since when it says so.
    offered: Option<(Offer, Instant)>,
    /// `None`: nothing is offered, and nothing was that would have to be withdrawn.
    offer_due: Option<Instant>,
    cadence: Cadence,
    summed: Option<OwnSummary>,
    summary_due: Instant,
    /// The last draw of who sums up: in which epoch, among whom (`Inventory::turnover`), and whether it fell on this node.
    drawn: Option<((u64, u64), bool)>,
    /// The newest of each operator and jurisdiction: an operator with many nodes has one voice.
    summaries: InternedMap<(District, OperatorId), Summed>,
    /// The gates of each jurisdiction that summaries are known of.
    gates: BTreeMap<Jurisdiction, GatesOf>,
    outbox: Outbox<Output>,
}

/// A jurisdiction, and which part of it.
type District = (Jurisdiction, u64);

/// The last summary given to membership.
#[derive(Debug)]
struct OwnSummary {
    says: Summary,
    /// Since when it names these gates.
    steady: Instant,
    renewal: Instant,
}

/// A summary as it came.
#[derive(Clone, Debug)]
struct Summed {
    record: Shared,
    says: Arc<Summary>,
}

impl Fingerprint for Summed {
    fn fingerprint(&self) -> u128 {
        self.record.fingerprint()
    }
}

/// A gate, as summaries name it.
struct NamedGate<'a> {
    node: NodeId,
    /// By so many operators.
    by: usize,
    /// Its best place in any of them.
    place: usize,
    /// As the newest of them says.
    addresses: &'a Vec<Address>,
}

/// What one summary says of one gate.
struct Said<'a> {
    node: NodeId,
    by: OperatorId,
    place: usize,
    version: u64,
    addresses: &'a Vec<Address>,
}

impl<'a> NamedGate<'a> {
    /// Of all that is said of one gate, in the order of who says it.
    fn of(said: &[Said<'a>]) -> Option<Self> {
        let by = said.chunk_by(|one, other| one.by == other.by).count();
        let place = said.iter().map(|it| it.place).min()?;
        let newest = said.iter().max_by_key(|it| it.version)?;
        Some(Self { node: newest.node, by, place, addresses: newest.addresses })
    }
}

impl Market {
    /// Opens it. The first offer goes out at the first `handle_timeout`, which is due at once.
    #[must_use]
    pub fn open(seed: Seed, identity: NodeIdentity, mesh: MeshId, terms: Option<Terms>, now: Now) -> Self {
        Self {
            operator: identity.certificate().operator_id(),
            identity,
            inventory: Inventory::new(mesh, Arc::default()),
            rng: seed.split("market").rng(),
            offer_due: terms.map(|_| now.instant),
            cadence: Cadence::default(),
            terms,
            used: Resources::default(),
            reserve: Reserve::default(),
            capabilities: None,
            offered: None,
            summed: None,
            summary_due: now.instant + ALONE,
            drawn: None,
            summaries: InternedMap::default(),
            gates: BTreeMap::new(),
            outbox: Outbox::default(),
        }
    }

    /// Candidates known here.
    #[must_use]
    pub fn inventory(&self) -> &Inventory {
        &self.inventory
    }

    /// What this node, as a gate, answers another jurisdiction.
    #[must_use]
    pub fn answer(&self, ask: &Ask) -> Named {
        self.inventory.answer(ask)
    }

    /// The summaries known, by jurisdiction.
    pub fn summaries(&self) -> impl Iterator<Item = &Summary> {
        self.summaries.values().map(|it| &*it.says)
    }

    /// The gates that they name.
    #[must_use]
    pub fn gates(&self) -> Gates {
        self.gates.clone().into_iter().collect()
    }

    /// Knows from now on what the market of a fellow knows, and nothing else: see [`bocage_membership::membership::Membership::know_as`].
    pub fn know_as(&mut self, fellow: &Self) {
        self.inventory = fellow.inventory.clone();
        self.summaries = fellow.summaries.clone();
        self.gates = fellow.gates.clone();
        self.drawn = None;
    }

    /// The same for presences alone, or for offers; other kinds change nothing.
    pub fn take_over(&mut self, now: Now, kind: Kind, fellow: &Self) {
        self.inventory.take_over(kind, &fellow.inventory);
        if kind == Kind::PRESENCE {
            self.summary_due = self.summary_due.min(now.instant + 2 * SETTLE);
        }
    }

    /// What this node offers, and how much of it is used.
    #[must_use]
    pub fn offer(&self) -> Option<(Terms, Resources)> {
        self.terms.map(|terms| (terms, self.used))
    }

    /// The offer that this node last published.
    #[must_use]
    pub fn published(&self) -> Option<&Offer> {
        self.offered.as_ref().map(|(offer, _)| offer)
    }

    /// The published offer as new work finds it. For Bocage's own crates.
    #[doc(hidden)]
    #[must_use]
    pub fn bookable(&self) -> Option<Offer> {
        self.published().map(|offer| self.reserve.deduct_from(offer))
    }

    /// What [`Self::bookable`] deducts. For Bocage's own crates.
    #[doc(hidden)]
    #[must_use]
    pub const fn reserve(&self) -> &Reserve {
        &self.reserve
    }

    /// Publishes the reserve with the offer. It changes only [`Machine::poll_timeout`]. For Bocage's own crates.
    #[doc(hidden)]
    pub fn set_reserve(&mut self, now: Now, reserve: &Reserve) {
        if self.reserve != *reserve {
            self.reserve = reserve.clone();
            if self.terms.is_some() {
                self.announce_soon(now);
            }
        }
    }

    fn jurisdiction(&self) -> Jurisdiction {
        self.identity.certificate().jurisdiction
    }

    // What this node offers.

    fn set_terms(&mut self, now: Now, terms: Option<Terms>) {
        if self.terms == terms {
            return;
        }
        self.terms = terms;
        self.announce_soon(now);
    }

    fn set_used(&mut self, now: Now, used: Resources) {
        self.used = used;
        let Some((offer, _)) = &self.offered else { return };
        if self.terms.is_some() && offer.is_outdated_by(&used, &self.reserve) {
            self.announce_soon(now);
        }
    }

    /// At once, unless something was announced just now: then the next changes go along.
    fn announce_soon(&mut self, now: Now) {
        let settled = self.offered.as_ref().map_or(now.instant, |(_, at)| now.instant.max(*at + SETTLE));
        self.offer_due = Some(self.offer_due.map_or(settled, |due| due.min(settled)));
    }

    fn announce(&mut self, now: Now) {
        let node = self.identity.node();
        let last_price = self.offered.as_ref().map(|(offer, _)| offer.price);
        let (total, price): (Resources, Price) = match (self.terms, last_price) {
            (Some(terms), _) => (terms.total, terms.price),
            (None, Some(price)) => (Resources::default(), price),
            (None, None) => {
                self.offer_due = None;
                return;
            }
        };
        let offer = Offer { node, total, used: self.used, price, capabilities: self.capabilities };
        let lifetime = lifetime_among(Kind::OFFER, self.present_here().count(), LIFETIME);
        self.outbox.push(Output::Say(Draft {
            kind: Kind::OFFER,
            scope: Scope::Jurisdiction(self.jurisdiction()),
            subject: Subject(node.0),
            line: 0,
            generation: 0,
            lifetime,
            content: self.reserve.publish(&offer),
        }));
        let among_many = self.cadence.after(&mut self.rng, now.wall, lifetime);
        // Somewhat less than half of it from now, so that a mesh that started together does not renew together: and before this node's
        // presence is due, which goes along.
        let by_itself = || (lifetime * 7 / 16).saturating_sub(self.rng.duration_below(lifetime / 16));
        let renewal = now.instant + among_many.unwrap_or_else(by_itself);
        self.offer_due = self.terms.map(|_| renewal);
        // A renewal changes nothing, so the next change need not wait for its sake.
        let changed = self.offered.take().filter(|(last, _)| *last == offer).map_or(now.instant, |(_, at)| at);
        self.offered = Some((offer, changed));
    }

    fn say_all_anew(&mut self, now: Now) {
        self.announce_soon(now);
        if self.summed.take().is_some() {
            self.summary_due = now.instant;
        }
    }

    // What its jurisdiction offers.

    fn check_summary(&mut self, now: Now) {
        let its_turn = self.sums_up(now.wall);
        let again = if its_turn { SUMMARY_CHECK } else { TURN_CHECK };
        self.summary_due = now.instant + again + self.rng.duration_below(again / 10);
        if !its_turn {
            self.summed = None;
            return;
        }
        let summary = self.sum_up(now.wall);
        if self.summed.as_ref().is_none_or(|last| now.instant >= last.renewal || differs(&last.says, &summary)) {
            self.say_summary(now, summary);
        }
        self.summary_due = self.summed.iter().fold(self.summary_due, |due, last| due.min(last.renewal));
    }

    fn say_summary(&mut self, now: Now, summary: Summary) {
        let same = self.summed.as_ref().filter(|last| last.says.gates == summary.gates);
        let steady = same.map_or(now.instant, |last| last.steady);
        let nodes = usize::try_from(summary.nodes).unwrap_or(usize::MAX);
        let longest = lifetime_among(Kind::SUMMARY, nodes / STEADY_EACH, Duration::ZERO).min(SUMMARY_LIFETIME_STEADY);
        let lifetime = lifetime_among(Kind::SUMMARY, self.summaries.len(), SUMMARY_LIFETIME)
            .max(now.instant.since(steady).min(longest));
        self.outbox.push(Output::Say(Draft {
            kind: Kind::SUMMARY,
            scope: Scope::Mesh,
            subject: Summary::subject(summary.jurisdiction, summary.district, self.identity.node()),
            line: 0,
            generation: 0,
            lifetime,
            content: codec::encode(&summary),
        }));
        let renewal = now.instant + last_multiple(now.wall, lifetime / 2, SUMMARIES_EVERY);
        self.summed = Some(OwnSummary { says: summary, steady, renewal });
    }

    fn sum_up(&self, wall: Timestamp) -> Summary {
        let here = self.jurisdiction();
        let present: BTreeMap<_, _> = self.present_here().map(|(node, addresses, _)| (node, addresses)).collect();
        let reachable = self.present_here().filter(|(_, addresses, _)| !addresses.is_empty());
        let reachable = reachable.map(|(node, _, operator)| (node, operator));
        let gate = |node: NodeId| (node, present[&node].iter().take(GATE_ADDRESSES_MAX).cloned().collect());
        let gates = rendezvous::chosen("gate", here, wall, reachable, GATES_MAX).into_iter().map(gate).collect();
        Summary::of(here, present.len(), gates, &self.inventory.candidates())
    }

    /// Whether it is this node's turn: drawn anew only if others are present than last time, or the epoch has ended.
    fn sums_up(&mut self, wall: Timestamp) -> bool {
        let among = (rendezvous::epoch(wall), self.inventory.turnover());
        let drawn = self.drawn.filter(|(before, _)| *before == among);
        let is_drawn = drawn.map_or_else(|| self.is_drawn(wall), |(_, is_drawn)| is_drawn);
        self.drawn = Some((among, is_drawn));
        is_drawn
    }

    /// Whether the draw of who sums up falls on this node: among the present, even before its own presence came back to it.
    fn is_drawn(&self, wall: Timestamp) -> bool {
        const CHORE: &str = "summarise";
        let (me, here) = (self.identity.node(), self.jurisdiction());
        let others = || self.present_here().map(|(node, _, operator)| (node, operator)).filter(|(node, _)| *node != me);
        !rendezvous::is_outdrawn(CHORE, here, wall, me, others(), SUMMARISERS)
            && rendezvous::chosen(CHORE, here, wall, others().chain([(me, self.operator)]), SUMMARISERS).contains(&me)
    }

    // What others say.

    fn learn(&mut self, now: Now, known: &Shared) {
        let signer = NodeId(known.signer().0);
        let is_presence = known.body.kind == Kind::PRESENCE;
        // Of a node abroad no offer comes.
        if is_presence && known.body.scope != Scope::Jurisdiction(self.jurisdiction()) {
            return;
        }
        let newcomer = is_presence && signer != self.identity.node() && !self.inventory.is_present(signer);
        let learned = match known.body.kind {
            Kind::SUMMARY => self.learn_summary(now, known),
            _ => self.inventory.learn(known, now.wall).map_err(|unusable| unusable.to_string()),
        };
        if let Err(reason) = learned {
            self.outbox.push(Output::Notice(Notice::RecordRefused { from: signer, reason }));
            return;
        }
        // A jurisdiction's gates should be known soon.
        if newcomer {
            self.summary_due = self.summary_due.min(now.instant + 2 * SETTLE);
        }
    }

    fn learn_summary(&mut self, now: Now, known: &Shared) -> Result<(), String> {
        let by = known.certificate().map_err(|e| e.to_string())?.ok_or("a summary without a certificate")?;
        let certificate = &by.certificate;
        certificate.check(self.inventory.mesh(), now.wall).map_err(|e| e.to_string())?;
        let summary = known.content::<Summary>().ok_or("a summary that cannot be read")?;
        let signer = NodeId(known.signer().0);
        if certificate.node != signer || certificate.jurisdiction != summary.jurisdiction {
            return Err("a summary of another jurisdiction than its signer's".into());
        }
        if let Some(fault) = summary.fault() {
            return Err(fault.into());
        }
        let key = ((summary.jurisdiction, summary.district.into()), by.operator);
        let is_newer = |before: &Summed| before.record.body.order.version > known.body.order.version;
        if self.summaries.get(&key).is_some_and(is_newer) {
            return Ok(());
        }
        let newcomer = !self.summaries.contains_key(&key);
        if self.summaries.len() >= SUMMARIES_MAX && newcomer {
            return Err(format!("{SUMMARIES_MAX} summaries are known, no more are taken in"));
        }
        let of_operator = || self.summaries.keys().filter(|(_, operator)| *operator == by.operator).count();
        if newcomer && of_operator() >= SUMMARIES_PER_OPERATOR_MAX {
            return Err(format!(
                "{SUMMARIES_PER_OPERATOR_MAX} summaries of its operator are known, no more are taken in"
            ));
        }
        let jurisdiction = summary.jurisdiction;
        let gates = Arc::clone(&summary);
        let before = self.summaries.insert(key, Summed { record: known.clone(), says: summary });
        // Most say what was said before, and what all others say.
        let is_same = |said: &Summary| said.gates == gates.gates;
        if before.is_none_or(|before| !is_same(&before.says)) || !self.of(jurisdiction).all(|(_, _, it)| is_same(it)) {
            self.tell_gates(jurisdiction);
        }
        Ok(())
    }

    fn expire(&mut self, known: &Shared) {
        if known.body.kind != Kind::SUMMARY {
            self.inventory.expire(known);
            return;
        }
        let gone: Vec<_> =
            self.summaries.iter().filter(|(_, it)| it.record.hash == known.hash).map(|(key, _)| *key).collect();
        for key @ ((jurisdiction, _), _) in gone {
            self.summaries.remove(&key);
            self.tell_gates(jurisdiction);
        }
    }

    /// What is known of a jurisdiction, and from whom.
    fn of(&self, jurisdiction: Jurisdiction) -> impl Iterator<Item = (&OperatorId, &Shared, &Summary)> {
        let (first, last) = (OperatorId([0; 32]), OperatorId([u8::MAX; 32]));
        let summaries = self.summaries.range(((jurisdiction, 0), first)..=((jurisdiction, u64::MAX), last));
        summaries.map(|((_, operator), it)| (operator, &it.record, &*it.says))
    }

    /// Each gate once: those that most operators name first, then one of each operator's in turn, so that who names many
    /// for itself has no more of them than others. They are told in this order: sponsors ask the first.
    fn tell_gates(&mut self, jurisdiction: Jurisdiction) {
        let mut said: Vec<Said> = Vec::new();
        for (by, record, summary) in self.of(jurisdiction) {
            let (by, version) = (*by, record.body.order.version);
            let gates = summary.gates.iter().enumerate();
            said.extend(gates.map(|(place, (node, addresses))| Said { node: *node, by, place, version, addresses }));
        }
        said.sort_by_key(|it| (it.node, it.by));
        let gates = said.chunk_by(|one, other| one.node == other.node);
        let mut best: Vec<NamedGate> = gates.filter_map(NamedGate::of).collect();
        best.sort_by_key(|gate| (Reverse(gate.by), gate.place, gate.node));
        best.truncate(GATES_KNOWN_MAX);
        let before = self.gates.get(&jurisdiction).map_or(&[][..], |gates| gates.as_slice());
        if before
            .iter()
            .map(|(node, addresses)| (node, addresses))
            .eq(best.iter().map(|gate| (&gate.node, gate.addresses)))
        {
            return;
        }
        let gates: Vec<_> = best.into_iter().map(|gate| (gate.node, gate.addresses.clone())).collect();
        if gates.is_empty() {
            self.gates.remove(&jurisdiction);
        } else {
            self.gates.insert(jurisdiction, gates.into());
        }
        self.outbox.push(Output::Gates(self.gates()));
    }

    fn present_here(&self) -> impl Iterator<Item = (NodeId, &[Address], OperatorId)> {
        let here = self.jurisdiction();
        let stands_here = self.inventory.present().filter(move |(_, standing, _)| standing.jurisdiction == here);
        stands_here.map(|(node, standing, addresses)| (node, addresses, standing.operator))
    }
}

impl Machine for Market {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        match input {
            Input::Terms(terms) => self.set_terms(now, terms),
            Input::Used(used) => self.set_used(now, used),
            Input::Learned(known) => self.learn(now, &known),
            Input::Expired(known) => self.expire(&known),
            Input::Verdict { about, down } => {
                self.inventory.judge(about, down);
                self.summary_due = self.summary_due.min(now.instant + 2 * SETTLE);
            }
            Input::RoundTrip(node, round_trip) => {
                let is_first = self.inventory.measure(node, round_trip);
                if is_first {
                    self.summary_due = self.summary_due.min(now.instant + (MET * round_trip).max(2 * SETTLE));
                }
            }
            Input::DominanceCap(permille) => self.inventory.cap_dominance(permille),
            Input::Keys(keyring) => self.inventory.heed(keyring),
            Input::Capabilities(new) => {
                if self.capabilities.replace(new) != Some(new) {
                    // Without delay: until then, planners would choose this node for work that it no longer takes.
                    self.announce(now);
                }
            }
            Input::SayAnew => self.say_all_anew(now),
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        if self.offer_due.is_some_and(|due| due <= now.instant) {
            self.announce(now);
        }
        if self.summary_due <= now.instant {
            self.check_summary(now);
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        let summary = Deadline { at: self.summary_due, reason: "sum up the jurisdiction" };
        let offer = self.offer_due.map(|at| Deadline { at, reason: "announce the offer" });
        Some(offer.map_or(summary, |offer| offer.min(summary)))
    }
}

fn differs(before: &Summary, after: &Summary) -> bool {
    before.gates != after.gates
        || before.cheapest != after.cheapest
        || before.nodes.abs_diff(after.nodes) > before.nodes / 10
        || material(&before.total, &after.total, &before.total)
        || material(&before.used, &after.used, &before.total)
}

#[cfg(test)]
#[path = "market_tests.rs"]
mod tests;
