//! The candidate's side of placing: grant or refuse, store and say so, start what was founded.
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use super::wire::Message;
use crate::{
    agenda::Agenda,
    capacity::accept,
    cell::{
        CellGenesis, Description, Grant, Receipt, Role, State,
        state::{LEASE, RULES_MAX, RULES_OF_CREDENTIALS, TREE_BYTES_MAX},
    },
    command::Terms,
    id::{CellId, ContentHash, MeshId, NodeId, RequestId, TenantId},
    identity::{Admitted, NodeIdentity},
    machine::{Deadline, Machine, Outbox},
    planted::{self, Planted},
    property::{Properties, Witness},
    reach::Place,
    record::Keyring,
    refusal::{Code, Refusal},
    resources::Resources,
    time::{Instant, Now, Timestamp},
};

/// A grant that was not used by then is void: long enough for bytes to be placed on a slow line.
const GRANT_LIFETIME: Duration = Duration::from_mins(2);
/// A host looks so long after it granted a lease whether a cell gave it, and then after twice as long each time, while a lease lasts that
/// nobody renews: who has no replica of a cell is told by nobody. One that is founded is told before.
const LOOK_AFTER: Duration = Duration::from_millis(500);
/// Grants not used yet; one more is refused.
const GRANTS_MAX: usize = 4_096;
/// Contents being fetched for others; one more is refused.
const STORES_MAX: usize = 256;
/// So many wait for one of them; one more is refused.
const ASKERS_MAX: usize = 256;
/// The largest content that is stored for anybody.
const CONTENT_BYTES_MAX: u64 = 256 << 20;

/// Bytes that a sponsor wants stored. Who names another holder or size does not wait for these: a slow holder delays nobody but his own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Consignment {
    /// Which.
    pub content: ContentHash,
    /// How many at most.
    pub size_bytes: u64,
    /// Who has them.
    pub holder: NodeId,
}

/// Input of the host.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A sponsor asks.
    Received {
        /// Who.
        from: NodeId,
        /// What: `Grant`, `Store` or `Found`.
        message: Message,
    },
    /// What is known of keys changed.
    Keys(Arc<Keyring>),
    /// Who counts: a cell with anybody else is not started.
    Counted(Admitted),
    /// What this node offers now.
    Terms(Option<Terms>),
    /// What its leases and replicas use.
    Used(Resources),
    /// A lease of this cell is parked here, so the grant that it came from holds nothing any more.
    Parked(CellId),
    /// A cell seems to have gone on without its replica here, or does so no more.
    Behind {
        /// Which cell.
        cell: CellId,
        /// It does.
        is_behind: bool,
    },
    /// Bytes asked for with `Fetch` are on disk here, or are not to be had from there.
    Fetched {
        /// Which.
        what: Consignment,
        /// Here now.
        here: bool,
    },
    /// A founded replica is durable here, or was refused.
    Opened {
        /// Of which cell.
        cell: CellId,
        /// Why not.
        result: Result<(), Refusal>,
    },
}

/// Output of the host.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// An answer.
    Send {
        /// To whom.
        to: NodeId,
        /// What.
        message: Message,
    },
    /// Bytes are wanted from a node; from this one: are they here?
    Fetch {
        /// Who may have them.
        from: NodeId,
        /// Which.
        what: Consignment,
    },
    /// A node that this one is about to need is said to be there.
    Hint(Place),
    /// Start the replica that this genesis gives to this node. Answered by `Opened`.
    Open(Box<CellGenesis>),
    /// A genesis came again, or too late: whether its replica is here. Answered by `Opened`.
    Confirm(CellId),
    /// This genesis gives a lease to this node.
    Host(Box<Description>),
    /// A leader of this cell may soon bring this node in as a learner.
    Expect(CellId),
    /// This cell may have given a lease to this node.
    Look(CellId),
}

#[derive(Debug)]
struct Granted {
    at: Instant,
    /// As the grants say: what tells them from others of the same purpose.
    expires: Timestamp,
    purpose: ContentHash,
    /// Who asked, and for what. Nothing is held for it any more once he has asked for the same again.
    by: NodeId,
    roles: Vec<(Role, Resources)>,
    /// Of a founding: whose app, by its name.
    founds: Option<(TenantId, String)>,
}

#[derive(Debug)]
struct Storing {
    /// The holder was asked; else only this node's own store was.
    asked_holder: bool,
    /// Who waits for the receipt.
    askers: Vec<(NodeId, RequestId)>,
}

/// See the module.
#[derive(Debug)]
pub struct Host {
    identity: NodeIdentity,
    mesh: MeshId,
    terms: Option<Terms>,
    used: Resources,
    /// Oldest first, so that they expire in order.
    granted: VecDeque<Granted>,
    storing: BTreeMap<Consignment, Storing>,
    /// Foundings that wait for their replica to be durable.
    opening: BTreeMap<CellId, Vec<(NodeId, RequestId)>>,
    keyring: Arc<Keyring>,
    admitted: Admitted,
    /// Cells whose replica here listens to none of those who would bring this node in; bounded by the replicas.
    behind: BTreeSet<CellId>,
    /// Leases to look for, by the purpose of their grants.
    agenda: Agenda<ContentHash>,
    outbox: Outbox<Output>,
}

impl Host {
    /// A host that offers `terms`.
    #[must_use]
    pub fn new(identity: NodeIdentity, mesh: MeshId, terms: Option<Terms>) -> Self {
        Self {
            identity,
            mesh,
            terms,
            used: Resources::default(),
            granted: VecDeque::new(),
            storing: BTreeMap::new(),
            opening: BTreeMap::new(),
            keyring: Arc::default(),
            admitted: Admitted::everybody(),
            behind: BTreeSet::new(),
            agenda: Agenda::default(),
            outbox: Outbox::default(),
        }
    }

    /// What it offers now.
    #[must_use]
    pub const fn terms(&self) -> Option<Terms> {
        self.terms
    }

    /// What is held for each of a tenant's other apps that are still being created.
    pub(crate) fn promised(&self, now: Instant, tenant: TenantId, except: Option<&str>) -> BTreeMap<&str, Resources> {
        let open = self.granted.iter().filter(|granted| now < granted.at + GRANT_LIFETIME);
        open.filter_map(|granted| {
            let (_, app) = granted.founds.as_ref().filter(|(of, app)| *of == tenant && Some(app.as_str()) != except)?;
            Some((app.as_str(), granted.roles.iter().fold(Resources::default(), |sum, (_, need)| sum.plus(need))))
        })
        .collect()
    }

    fn answer(&mut self, to: NodeId, message: Message) {
        self.outbox.push(Output::Send { to, message });
    }

    fn grant(
        &mut self,
        now: Now,
        by: NodeId,
        purpose: ContentHash,
        tenant: TenantId,
        roles: &[(Role, Resources)],
        app: Option<String>,
    ) -> Result<Vec<crate::identity::Signed<Grant>>, Refusal> {
        while self.granted.front().is_some_and(|granted| granted.at + GRANT_LIFETIME <= now.instant) {
            self.granted.pop_front();
        }
        // Each try of a deploy has another purpose: scripts that try again would keep a host full with what they gave up.
        let founds = app.map(|app| (tenant, app));
        if founds.is_some() {
            self.granted.retain(|granted| granted.by != by || granted.founds != founds || granted.purpose == purpose);
        }
        if self.granted.len() >= GRANTS_MAX {
            let detail = format!("this node has {GRANTS_MAX} outstanding grants; use another node");
            return Err(Refusal::definite(Code::Full, detail));
        }
        if self.behind.contains(&CellId(purpose.0)) {
            let detail = "this node still has an old replica of the cell; use another node";
            return Err(Refusal::definite(Code::Conflict, detail));
        }
        let is_same = |granted: &Granted| (granted.by, granted.purpose, &granted.roles[..]) == (by, purpose, roles);
        let others = self.granted.iter().filter(|granted| !is_same(granted)).flat_map(|granted| &granted.roles);
        let held = others.fold(self.used, |sum, (_, need)| sum.plus(need));
        let prices = accept(self.terms.as_ref(), &held, roles, tenant)?;
        self.granted.iter_mut().filter(|granted| is_same(granted)).for_each(|granted| granted.roles.clear());
        let expires = now.wall + GRANT_LIFETIME;
        self.granted.push_back(Granted { at: now.instant, expires, purpose, by, roles: roles.to_vec(), founds });
        if roles.iter().any(|(role, _)| *role == Role::Learn) {
            self.outbox.push(Output::Expect(CellId(purpose.0)));
        }
        if roles.iter().any(|(role, _)| *role == Role::Instance) && !planted::has(Planted::UnseenLease) {
            self.look_at(purpose, now.instant + LOOK_AFTER);
        }
        let node = self.identity.node();
        let grant = |((role, resources), price_per_hour): (&(Role, Resources), u64)| {
            let (role, resources) = (*role, *resources);
            let rules = Some(RULES_MAX);
            self.identity.seal(&Grant { purpose, node, role, tenant, resources, price_per_hour, expires, rules })
        };
        Ok(roles.iter().zip(prices).map(grant).collect())
    }

    fn look_at(&mut self, purpose: ContentHash, at: Instant) {
        self.agenda.set(purpose, Some(Deadline { at, reason: "a cell may have given a lease" }));
    }

    fn look(&mut self, now: Now, purpose: ContentHash) {
        let Some(granted) = self.granted.iter().rev().find(|granted| granted.purpose == purpose) else { return };
        let since = now.instant.since(granted.at);
        self.outbox.push(Output::Look(CellId(purpose.0)));
        if since < LEASE {
            self.look_at(purpose, now.instant + since + LOOK_AFTER);
        }
    }

    fn store(&mut self, from: NodeId, request: RequestId, what: Consignment, bytes_max: u64) {
        let has_room = match self.storing.get(&what) {
            Some(storing) => storing.askers.len() < ASKERS_MAX,
            None => what.size_bytes <= bytes_max && self.storing.len() < STORES_MAX,
        };
        if !has_room {
            let detail = format!(
                "cannot store {} bytes: a node accepts {STORES_MAX} concurrent uploads of at most \
                 {bytes_max} bytes, each with at most {ASKERS_MAX} requesters",
                what.size_bytes
            );
            return self.answer(from, Message::Stored { request, result: Err(Refusal::definite(Code::Full, detail)) });
        }
        let storing = self.storing.entry(what).or_insert_with(|| {
            self.outbox.push(Output::Fetch { from: self.identity.node(), what });
            Storing { asked_holder: false, askers: Vec::new() }
        });
        storing.askers.push((from, request));
    }

    fn on_fetched(&mut self, now: Now, what: Consignment, here: bool) {
        let (me, Consignment { content, size_bytes, holder }) = (self.identity.node(), what);
        let Some(storing) = self.storing.get_mut(&what) else { return };
        if !here && !storing.asked_holder && holder != me {
            storing.asked_holder = true;
            return self.outbox.push(Output::Fetch { from: holder, what });
        }
        let Some(storing) = self.storing.remove(&what) else { return };
        let receipt = here.then(|| self.identity.seal(&Receipt { content, size_bytes, node: me, stored: now.wall }));
        for (to, request) in storing.askers {
            let why = || Refusal::definite(Code::NotFound, "cannot fetch the content from its source node");
            let result = receipt.clone().ok_or_else(why);
            self.answer(to, Message::Stored { request, result });
        }
    }

    /// Whether what is known here of keys lets this genesis stand: its founders count, and none has
    /// contradicted itself; and its tenant's key is the current one.
    fn heed(&self, genesis: &CellGenesis) -> Result<(), Refusal> {
        if genesis.rules < crate::cell::state::RULES_OF_SOVEREIGNTY
            && let Ok(crate::cell::TenantAction::Release(release)) = genesis.release.open().map(|it| it.action)
            && release.policy.requires.is_some()
        {
            let why = "the node that coordinates this deploy is too old for [require]: deploy through another node";
            return Err(Refusal::definite(Code::Unsupported, why));
        }
        let descent = genesis.lineage().and_then(|lineage| lineage.descent().ok());
        if descent.is_none_or(|descent| !self.keyring.speaks_for(&descent, genesis.release.key())) {
            let why = "the release is not signed by the tenant's current key: deploy with the current key file";
            return Err(Refusal::definite(Code::Unauthorised, why));
        }
        for founder in genesis.voters.iter().chain(&genesis.instances) {
            let signed = &founder.candidate.certificate;
            let Ok(certificate) = signed.open() else { continue };
            let refuse = |why: String| {
                Refusal::definite(Code::Unplaceable, format!("node {:?} cannot host the app: {why}", certificate.node))
            };
            let counts = self.keyring.counts(&certificate, signed.key());
            counts.map_err(|why| refuse(format!("its certificate is no longer valid: {why}")))?;
            if self.keyring.barred(certificate.operator_id(), certificate.node).is_some() {
                return Err(refuse("it signed conflicting statements".to_owned()));
            }
        }
        Ok(())
    }

    /// Whether everybody who takes part belongs to the mesh. Usually that was shown, and here is looked only for who was excluded
    /// since; a cell whose founders do not all know how to show it is judged by what this node knows.
    fn heed_charter(&self, genesis: &CellGenesis, state: &State) -> Result<(), Refusal> {
        if self.admitted.members().is_none() {
            return Ok(());
        }
        let founders = || genesis.voters.iter().chain(&genesis.instances);
        let knows = |rules: Option<u32>| rules.is_some_and(|rules| rules >= RULES_OF_CREDENTIALS);
        let all_know = founders().all(|founder| founder.grant.open().is_ok_and(|grant| knows(grant.rules)));
        let shown = state.asks_for_credentials();
        if all_know && !shown {
            let why = "the cell was created without membership credentials, although its initial members support them";
            return Err(Refusal::definite(Code::Unauthorised, why));
        }
        for certificate in founders().filter_map(|founder| founder.candidate.certificate.open().ok()) {
            let operator = certificate.operator_id();
            if self.admitted.excluded(&operator) || !(shown || self.admitted.counts(&operator)) {
                let why = format!("operator {} is not a member of the mesh", certificate.operator.name);
                return Err(Refusal::definite(Code::Unauthorised, why));
            }
        }
        Ok(())
    }

    /// Whether a genesis rests on a grant that this process gave, and that has founded nothing yet. Whoever holds a genesis can show it
    /// for ever: to a node that has lost its disk since, it would give its old vote back, with an empty log.
    fn is_granted(&self, now: Now, genesis: &CellGenesis) -> bool {
        let grants = genesis.voters.iter().chain(&genesis.instances).filter_map(|founder| founder.grant.open().ok());
        let is_out = |grant: Grant| {
            let mut out = self.granted.iter().filter(|granted| now.instant < granted.at + GRANT_LIFETIME);
            out.any(|granted| (granted.purpose, granted.expires) == (grant.purpose, grant.expires))
        };
        grants.filter(|grant| grant.node == self.identity.node()).any(is_out)
    }

    fn found(&mut self, now: Now, from: NodeId, request: RequestId, genesis: Box<CellGenesis>, places: &[Place]) {
        let me = self.identity.node();
        let state = match State::found(&genesis) {
            Ok(state) if genesis.mesh == self.mesh => state,
            Ok(_) => {
                let refusal = Refusal::definite(Code::Invalid, "this genesis belongs to another mesh");
                return self.answer(from, Message::Founded { request, result: Err(refusal) });
            }
            Err(refusal) => return self.answer(from, Message::Founded { request, result: Err(refusal) }),
        };
        if let Err(refusal) = self.heed(&genesis).and_then(|()| self.heed_charter(&genesis, &state)) {
            return self.answer(from, Message::Founded { request, result: Err(refusal) });
        }
        let (cell, description) = (state.cell(), state.description());
        let (has_replica, has_lease) =
            (state.replica_of(me).is_some(), description.leases.iter().any(|it| it.node == me));
        if has_replica {
            self.opening.entry(cell).or_default().push((from, request));
        } else {
            self.answer(from, Message::Founded { request, result: Ok(()) });
        }
        if !self.is_granted(now, &genesis) {
            // It starts nothing. Whether a lease holds, its cell knows.
            if has_replica {
                self.outbox.push(Output::Confirm(cell));
            } else if has_lease {
                self.outbox.push(Output::Look(cell));
            }
            return;
        }
        let purpose = ContentHash(genesis.release.hash());
        self.granted.retain(|granted| granted.purpose != purpose);
        self.agenda.set(purpose, None);
        let members = description.members.iter().map(|member| member.node);
        let founders: BTreeSet<NodeId> = members.chain(description.leases.iter().map(|lease| lease.node)).collect();
        let place = |node: &NodeId| places.iter().find(|place| place.node == *node && *node != me);
        founders.iter().filter_map(place).for_each(|place| self.outbox.push(Output::Hint(place.clone())));
        if has_lease {
            self.outbox.push(Output::Host(Box::new(description)));
        }
        if has_replica {
            self.outbox.push(Output::Open(genesis));
        }
    }
}

impl Properties for Host {
    fn properties(&self, witness: &mut dyn Witness) {
        witness.eventually("bytes are stored, or given up", self.storing.keys());
        witness.eventually("who waits for a founding is answered", self.opening.keys());
    }
}

impl Machine for Host {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        match input {
            Input::Received { from, message } => match message {
                Message::Grant { context, purpose, tenant, roles, app } => {
                    let result = self.grant(now, from, purpose, tenant, &roles, app);
                    self.answer(from, Message::Granted { request: context.request, result });
                }
                Message::Store { context, content, size_bytes, holder, demand } => {
                    let bytes_max = if demand.is_some() { TREE_BYTES_MAX } else { CONTENT_BYTES_MAX };
                    self.store(from, context.request, Consignment { content, size_bytes, holder }, bytes_max);
                }
                Message::Found { context, genesis, places } => {
                    self.found(now, from, context.request, genesis, &places.unwrap_or_default());
                }
                Message::Candidates { .. }
                | Message::CandidatesFound { .. }
                | Message::Granted { .. }
                | Message::Stored { .. }
                | Message::Founded { .. } => {}
            },
            Input::Keys(keyring) => self.keyring = keyring,
            Input::Counted(admitted) => self.admitted = admitted,
            Input::Terms(terms) => self.terms = terms,
            Input::Behind { cell, is_behind: true } => drop(self.behind.insert(cell)),
            Input::Behind { cell, is_behind: false } => drop(self.behind.remove(&cell)),
            Input::Used(used) => self.used = used,
            Input::Parked(cell) => {
                for granted in self.granted.iter_mut().filter(|granted| granted.purpose == ContentHash(cell.0)) {
                    granted.roles.retain(|(role, _)| *role != Role::Instance);
                }
            }
            Input::Fetched { what, here } => self.on_fetched(now, what, here),
            Input::Opened { cell, result } => {
                for (to, request) in self.opening.remove(&cell).unwrap_or_default() {
                    self.answer(to, Message::Founded { request, result: result.clone() });
                }
            }
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        while let Some(purpose) = self.agenda.pop_due(now) {
            self.look(now, purpose);
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.agenda.first()
    }
}

#[cfg(test)]
mod tests;
