//! Persists the latest statement of each claim, keeps it in gossip, and emits a snapshot when anything changes.
//!
//! A record lives for an hour and a claim for years. Each node therefore plans to republish each record at a random
//! time before it expires, and the first to do so postpones the others. Without claims there are no timers.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bocage_base::{
    agenda::Agenda,
    codec::{self, Blob},
    id::{AttestorId, ContentHash, MeshId, NodeId, OperatorId, RequestId},
    machine::{Deadline, Machine, Outbox},
    notice::Notice,
    random::Seed,
    time::{Now, Timestamp},
};

use super::{Attestation, Claims, Publication, Rejection, VALIDITY_MAX};
use crate::{
    identity::Admitted,
    membership::Draft,
    record::{AHEAD_MAX, Kind, Known, Scope, Shared, Subject, lifetime_max},
};

/// Claims that a node stores, including lapsed ones. Half are reserved for the charter's attestors. Beyond it only
/// renewals and revocations are accepted.
pub const CLAIMS_MAX: usize = 4_096;
/// Claims by attestors outside the charter that one operator's nodes may introduce. More are rejected.
pub const UNLISTED_PER_PUBLISHER_MAX: usize = 256;
/// A node that signed this many live claim records leaves republishing to others, to spare its record quota.
const REPUBLISHED_MAX: usize = 256;
/// A node that signed this many live claim records rejects submissions.
const PUBLISHED_MAX: usize = 384;

/// Republishing starts this long before a record expires.
const MARGIN: Duration = Duration::from_mins(20);
/// It is spread over this long.
const SPREAD: Duration = Duration::from_mins(15);
/// The least wait for gossip to show a claim before this node republishes it.
const RETRY: Duration = Duration::from_secs(20);
/// Claims that arrive within this time share one snapshot.
const BATCH: Duration = Duration::from_millis(20);
/// The wall clock can jump, so expiry is checked at least this often.
const RECHECK: Duration = Duration::from_mins(1);
/// Followed by the claim's id.
const PREFIX: &[u8] = b"claims/1/";

/// What the electors have decided.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    pub admitted: Admitted,
    pub attestors: BTreeMap<AttestorId, String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A record that passed [`super::rule`].
    Learned(Shared),
    Expired(Shared),
    Trust(Trust),
    /// A user's claim, not yet verified. `unlisted` accepts an attestor that the charter does not name.
    Submit {
        request: RequestId,
        publication: Box<Publication>,
        unlisted: bool,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    Publish(Draft),
    /// `None` deletes the key.
    Persist {
        key: Blob,
        value: Option<Blob>,
    },
    Changed(Arc<Claims>),
    /// Success holds once the writes before it are durable.
    Submitted(RequestId, Result<(), Rejection>),
    Notice(Notice),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Refresh,
    Republish(ContentHash),
}

#[derive(Debug)]
struct Stored {
    id: ContentHash,
    attestor: AttestorId,
    attestation: Attestation,
    publisher: OperatorId,
    /// The encoded [`Publication`].
    content: Blob,
}

impl Stored {
    fn read(content: &Blob) -> Option<Self> {
        let publication: Publication = codec::decode("claim", content).ok()?;
        let attestor = AttestorId(publication.attestation.key().0);
        let attestation = publication.attestation.open().ok()?;
        let publisher = publication.publisher()?;
        Some(Self { id: attestation.id(attestor), attestor, attestation, publisher, content: content.clone() })
    }

    /// A total order, so that all nodes keep the same statement. A revocation wins a tie.
    fn rank(&self) -> (Timestamp, bool, &Blob) {
        (self.attestation.issued, self.attestation.revoked, &self.content)
    }

    /// Whether it and every statement that it replaced have expired.
    fn is_obsolete(&self, wall: Timestamp) -> bool {
        self.attestation.issued + VALIDITY_MAX < wall
    }
}

/// One node's claims.
#[derive(Debug)]
pub struct Registry {
    me: NodeId,
    mesh: MeshId,
    seed: Seed,
    trust: Trust,
    stored: BTreeMap<ContentHash, Stored>,
    /// Live records that this node signed.
    published: BTreeSet<Subject>,
    snapshot: Arc<Claims>,
    is_stale: bool,
    agenda: Agenda<Timer>,
    outbox: Outbox<Output>,
}

impl Registry {
    /// Restores the claims in `keyed`. Drain the outputs before the first input.
    #[must_use]
    pub fn open(seed: Seed, me: NodeId, mesh: MeshId, trust: Trust, keyed: &BTreeMap<Blob, Blob>, now: Now) -> Self {
        let mut this = Self {
            me,
            mesh,
            seed,
            trust,
            stored: BTreeMap::new(),
            published: BTreeSet::new(),
            snapshot: Arc::default(),
            is_stale: false,
            agenda: Agenda::default(),
            outbox: Outbox::default(),
        };
        let persisted = keyed.range(Blob::from(PREFIX)..).take_while(|(key, _)| key.starts_with(PREFIX));
        for claim in persisted.filter_map(|(_, content)| Stored::read(content)) {
            this.republish_after(now, claim.id, RETRY, RETRY);
            this.stored.insert(claim.id, claim);
        }
        this.refresh(now);
        this
    }

    fn submit(&mut self, now: Now, publication: &Publication, unlisted: bool) -> Result<(), Rejection> {
        publication.verify()?;
        let claim = Stored::read(&codec::encode(publication)).ok_or(Rejection::Unreadable)?;
        self.check_submission(&claim, now.wall, unlisted)?;
        if let Some(held) = self.stored.get(&claim.id) {
            if held.attestation == claim.attestation {
                return Ok(());
            }
            if held.rank() > claim.rank() {
                let Attestation { issued, revoked, .. } = held.attestation;
                return Err(if revoked { Rejection::Revoked(issued) } else { Rejection::Superseded(issued) });
            }
        }
        if self.published.len() >= PUBLISHED_MAX {
            return Err(Rejection::Full("this node has published too many claims in the last hour: use another node"));
        }
        let id = claim.id;
        self.store(claim)?;
        self.publish(now, id);
        self.refresh(now);
        Ok(())
    }

    fn check_submission(&self, claim: &Stored, wall: Timestamp, unlisted: bool) -> Result<(), Rejection> {
        let Attestation { mesh, operator, issued, expires, revoked, .. } = claim.attestation;
        let is_new = !self.stored.contains_key(&claim.id);
        match () {
            () if mesh != self.mesh => Err(Rejection::OtherMesh),
            () if issued > wall + AHEAD_MAX => Err(Rejection::Ahead),
            () if !revoked && expires <= wall => Err(Rejection::Expired(expires)),
            () if is_new && !self.trust.admitted.counts(&operator) => Err(Rejection::UnknownOperator(operator)),
            () if is_new && !unlisted && !self.is_listed(claim) => Err(Rejection::UnknownAttestor(claim.attestor)),
            () => Ok(()),
        }
    }

    fn is_listed(&self, claim: &Stored) -> bool {
        self.trust.attestors.contains_key(&claim.attestor)
    }

    fn check_quota(&self, claim: &Stored) -> Result<(), Rejection> {
        if self.stored.len() >= CLAIMS_MAX {
            return Err(Rejection::Full("the mesh holds too many claims"));
        }
        if self.is_listed(claim) {
            return Ok(());
        }
        let admitted = &self.trust.admitted;
        if !admitted.counts(&claim.publisher) && !admitted.excluded(&claim.publisher) {
            return Err(Rejection::UnknownOperator(claim.publisher));
        }
        let unlisted = || self.stored.values().filter(|it| !self.is_listed(it));
        let introduced = unlisted().filter(|it| it.publisher == claim.publisher).count();
        if introduced >= UNLISTED_PER_PUBLISHER_MAX || unlisted().count() >= CLAIMS_MAX / 2 {
            return Err(Rejection::Full("the quota for attestors outside the charter is exhausted"));
        }
        Ok(())
    }

    fn store(&mut self, claim: Stored) -> Result<(), Rejection> {
        if !self.stored.contains_key(&claim.id) {
            self.check_quota(&claim)?;
        }
        self.outbox.push(Output::Persist { key: key_of(claim.id), value: Some(claim.content.clone()) });
        self.stored.insert(claim.id, claim);
        Ok(())
    }

    /// Expired claims are stored too: one may replace an older claim that is still within its dates.
    fn learned(&mut self, now: Now, record: &Known) {
        let from = NodeId(record.signer().0);
        if from == self.me {
            self.published.insert(record.body.subject);
        } else {
            self.published.remove(&record.body.subject);
        }
        let Some(claim) = Stored::read(&record.body.content).filter(|it| !it.is_obsolete(now.wall)) else { return };
        let id = claim.id;
        if self.stored.get(&id).is_none_or(|held| held.rank() < claim.rank()) {
            if let Err(rejection) = self.store(claim) {
                let reason = format!("a claim was not stored: {rejection}");
                return self.outbox.push(Output::Notice(Notice::RecordRefused { from, reason }));
            }
            if !std::mem::replace(&mut self.is_stale, true) {
                self.agenda.set(Timer::Refresh, Some(Deadline { at: now.instant + BATCH, reason: "claims arrived" }));
            }
        }
        if self.is_current(id, record) {
            self.republish_after(now, id, record.body.expires.since(now.wall).saturating_sub(MARGIN), SPREAD);
        }
    }

    fn expired(&mut self, now: Now, record: &Known) {
        self.published.remove(&record.body.subject);
        if let Some(claim) = Stored::read(&record.body.content).filter(|it| self.is_current(it.id, record)) {
            self.republish_after(now, claim.id, Duration::ZERO, RETRY);
        }
    }

    fn is_current(&self, id: ContentHash, record: &Known) -> bool {
        self.stored.get(&id).is_some_and(|held| held.content == record.body.content)
    }

    fn republish_after(&mut self, now: Now, id: ContentHash, least: Duration, spread: Duration) {
        self.seed = self.seed.split("next");
        let at = now.instant + least + self.seed.rng().duration_below(spread);
        self.agenda.set(Timer::Republish(id), Some(Deadline { at, reason: "republish a claim" }));
    }

    /// Retries until the record is learned, because membership may be unable to sign it now.
    fn publish(&mut self, now: Now, id: ContentHash) {
        let Some(claim) = self.stored.get(&id) else { return };
        self.outbox.push(Output::Publish(Draft {
            kind: Kind::CLAIM,
            scope: Scope::Mesh,
            subject: Subject::of(&claim.content),
            line: 0,
            generation: 0,
            lifetime: lifetime_max(Kind::CLAIM),
            content: claim.content.clone(),
        }));
        self.republish_after(now, id, RETRY, RETRY);
    }

    fn refresh(&mut self, now: Now) {
        for (id, _) in self.stored.extract_if(.., |_, claim| claim.is_obsolete(now.wall)) {
            self.agenda.set(Timer::Republish(id), None);
            self.outbox.push(Output::Persist { key: key_of(id), value: None });
        }
        let latest = self.stored.values().map(|it| (it.attestor, it.attestation.clone()));
        let snapshot = Claims::new(self.trust.attestors.clone(), latest, now.wall);
        if snapshot != *self.snapshot {
            self.snapshot = Arc::new(snapshot);
            self.outbox.push(Output::Changed(Arc::clone(&self.snapshot)));
        }
        self.is_stale = false;
        let left = self.stored.values().map(|it| it.attestation.expires.since(now.wall));
        let wait = left.map(|left| if left.is_zero() { RECHECK } else { left.min(RECHECK) }).min();
        self.agenda.set(Timer::Refresh, wait.map(|wait| Deadline { at: now.instant + wait, reason: "claims expire" }));
    }
}

fn key_of(id: ContentHash) -> Blob {
    [PREFIX, &id.0].concat().into()
}

impl Machine for Registry {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        match input {
            Input::Learned(record) => self.learned(now, &record),
            Input::Expired(record) => self.expired(now, &record),
            Input::Trust(trust) => {
                self.trust = trust;
                self.refresh(now);
            }
            Input::Submit { request, publication, unlisted } => {
                let result = self.submit(now, &publication, unlisted);
                self.outbox.push(Output::Submitted(request, result));
            }
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        let mut room = REPUBLISHED_MAX.saturating_sub(self.published.len());
        while let Some(timer) = self.agenda.pop_due(now) {
            match timer {
                Timer::Refresh => self.refresh(now),
                Timer::Republish(id) if room == 0 => self.republish_after(now, id, RETRY, SPREAD),
                Timer::Republish(id) => {
                    room -= 1;
                    self.publish(now, id);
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
