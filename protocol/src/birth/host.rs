//! The candidate's side of placing: grant or refuse, store and say so, start what was founded.
mod grants;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

pub(crate) use self::grants::Room;
use self::grants::{GRANT_LIFETIME, Granted, Grants, held_by};
use super::wire::{Creation, Message};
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
    internal::{Reserve, without_cpu},
    machine::{Deadline, Machine, Outbox},
    planted::{self, Planted},
    property::{Properties, Witness},
    reach::Place,
    record::Keyring,
    refusal::{Code, Refusal},
    resources::Resources,
    time::{Instant, Now},
};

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
    /// For the request at hand.
    room: Room,
    grants: Grants,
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
            room: Room::Outside(Reserve::default()),
            grants: Grants::default(),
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
        let open = self.grants.open(now).filter(|granted| !granted.roles.is_empty());
        open.filter_map(|granted| {
            let (_, app) = granted.founds.as_ref().filter(|(of, app)| *of == tenant && Some(app.as_str()) != except)?;
            Some((app.as_str(), granted.size()))
        })
        .collect()
    }

    /// Sets the room that the next request may use.
    pub(crate) fn allow(&mut self, room: Room) {
        self.room = room;
    }

    /// Releases the grants that `app` has used. Returns whether this node agreed to be its successor.
    pub(crate) fn settle(&mut self, app: &Description) -> bool {
        self.grants.settle(self.identity.node(), app)
    }

    /// What the unused grants hold, and the promises to apps that are being created.
    pub(crate) fn held(&self, now: Instant) -> (Resources, Reserve) {
        held_by(self.grants.open(now))
    }

    /// Whether an unused grant holds room for an instance of this cell.
    pub(crate) fn has_granted(&self, now: Instant, cell: CellId) -> bool {
        let of_cell = self.grants.open(now).filter(|granted| granted.purpose == ContentHash(cell.0));
        of_cell.flat_map(|granted| &granted.roles).any(|(role, _)| *role == Role::Instance)
    }

    /// The prices of a grant's roles, if they fit.
    fn accept(&self, new: &Granted, tenant: TenantId) -> Result<Vec<u64>, Refusal> {
        let (granted, successions) = held_by(self.grants.0.iter().filter(|granted| !granted.is_replaced_by(new)));
        let used = self.used.plus(&granted);
        let reserve = match &self.room {
            Room::Outside(reserve) => reserve.merged(&successions),
            Room::Reserved { owed } => {
                let unlimited =
                    |terms: Terms| Terms { total: Resources { cpu_millis: u64::MAX, ..terms.total }, ..terms };
                return accept(self.terms.map(unlimited).as_ref(), &without_cpu(&used.plus(owed)), &new.roles, tenant);
            }
        };
        let used = used.plus(&reserve.total());
        let prices = accept(self.terms.as_ref(), &used, &new.roles, tenant)?;
        if let Some(succession) = &new.succession {
            let growth = reserve.growth(succession.domains, &succession.size);
            accept(self.terms.as_ref(), &used, &[(Role::Instance, new.size().plus(&growth))], tenant)?;
        }
        Ok(prices)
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
        app: Option<&str>,
    ) -> Result<Vec<crate::identity::Signed<Grant>>, Refusal> {
        self.grants.expire(now.instant);
        // Each try of a deploy has another purpose: scripts that try again would keep a host full with what they gave up.
        let creation = app.map(Creation::read);
        let founds = creation.as_ref().map(|creation| (tenant, creation.app.to_owned()));
        if founds.is_some() {
            self.grants.0.retain(|granted| granted.by != by || granted.founds != founds || granted.purpose == purpose);
        }
        if self.grants.0.len() >= GRANTS_MAX {
            let detail = format!("this node has {GRANTS_MAX} outstanding grants; use another node");
            return Err(Refusal::definite(Code::Full, detail));
        }
        if self.behind.contains(&CellId(purpose.0)) {
            let detail = "this node still has an old replica of the cell; use another node";
            return Err(Refusal::definite(Code::Conflict, detail));
        }
        let (expires, succession) = (now.wall + GRANT_LIFETIME, creation.and_then(|creation| creation.succession));
        let granted = Granted { at: now.instant, expires, purpose, by, roles: roles.to_vec(), founds, succession };
        let prices = self.accept(&granted, tenant)?;
        self.grants.0.iter_mut().filter(|earlier| earlier.is_replaced_by(&granted)).for_each(Granted::release);
        self.grants.0.push_back(granted);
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
        let Some(granted) = self.grants.0.iter().rev().find(|granted| granted.purpose == purpose) else { return };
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
            self.grants
                .open(now.instant)
                .any(|granted| (granted.purpose, granted.expires) == (grant.purpose, grant.expires))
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
        self.grants.found(now.instant, purpose, cell);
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
                Message::Grant { purpose, roles, .. } if roles.is_empty() => self.grants.take_back(from, purpose),
                Message::Grant { context, purpose, tenant, roles, app } => {
                    let result = self.grant(now, from, purpose, tenant, &roles, app.as_deref());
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
                for granted in self.grants.0.iter_mut().filter(|granted| granted.purpose == ContentHash(cell.0)) {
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
