//! The machine that keeps the register: it takes in what gossip, peers and people bring, tells the parts of its node who
//! counts, sees to it that no motion is lost while anybody cares, and casts the ballots that invites put into its hands.
//!
//! Records expire, motions must not: each node that knows a case brings it again shortly before the record of it expires,
//! at a time of its own, so that usually one does. A case that grew here is brought at once.
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use bocage_base::{
    agenda::Agenda,
    codec::{self, Blob},
    context::Context,
    id::{MeshId, NodeId, OperatorId, RequestId, TenantId},
    machine::{Deadline, Machine, Outbox},
    notice::Notice,
    random::{Rng, Seed},
    refusal::{Code, Refusal},
    time::{Instant, Now, Timestamp},
};

use super::{
    Alias, Case, Credentials, Matter, MotionId, Papers, Register, Taken, Void,
    shown::RollShown,
    witness::{Count, Witness},
};
use crate::{
    claims::Trust,
    identity::{Admitted, Envelope, Founding, NodeCertificate, NodeIdentity},
    membership::Draft,
    record::{CONTENT_BYTES_MAX, Keyring, Kind, Known, Scope, Shared, Subject},
};

/// How long a record of a case lives.
const LIFETIME: Duration = Duration::from_hours(1);
/// It is brought again when this much is left, less up to [`SPREAD`].
const MARGIN: Duration = Duration::from_mins(20);
/// Nodes bring a case again spread over so long, so that one is first and the others need not.
const SPREAD: Duration = Duration::from_mins(15);
/// A case is brought no more often than this, whatever others say of it.
const PACE: Duration = Duration::from_secs(5);
/// What others brought and is less than is known here is brought again within this.
const SOON: Duration = Duration::from_millis(500);
/// What this node knew when it started, or what a peer showed, is brought within this if gossip carries it nowhere: most
/// likely it does.
const LATER: Duration = Duration::from_secs(40);
/// Looks through the motions for old ones.
const SWEEP: Duration = Duration::from_mins(10);

/// Amendments that wait in memory for the version before them. Anybody can show such; the oldest make room, and come again by repair.
const EARLY_MAX: usize = 64;

/// Keys of cases in the store begin so, and go on with the motion's id.
const CASES: &[u8] = b"charter/case/";
/// Key of the founding statement.
const FOUNDING: &str = "charter/founding";

/// Input of the roll.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A record is new here; other kinds than `OPERATOR` and `CHARTER` are ignored.
    Learned(Shared),
    /// A record is void here.
    Expired(Shared),
    /// A peer shows by what its operator was admitted. Signatures were checked.
    Shown(Vec<Envelope>),
    /// A record is not in force here, for who has signed it or when. The signatures in it were checked.
    Untaken(Shared),
    /// This node's clock was found to be off, or right again.
    ClockOff(bool),
    /// A person brings papers. Signatures were checked.
    Submit {
        /// Who asks.
        context: Context,
        /// What he brings.
        papers: Papers,
    },
}

/// Output of the roll.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// For membership to sign and spread once.
    Say(Draft),
    /// Who counts from now on, and how many thousandths of a jurisdiction one of them may hold.
    Counted {
        /// Who.
        admitted: Admitted,
        /// The charter's cap; `None` while no charter is known.
        dominance_permille: Option<u32>,
    },
    /// Whose each short name is from now on.
    Named(BTreeMap<String, TenantId>),
    /// By what this node's operator was admitted: to show to peers.
    Credentials(Vec<Envelope>),
    /// Keep under this key, or forget with `None`.
    Keep {
        /// Begins with `charter/`.
        key: Blob,
        /// Replaces the one before.
        value: Option<Blob>,
    },
    /// A person's papers count: he is to be told so when all that was to be kept is.
    Taken(RequestId),
    /// They do not count.
    Refused(RequestId, Refusal),
    /// What happened.
    Notice(Notice),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// A case is due to be brought.
    Bring(MotionId),
    /// The founding statement is.
    Founding,
    /// Something takes effect.
    Count,
    Sweep,
}

/// What gossip holds of a case.
#[derive(Debug, Default)]
struct Carried {
    content: Blob,
    /// When it was signed, by its signer's clock.
    version: Timestamp,
    expires: Timestamp,
    /// When this node last brought it.
    brought: Option<Instant>,
}

/// See the top of this file.
#[derive(Debug)]
pub struct Roll {
    identity: NodeIdentity,
    mesh: MeshId,
    operator: OperatorId,
    register: Register,
    carried: BTreeMap<MotionId, Carried>,
    founding: Carried,
    witness: Witness,
    /// Amendments that peers have shown before the version that they follow, oldest first.
    early: VecDeque<Case>,
    credentials: Option<MotionId>,
    clock_off: bool,
    agenda: Agenda<Timer>,
    rng: Rng,
    outbox: Outbox<Output>,
}

/// The content rule of kinds `OPERATOR` and `CHARTER`: papers, under their own name.
pub fn rule(Known { body, .. }: &Known, _: &NodeCertificate) -> Result<(), &'static str> {
    let papers = Papers::read(&body.content).map_err(|_| "they are not papers")?;
    let Some(founding) = &papers.founding else {
        let named = papers.statements.first().is_some_and(|it| body.subject.0 == *blake3::hash(&it.payload).as_bytes());
        return if named { Ok(()) } else { Err("the motion is under another name") };
    };
    match () {
        () if body.subject.0 != founding.mesh().0 => Err("the founding statement is under another name"),
        () if !papers.statements.is_empty() => Err("a founding statement comes alone"),
        () => Ok(()),
    }
}

/// What a node of an operator that is no member may say: that its own operator asks to be one.
pub fn rule_for_outsiders(Known { body, .. }: &Known, by: &NodeCertificate) -> Result<(), &'static str> {
    let papers = Papers::read(&body.content).map_err(|_| "they are not papers")?;
    let case = Case::read(&papers.statements, by.mesh).map_err(|_| "they hold no motion")?;
    match case.newcomer() {
        Some(newcomer) if newcomer.operator() == by.operator_id() => Ok(()),
        Some(_) | None => Err("an operator that is not admitted may only ask for itself"),
    }
}

impl Roll {
    /// Opens it on what the disk held under keys that begin with `charter/`, and on what its folder gave it: the founding
    /// statement, and the request of an operator that is not admitted yet. Who counts is said at once: drain it.
    #[must_use]
    pub fn open(
        seed: Seed,
        identity: NodeIdentity,
        mesh: MeshId,
        founding: Option<Founding>,
        request: Option<Vec<Envelope>>,
        keyed: &BTreeMap<Blob, Blob>,
        now: Now,
    ) -> Self {
        let mut this = Self {
            operator: identity.certificate().operator_id(),
            witness: Witness::recall(identity.node(), keyed),
            identity,
            mesh,
            register: Register::new(mesh),
            carried: BTreeMap::new(),
            founding: Carried::default(),
            early: VecDeque::new(),
            credentials: None,
            clock_off: false,
            agenda: Agenda::default(),
            rng: seed.split("roll").rng(),
            outbox: Outbox::default(),
        };
        let kept = keyed.get(&Blob::from(FOUNDING)).and_then(|bytes| codec::decode("founding", bytes).ok());
        if let Some(founding) = founding.or(kept) {
            // Of another mesh: the folder was refused before, and a disk that changed is as good as none.
            let _ = this.register.found(founding);
        }
        // So that versions are known before cases are judged by them.
        this.register.count(now.wall);
        this.recall(keyed, now.wall);
        if let Some(statements) = request
            && let Ok(case) = Case::read(&statements, mesh)
        {
            let _ = this.register.take_case(case);
        }
        this.count(now, true);
        for id in this.register.cases().map(|case| case.id).collect::<Vec<_>>() {
            this.witness(now, id);
            let urgent = this.register.decided(&id).is_none();
            this.attend(now, id, if urgent { Duration::ZERO } else { LATER });
        }
        this.attend_founding(now, LATER);
        this.agenda.set(Timer::Sweep, Some(Deadline { at: now.instant + SWEEP, reason: "look for old motions" }));
        this
    }

    fn recall(&mut self, keyed: &BTreeMap<Blob, Blob>, wall: Timestamp) {
        let kept = keyed.iter().filter(|(key, _)| key.starts_with(CASES));
        let cases = kept.filter_map(|(_, value)| Case::read(&Papers::read(value).ok()?.statements, self.mesh).ok());
        self.register.restore(cases.collect(), wall);
    }

    /// What a person is shown.
    #[must_use]
    pub fn shown(&self, keyring: &Keyring, wall: Timestamp) -> RollShown {
        RollShown::of(&self.register, keyring, self.operator, wall)
    }

    /// Who counts.
    #[must_use]
    pub const fn admitted(&self) -> &Admitted {
        self.register.admitted()
    }

    /// The members and attestors. [`Output::Counted`] follows each change.
    #[must_use]
    pub fn trust(&self) -> Trust {
        Trust { admitted: self.admitted().clone(), attestors: self.register.attestors().clone() }
    }

    /// By what these operators are members, for whoever keeps no register.
    #[must_use]
    pub fn credentials(&self, operators: BTreeSet<OperatorId>) -> BTreeMap<OperatorId, Credentials> {
        let shown = |operator: OperatorId| Some((operator, self.register.credentials(operator)?));
        operators.into_iter().filter_map(shown).collect()
    }

    fn learned(&mut self, now: Now, known: &Shared) {
        if !matches!(known.body.kind, Kind::OPERATOR | Kind::CHARTER) {
            return;
        }
        let content = &known.body.content;
        let taken = Papers::read(content).and_then(|papers| self.register.take(papers));
        let (version, expires) = (Timestamp(known.body.order.version), known.body.expires);
        let carried = Carried { content: content.clone(), version, expires, brought: None };
        match taken {
            Ok(Taken::Founded) => {
                self.founding = carried;
                self.founded(now);
            }
            Ok(Taken::Known(None)) => {
                self.founding = Carried { brought: self.founding.brought, ..carried };
                self.attend_founding(now, SOON);
            }
            Ok(Taken::New(id)) => {
                self.note(id, carried);
                self.grown(now, id, SOON);
            }
            Ok(Taken::Known(Some(id))) => {
                self.note(id, carried);
                self.attend(now, id, SOON);
            }
            Err(void) => {
                let (from, reason) = (NodeId(known.signer().0), void.to_string());
                self.outbox.push(Output::Notice(Notice::RecordRefused { from, reason }));
            }
        }
    }

    /// Gossip carries it no more: its carrier is gone, or counts no more.
    fn expired(&mut self, now: Now, known: &Shared) {
        let id = known.body.subject.0;
        if id == self.mesh.0 {
            self.founding.content = Blob::default();
            self.attend_founding(now, SOON);
        } else if let Some(carried) = self.carried.get_mut(&id) {
            carried.content = Blob::default();
            self.attend(now, id, SOON);
        }
    }

    fn note(&mut self, id: MotionId, carried: Carried) {
        let brought = self.carried.get(&id).and_then(|before| before.brought);
        self.carried.insert(id, Carried { brought, ..carried });
    }

    fn take(&mut self, now: Now, papers: Papers) -> Result<(), Void> {
        match self.register.take(papers)? {
            Taken::Founded => self.founded(now),
            Taken::New(id) => self.grown(now, id, Duration::ZERO),
            Taken::Known(_) => {}
        }
        Ok(())
    }

    fn shown_by_peer(&mut self, now: Now, statements: &[Envelope]) {
        // A Hello has room for far more than any case that a record can carry.
        let fits = statements.iter().map(|it| it.payload.len() + it.domain.len()).sum::<usize>() <= CONTENT_BYTES_MAX;
        if fits && let Ok(case) = Case::read(statements, self.mesh) {
            self.take_if_carried(now, case);
        }
    }

    /// Anybody may say Hello, and what is taken is written down and told to all: so only a motion that was carried is.
    fn take_if_carried(&mut self, now: Now, case: Case) {
        let Some(version) = self.register.version(&case.motion.charter) else {
            if matches!(case.motion.matter, Matter::Amend(_)) && !self.early.contains(&case) {
                self.early.push_back(case);
                self.early.drain(..self.early.len().saturating_sub(EARLY_MAX));
            }
            return;
        };
        if case.decided(&version.electors).is_some()
            && let Ok(Taken::New(id)) = self.register.take_case(case)
        {
            // A peer shows the same to everybody: most likely gossip carries it.
            self.grown(now, id, LATER);
        }
    }

    /// A stamp says when an admission takes effect, and whether its invite has expired: so it waits for a clock that is right.
    fn on_clock(&mut self, now: Now, off: bool) {
        self.clock_off = off;
        if !off {
            self.count(now, false);
            self.witness_all(now);
        }
    }

    /// The mesh's founding is known from now on, so strangers are.
    fn founded(&mut self, now: Now) {
        if let Some(founding) = self.register.founding() {
            let value = Some(codec::encode(founding));
            self.outbox.push(Output::Keep { key: FOUNDING.into(), value });
        }
        self.count(now, false);
        self.attend_all(now);
    }

    /// This node may speak of more than before.
    fn attend_all(&mut self, now: Now) {
        self.attend_founding(now, LATER);
        for id in self.register.cases().map(|case| case.id).collect::<Vec<_>>() {
            self.attend(now, id, LATER);
        }
    }

    /// A case says more than before.
    fn grown(&mut self, now: Now, id: MotionId, within: Duration) {
        self.witness(now, id);
        if let Some(case) = self.register.case(&id) {
            let value = Some(codec::encode(&case.papers()));
            self.outbox.push(Output::Keep { key: key_of(&id), value });
        }
        let known = self.hashes();
        self.count(now, false);
        self.attend(now, id, within);
        let new = &self.hashes() - &known;
        if !new.is_empty() {
            self.amended(now, &new);
        }
    }

    /// Of the versions that are known.
    fn hashes(&self) -> BTreeSet<[u8; 32]> {
        self.register.versions().iter().map(|version| version.hash).collect()
    }

    /// These versions are known from now on: what has waited for them has its turn.
    fn amended(&mut self, now: Now, new: &BTreeSet<[u8; 32]>) {
        let placed = self.register.cases().filter(|case| new.contains(&case.motion.charter));
        for id in placed.map(|case| case.id).collect::<Vec<_>>() {
            self.attend(now, id, SOON);
        }
        self.witness_all(now);
        for case in std::mem::take(&mut self.early) {
            self.take_if_carried(now, case);
        }
    }

    /// Stamps what could not be stamped when it came.
    fn witness_all(&mut self, now: Now) {
        let awaited = self.register.cases().filter(|case| self.witness.awaited(case).is_some());
        for id in awaited.map(|case| case.id).collect::<Vec<_>>() {
            if self.witness(now, id) {
                self.grown(now, id, SOON);
            }
        }
    }

    /// Stamps a case, if that is for this node to do and it can. Whether it has.
    fn witness(&mut self, now: Now, id: MotionId) -> bool {
        let case = self.register.case(&id).filter(|_| !self.clock_off);
        let count = case.and_then(|case| self.witness.count(&self.register, case, now.wall));
        let Some(Count { stamp, key, value }) = count else { return false };
        self.outbox.push(Output::Keep { key, value: Some(value) });
        self.register.add(&id, &self.identity.seal(&stamp));
        true
    }

    fn count(&mut self, now: Now, first: bool) {
        let before = self.register.admitted().clone();
        let names = self.register.aliases().clone();
        let version = self.register.in_force(now.wall).map(|version| version.charter.version);
        let changed = self.register.count(now.wall);
        let next = self.register.next_change().map(|at| {
            // By the wall clock, which may jump: looks again now and then.
            let wait = at.since(now.wall).max(Duration::from_millis(1)).min(Duration::from_mins(1));
            Deadline { at: now.instant + wait, reason: "a certificate takes effect" }
        });
        self.agenda.set(Timer::Count, next);
        self.name(&names);
        let in_force = self.register.in_force(now.wall);
        let current = in_force.map(|version| version.charter.version);
        if !(changed || first || current != version) {
            return;
        }
        let dominance_permille = in_force.map(|version| version.charter.values.dominance_permille);
        let admitted = self.register.admitted().clone();
        if admitted != before {
            let moved = self.register.members().filter(|(operator, _)| {
                (admitted.counts(operator), admitted.excluded(operator))
                    != (before.counts(operator), before.excluded(operator))
            });
            let moved: Vec<_> = moved.map(|(operator, member)| (*operator, member.operator.name.clone())).collect();
            for (operator, name) in moved {
                let member = admitted.counts(&operator);
                self.outbox.push(Output::Notice(Notice::Operator { operator, name, member }));
            }
        }
        if current != version
            && let Some(version) = current
        {
            self.outbox.push(Output::Notice(Notice::Charter { version }));
        }
        if admitted.counts(&self.operator) && !before.counts(&self.operator) {
            self.attend_all(now);
        }
        self.outbox.push(Output::Counted { admitted, dominance_permille });
        self.show_credentials();
    }

    /// Tells whose the short names are, if that changed.
    fn name(&mut self, before: &BTreeMap<String, Alias>) {
        let aliases = self.register.aliases();
        if aliases != before {
            let named = aliases.iter().map(|(name, alias)| (name.clone(), alias.holder)).collect();
            self.outbox.push(Output::Named(named));
        }
    }

    /// By what this node's operator is a member, if not as a founder.
    fn show_credentials(&mut self) {
        let by = self.register.member(self.operator).and_then(|member| member.by);
        if by == self.credentials {
            return;
        }
        self.credentials = by;
        if let Some(case) = by.and_then(|id| self.register.case(&id)) {
            self.outbox.push(Output::Credentials(case.papers().statements));
        }
    }

    /// Decides when a case is to be brought again.
    fn attend(&mut self, now: Now, id: MotionId, within: Duration) {
        let Some(case) = self.register.case(&id) else { return self.agenda.set(Timer::Bring(id), None) };
        // A stranger may only speak for itself. Anybody can make up a charter: what is said under one that is not known is not passed on.
        let own = case.newcomer().is_some_and(|newcomer| newcomer.operator() == self.operator);
        let is_placed = self.register.version(&case.motion.charter).is_some();
        if !(own || (is_placed && self.register.admitted().counts(&self.operator))) {
            return self.agenda.set(Timer::Bring(id), None);
        }
        let content = codec::encode(&case.papers());
        let carried = self.carried.entry(id).or_default();
        let at = due(carried, &content, now, within, &mut self.rng);
        self.agenda.set(Timer::Bring(id), Some(Deadline { at, reason: "bring a motion" }));
    }

    fn attend_founding(&mut self, now: Now, within: Duration) {
        let Some(founding) = self.register.founding() else { return };
        if !self.register.admitted().counts(&self.operator) {
            return;
        }
        let content = codec::encode(&Papers { statements: Vec::new(), founding: Some(founding.clone()) });
        let at = due(&self.founding, &content, now, within, &mut self.rng);
        self.agenda.set(Timer::Founding, Some(Deadline { at, reason: "bring the founding statement" }));
    }

    fn bring(&mut self, now: Now, id: MotionId) {
        let Some(case) = self.register.case(&id) else { return };
        let kind = match case.motion.matter {
            Matter::Amend(_) | Matter::Alias { .. } | Matter::Attestor { .. } => Kind::CHARTER,
            Matter::Admit { .. } | Matter::Exclude { .. } => Kind::OPERATOR,
        };
        let content = codec::encode(&case.papers());
        self.say(kind, Subject(id), content);
        self.carried.entry(id).or_default().brought = Some(now.instant);
        self.attend(now, id, SOON);
    }

    fn bring_founding(&mut self, now: Now) {
        let Some(founding) = self.register.founding() else { return };
        let content = codec::encode(&Papers { statements: Vec::new(), founding: Some(founding.clone()) });
        self.say(Kind::CHARTER, Subject(self.mesh.0), content);
        self.founding.brought = Some(now.instant);
        self.attend_founding(now, SOON);
    }

    /// It counts as said when it is [learned](Input::Learned) like any other record: membership may be unable to sign it, or not take it.
    fn say(&mut self, kind: Kind, subject: Subject, content: Blob) {
        self.outbox.push(Output::Say(Draft {
            kind,
            scope: Scope::Mesh,
            subject,
            line: 0,
            generation: 0,
            lifetime: LIFETIME,
            content,
        }));
    }

    fn sweep(&mut self, now: Now) {
        for id in self.register.sweep(now.wall) {
            self.carried.remove(&id);
            self.agenda.set(Timer::Bring(id), None);
            self.outbox.push(Output::Keep { key: key_of(&id), value: None });
        }
        for key in self.witness.sweep(now.wall) {
            self.outbox.push(Output::Keep { key, value: None });
        }
        self.agenda.set(Timer::Sweep, Some(Deadline { at: now.instant + SWEEP, reason: "look for old motions" }));
    }
}

fn refusal(void: Void) -> Refusal {
    match void {
        Void::Full | Void::NamesFull | Void::TooManyNames => Refusal::definite(Code::Full, void.to_string()),
        Void::Taken => Refusal::definite(Code::Conflict, void.to_string()),
        Void::Signer => Refusal::definite(Code::Unauthorised, void.to_string()),
        _ => Refusal::definite(Code::Invalid, format!("the governance record was rejected: {void}")),
    }
}

fn key_of(id: &MotionId) -> Blob {
    [CASES, id].concat().into()
}

/// When to bring what gossip carries so: soon if it carries less than is known here, else before the record expires. A record of a lower
/// version goes nowhere, so this node waits for a signer's clock that is a little ahead. To sign above his version at once would let any
/// member push this node's versions to where those whose clocks are behind refuse them.
fn due(carried: &Carried, content: &Blob, now: Now, within: Duration, rng: &mut Rng) -> Instant {
    let at = if carried.content == *content {
        let left = carried.expires.since(now.wall);
        now.instant + left.saturating_sub(MARGIN) + rng.duration_below(SPREAD)
    } else {
        now.instant
            + carried.version.since(now.wall).min(PACE)
            + within / 4
            + rng.duration_below((within * 3 / 4).max(Duration::from_nanos(1)))
    };
    carried.brought.map_or(at, |brought| at.max(brought + PACE))
}

impl Machine for Roll {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        match input {
            Input::Learned(known) => self.learned(now, &known),
            Input::Expired(known) => self.expired(now, &known),
            Input::Shown(statements) => self.shown_by_peer(now, &statements),
            Input::Untaken(known) => {
                if let Ok(papers) = Papers::read(&known.body.content) {
                    self.shown_by_peer(now, &papers.statements);
                }
            }
            Input::ClockOff(off) => self.on_clock(now, off),
            Input::Submit { context, papers } => {
                let output = match self.take(now, papers) {
                    Ok(()) => Output::Taken(context.request),
                    Err(void) => Output::Refused(context.request, refusal(void)),
                };
                self.outbox.push(output);
            }
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        while let Some(timer) = self.agenda.pop_due(now) {
            match timer {
                Timer::Bring(id) => self.bring(now, id),
                Timer::Founding => self.bring_founding(now),
                Timer::Count => self.count(now, false),
                Timer::Sweep => self.sweep(now),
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
