//! The records in force at one node, by slot. A pure data structure: it takes in, refuses, expires and compares; who is
//! told of what is `membership`'s.
//!
//! At most one record is in force per [`Key`]; newer ones replace older ones. Two unequal statements of one version by
//! one signer are a *contradiction*: both are kept as proof and the lower hash is in force, so that all nodes agree.
mod fellow;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::Arc,
};

use bocage_base::{
    flat::{FlatMap, Spread},
    id::{MeshId, NodeId},
    interned::{self, Fingerprint, InternedMap, both},
    planted::{self, Planted},
    resources::Jurisdiction,
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use super::{
    KeyWord, Keyring, Kind, Known, Learned, Order, RecordBody, Scope, Shared, Subject,
    authority::{self, ContentRule, Refused},
    digest::Totals,
    expiry::Expiry,
    shares::{Held, Shares},
};
use crate::identity::{Admitted, CertificateError, Certified, NodeCertificate};

/// Signers known at once; records of others are refused.
pub const CERTIFICATES_MAX: usize = 16_384;

/// Records of operators that are not admitted, each a request to be; more are refused until some expire.
pub const OUTSIDERS_MAX: usize = 256;

/// How far a record spreads, as seen from one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum Tier {
    /// To every node.
    #[n(0)]
    Mesh,
    /// To the nodes of this node's own jurisdiction.
    #[n(1)]
    Home,
    /// Of another jurisdiction or for subscribers: here because this node asked for it, or said it.
    #[n(2)]
    Asked,
}

/// One record is in force per key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// How far it spreads.
    pub tier: Tier,
    /// What it is about.
    pub kind: Kind,
    /// Whom it is about.
    pub subject: Subject,
}

/// What became of a record.
#[derive(Debug, PartialEq)]
pub enum Inserted {
    /// In force; there was none.
    Fresh,
    /// In force; this one was before.
    Newer(Shared),
    /// Known already: nothing changed.
    Duplicate,
    /// A newer one is, or was, in force: nothing changed.
    Stale,
    /// Its signer said two things at once. Both are kept; `kept` is in force.
    Contradiction {
        /// In force.
        kept: Shared,
        /// The two.
        proof: (Shared, Shared),
    },
    /// It does not count: nothing changed.
    Refused(Refused),
}

#[derive(Clone, Debug)]
struct Entry {
    record: Shared,
    /// The other half of a contradiction.
    other: Option<Shared>,
    /// The latest expiry of any version seen: until then an older one could come back.
    returns_until: Timestamp,
}

/// An expired record of which an older, longer-lived version may still be under way.
#[derive(Clone, Copy, Debug)]
struct Floor {
    order: Order,
    until: Timestamp,
    signer: NodeId,
}

/// See the top of this file.
#[derive(Clone, Debug)]
pub struct RecordSet {
    mesh: MeshId,
    home: Jurisdiction,
    entries: InternedMap<Key, Entry>,
    floors: BTreeMap<Key, Floor>,
    /// When entries and floors end.
    pub(super) expiry: Expiry,
    pub(super) totals: Totals,
    /// Of those who have records here.
    certificates: InternedMap<NodeId, Arc<Certified>>,
    /// Of linked peers, the same where they have records too. They lie apart, for each node has others.
    pinned: FlatMap<NodeId, Arc<Certified>>,
    /// Of what spreads by itself, and of what was asked for.
    shares: [Shares; 2],
    rules: FlatMap<Kind, ContentRule>,
    admitted: Admitted,
    outsiders: Option<ContentRule>,
    keyring: Arc<Keyring>,
    /// Words that changed the keyring and were not told yet.
    fresh: Vec<KeyWord>,
}

impl Spread for Kind {}

impl Fingerprint for Key {
    fn fingerprint(&self) -> u128 {
        both(self.subject.0.fingerprint(), u128::from(self.tier as u8) << 16 | u128::from(self.kind.0))
    }
}

impl interned::Key for Key {
    fn head(&self) -> u64 {
        let subject = self.subject.0.first_chunk().map_or(0, |head| u64::from_be_bytes(*head));
        (self.tier as u64) << 62 | u64::from(self.kind.0) << 46 | subject >> 18
    }
}

impl Fingerprint for Entry {
    fn fingerprint(&self) -> u128 {
        let other = self.other.as_ref().map_or(0, Fingerprint::fingerprint);
        both(self.record.fingerprint(), both(other, self.returns_until.fingerprint()))
    }
}

impl Key {
    fn of(tier: Tier, body: &RecordBody) -> Self {
        Self { tier, kind: body.kind, subject: body.subject }
    }

    fn all_of(tier: Tier, first: Kind, last: Kind) -> RangeInclusive<Self> {
        Self { tier, kind: first, subject: Subject([0; 32]) }..=Self {
            tier,
            kind: last,
            subject: Subject([u8::MAX; 32]),
        }
    }

    /// In which of a set's shares its record counts.
    fn share(self) -> usize {
        usize::from(self.tier == Tier::Asked)
    }
}

impl RecordSet {
    /// An empty set of a node in `home` that knows these keys.
    #[must_use]
    pub fn new(mesh: MeshId, home: Jurisdiction, keyring: Keyring) -> Self {
        Self {
            mesh,
            home,
            entries: InternedMap::default(),
            floors: BTreeMap::new(),
            expiry: Expiry::default(),
            totals: Totals::default(),
            certificates: InternedMap::default(),
            pinned: FlatMap::default(),
            shares: Default::default(),
            rules: FlatMap::default(),
            admitted: Admitted::everybody(),
            outsiders: None,
            keyring: Arc::new(keyring),
            fresh: Vec::new(),
        }
    }

    /// What an operator that is not admitted may say: this of kind `OPERATOR`, and nothing else.
    pub fn demand_of_outsiders(&mut self, rule: ContentRule) {
        self.outsiders = Some(rule);
    }

    /// Who counts here.
    #[must_use]
    pub const fn admitted(&self) -> &Admitted {
        &self.admitted
    }

    /// Whether a node's operator is known not to be admitted.
    #[must_use]
    pub fn is_outsider(&self, node: &NodeId) -> bool {
        self.admitted.members().is_some()
            && self.certificate(node).is_some_and(|by| !self.admitted.counts(&by.operator))
    }

    /// Counts these operators from now on; what others said is gone, and given back.
    pub fn count_only(&mut self, admitted: Admitted) -> Vec<Shared> {
        self.admitted = admitted;
        let counts = |key: &Key, entry: &Entry| {
            let by = self.certificates.get(&NodeId(entry.record.signer().0));
            key.kind == Kind::OPERATOR || by.is_none_or(|by| self.admitted.counts(&by.operator))
        };
        let gone: Vec<Key> =
            self.entries.iter().filter(|(key, entry)| !counts(key, entry)).map(|(key, _)| *key).collect();
        let records = self.take_out(gone);
        for record in &records {
            self.forget_signer(NodeId(record.signer().0));
        }
        records
    }

    /// Takes out what a node signed with versions above `newest`.
    pub fn take_back(&mut self, signer: NodeId, newest: u64) -> Vec<Shared> {
        let is_meant = |record: &Known| record.signer().0 == signer.0 && record.body.order.version > newest;
        let keys = self.entries.iter().filter(|(_, entry)| is_meant(&entry.record)).map(|(key, _)| *key).collect();
        self.take_out(keys)
    }

    /// Takes out the records of a kind that would be [refused](Refused::Ahead) at `wall`: they came before this clock was set back.
    pub fn take_ahead(&mut self, kind: Kind, wall: Timestamp) -> Vec<Shared> {
        let all = [Tier::Mesh, Tier::Home, Tier::Asked].into_iter().flat_map(|tier| self.of_kinds(tier, kind, kind));
        let ahead = all.filter(|(_, record)| record.body.order.version > (wall + authority::AHEAD_MAX).0);
        self.forget(ahead.map(|(key, _)| *key).collect())
    }

    /// Takes out what outranks a record in time by a version alone that would be [refused](Refused::Ahead) at `wall`: its signer's clock
    /// and this one were ahead together, and all that he has said since they were set back is taken for older.
    pub fn take_misdated(&mut self, record: &Known, wall: Timestamp) -> Option<Shared> {
        let key = Key::of(self.tier(record.body.scope), &record.body);
        let (held, ours) = self.entries.get(&key).map(|entry| (&entry.record, entry.record.body.order))?;
        let (theirs, newest) = (record.body.order, (wall + authority::AHEAD_MAX).0);
        let is_in_time = theirs.version <= newest && wall < record.body.expires;
        let is_misdated = ours.version > newest && (ours.line, ours.generation) == (theirs.line, theirs.generation);
        (is_in_time && is_misdated && held.signer() == record.signer()).then(|| self.forget(vec![key]).pop())?
    }

    /// Takes out records that were asked for, and of which nobody will say any more when they are outdated.
    pub fn take_asked(&mut self, kind: Kind, subjects: impl Iterator<Item = Subject>) -> Vec<Shared> {
        self.forget(subjects.map(|subject| Key { tier: Tier::Asked, kind, subject }).collect())
    }

    fn forget(&mut self, keys: Vec<Key>) -> Vec<Shared> {
        let gone = self.take_out(keys);
        for record in &gone {
            self.forget_signer(NodeId(record.signer().0));
        }
        gone
    }

    fn take_out(&mut self, keys: Vec<Key>) -> Vec<Shared> {
        let mut gone = Vec::with_capacity(keys.len());
        for key in keys {
            let Some(entry) = self.take(&key) else { continue };
            self.expiry.remove(entry.record.body.expires, key);
            self.account(key, NodeId(entry.record.signer().0), Held::by(&entry.record), Held::NOTHING);
            gone.push(entry.record);
        }
        gone
    }

    /// What is known here of keys.
    #[must_use]
    pub fn keyring(&self) -> &Arc<Keyring> {
        &self.keyring
    }

    /// Takes in a word about keys whose signatures were checked. Whoever drives the set then asks for `news`.
    pub fn learn(&mut self, word: &KeyWord) -> Learned {
        if self.keyring.weigh(word) != Learned::New {
            return self.keyring.weigh(word);
        }
        self.fresh.push(word.clone());
        Arc::make_mut(&mut self.keyring).learn(word)
    }

    /// The words that changed the keyring since this was last asked, and the records that count no more because of them:
    /// these are no longer in the set.
    pub fn news(&mut self) -> (Vec<KeyWord>, Vec<Shared>) {
        let fresh = std::mem::take(&mut self.fresh);
        let gone = if fresh.is_empty() { Vec::new() } else { self.purge() };
        (fresh, gone)
    }

    fn purge(&mut self) -> Vec<Shared> {
        let keyring = &self.keyring;
        let counts = |by: &Certified| keyring.counts(&by.certificate, by.signed.key()).is_ok();
        let all = self.certificates.iter().chain(self.pinned.iter());
        let void: BTreeSet<NodeId> = all.filter(|(_, by)| !counts(by)).map(|(node, _)| *node).collect();
        let is_void = |record: &Known| {
            let outranked = |word: &KeyWord| matches!(keyring.weigh(word), Learned::Not(_));
            // Though its signer has a later one by now: nobody would take the record from this node.
            let shows_a_dead_one = record.certificate().is_ok_and(|shown| shown.is_some_and(|by| !counts(by)));
            void.contains(&NodeId(record.signer().0))
                || shows_a_dead_one
                || record.word.as_deref().is_some_and(outranked)
        };
        let keys: Vec<Key> =
            self.entries.iter().filter(|(_, entry)| is_void(&entry.record)).map(|(key, _)| *key).collect();
        let gone = self.forget(keys);
        for node in void {
            self.pinned.remove(&node);
            self.certificates.remove(&node);
        }
        gone
    }

    /// What the owner of a kind demands of its content. Set before the first record of the kind comes.
    pub fn demand(&mut self, kind: Kind, rule: ContentRule) {
        self.rules.insert(kind, rule);
    }

    /// In which tier a scope is, seen from here.
    #[must_use]
    pub fn tier(&self, scope: Scope) -> Tier {
        match scope {
            Scope::Mesh => Tier::Mesh,
            Scope::Jurisdiction(jurisdiction) if jurisdiction == self.home => Tier::Home,
            Scope::Jurisdiction(_) | Scope::Subscribers => Tier::Asked,
        }
    }

    /// Takes a record in, whose signatures were checked, or says why not.
    pub fn insert(&mut self, record: &Shared, wall: Timestamp) -> Inserted {
        self.totals.age(wall);
        let key = Key::of(self.tier(record.body.scope), &record.body);
        let before = self.entries.get(&key);
        if let Some(entry) = before
            && (entry.record.hash == record.hash || entry.other.as_ref().is_some_and(|it| it.hash == record.hash))
        {
            return Inserted::Duplicate;
        }
        if self.outranked(&key, record, before) {
            return Inserted::Stale;
        }
        let before = before.cloned();
        if let Err(reason) = self.accept(key, record, before.as_ref(), wall) {
            return Inserted::Refused(reason);
        }
        let former = before.as_ref().map(|entry| NodeId(entry.record.signer().0));
        let former = former.or_else(|| self.floors.get(&key).map(|floor| floor.signer));
        let inserted = self.replace(key, record, before);
        if let Some(former) = former.filter(|former| former.0 != record.signer().0) {
            self.forget_signer(former);
        }
        inserted
    }

    /// Whether what is here makes the record old, without looking at its signer.
    fn outranked(&self, key: &Key, record: &Known, before: Option<&Entry>) -> bool {
        if self.floors.get(key).is_some_and(|floor| record.body.order <= floor.order) {
            return true;
        }
        let Some(entry) = before else { return false };
        let ours = &entry.record;
        if record.body.order != ours.body.order {
            return record.body.order < ours.body.order;
        }
        // Two signers at one version contradict nobody: the lower hash is in force. Nor is a third statement news.
        record.hash > ours.hash && (record.signer() != ours.signer() || entry.other.is_some())
    }

    fn accept(&mut self, key: Key, record: &Known, before: Option<&Entry>, wall: Timestamp) -> Result<(), Refused> {
        let signer = NodeId(record.signer().0);
        let held = self.certificates.get(&signer);
        let by = self.certified(record, held.or_else(|| self.pinned.get(&signer)), wall)?;
        authority::check(record, signer, &by.certificate, wall)?;
        if let Some(word) = &record.word {
            if Keyring::is_ahead(word, wall) {
                return Err(Refused::Ahead);
            }
            if let Learned::Not(why) = self.keyring.weigh(word) {
                return Err(Refused::Content(why));
            }
        }
        if let Some(rule) = self.rules.get(&key.kind) {
            rule(record, &by.certificate).map_err(Refused::Content)?;
        }
        if !self.admitted.counts(&by.operator) {
            self.check_outsider(key, record, &by.certificate)?;
        }
        let replaced = before.filter(|old| old.record.signer() == record.signer());
        let gone = replaced.map_or(Held::NOTHING, |old| Held::by(&old.record));
        self.shares[key.share()].room(by, gone, Held::by(record))?;
        if held.is_none() && self.certificates.len() >= CERTIFICATES_MAX && !self.pinned.contains_key(&signer) {
            return Err(Refused::SignersFull);
        }
        if held.is_none_or(|held| !Arc::ptr_eq(held, by)) {
            let by = Arc::clone(by);
            self.learn_lineage(&by);
            if let Some(pinned) = self.pinned.get_mut(&signer) {
                pinned.clone_from(&by);
            }
            self.certificates.insert(signer, by);
        }
        if let Some(word) = &record.word {
            self.learn(word);
        }
        Ok(())
    }

    fn check_outsider(&self, key: Key, record: &Known, by: &NodeCertificate) -> Result<(), Refused> {
        let rule = self.outsiders.filter(|_| key.kind == Kind::OPERATOR);
        let rule = rule.ok_or(Refused::Outsider("it can only request admission"))?;
        rule(record, by).map_err(Refused::Outsider)?;
        let is_another = |known: &&Shared| {
            let signer = self.certificates.get(&NodeId(known.signer().0));
            known.body.subject != key.subject && signer.is_some_and(|by| !self.admitted.counts(&by.operator))
        };
        if self.of_kind(key.tier, Kind::OPERATOR).filter(is_another).count() >= OUTSIDERS_MAX {
            return Err(Refused::OutsidersFull);
        }
        Ok(())
    }

    /// Keeps what a certificate that counts shows of a member's keys. Those of strangers would fill the keyring, here and everywhere.
    fn learn_lineage(&mut self, by: &Certified) {
        if by.certificate.successions.is_some() && self.admitted.counts(&by.operator) {
            self.learn(&KeyWord::Lineage(by.certificate.lineage()));
        }
    }

    /// The signer's certificate: the one that came along, or the one known, whichever is later.
    fn certified<'a>(
        &self,
        record: &'a Known,
        known: Option<&'a Arc<Certified>>,
        wall: Timestamp,
    ) -> Result<&'a Arc<Certified>, Refused> {
        let signer = NodeId(record.signer().0);
        if let Some(shown) = record.certificate()?
            && known.is_none_or(|known| known.signed != shown.signed)
        {
            self.check(shown, wall)?;
            if shown.certificate.node != signer {
                return Err(Refused::OtherCertificate);
            }
            if known.is_none_or(|known| known.certificate.serial <= shown.certificate.serial) {
                return Ok(shown);
            }
        }
        let known = known.ok_or(Refused::UnknownSigner)?;
        let expires = known.certificate.expires;
        if expires <= wall {
            return Err(CertificateError::Expired { node: signer, expires }.into());
        }
        Ok(known)
    }

    fn check(&self, shown: &Certified, wall: Timestamp) -> Result<(), CertificateError> {
        let certificate = &shown.certificate;
        certificate.check(self.mesh, wall)?;
        let counts = self.keyring.counts(certificate, shown.signed.key());
        counts.map_err(|why| CertificateError::Void { node: certificate.node, why })
    }

    fn replace(&mut self, key: Key, record: &Shared, before: Option<Entry>) -> Inserted {
        let mut returns_until = record.body.expires;
        if let Some(floor) = self.floors.remove(&key) {
            self.expiry.remove(floor.until, key);
            returns_until = returns_until.max(floor.until);
            self.account(key, floor.signer, Held::FLOOR, Held::NOTHING);
        }
        let Some(old) = before else {
            self.put(key, Entry { record: record.clone(), other: None, returns_until }, None);
            return Inserted::Fresh;
        };
        returns_until = returns_until.max(old.returns_until);
        if old.record.body.order < record.body.order || old.record.signer() != record.signer() {
            self.put(key, Entry { record: record.clone(), other: None, returns_until }, Some(&old.record));
            return Inserted::Newer(old.record);
        }
        if planted::has(Planted::ForgottenProof) {
            return Inserted::Stale;
        }
        let (kept, other) = if record.hash < old.record.hash { (record, &old.record) } else { (&old.record, record) };
        self.put(key, Entry { record: kept.clone(), other: Some(other.clone()), returns_until }, Some(&old.record));
        Inserted::Contradiction { kept: kept.clone(), proof: (kept.clone(), other.clone()) }
    }

    /// Puts an entry where this record is, or none.
    fn put(&mut self, key: Key, entry: Entry, old: Option<&Shared>) {
        let (signer, come) = (NodeId(entry.record.signer().0), Held::by(&entry.record));
        let mut gone = Held::NOTHING;
        if let Some(old) = old {
            self.expiry.remove(old.body.expires, key);
            self.totals.remove(key, old);
            if old.signer() == entry.record.signer() {
                gone = Held::by(old);
            } else {
                self.account(key, NodeId(old.signer().0), Held::by(old), Held::NOTHING);
            }
        }
        self.account(key, signer, gone, come);
        self.expiry.add(entry.record.body.expires, key);
        self.totals.add(key, &entry.record);
        self.entries.insert(key, entry);
    }

    fn take(&mut self, key: &Key) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.totals.remove(*key, &entry.record);
        Some(entry)
    }

    /// At a key, of a signer's records this is gone and that has come.
    fn account(&mut self, key: Key, signer: NodeId, gone: Held, come: Held) {
        let by = || &**self.certificates.get(&signer).expect("only a signer's whose certificate is known are put in");
        self.shares[key.share()].account(signer, by, gone, come);
    }

    /// Takes out what is void at `wall`, oldest expiry first.
    pub fn expire(&mut self, wall: Timestamp) -> Vec<Shared> {
        self.totals.age(wall);
        let mut gone = Vec::new();
        let ends = |keys: RangeInclusive<Key>| {
            let entries = self.entries.range(keys.clone()).map(|(key, entry)| (entry.record.body.expires, *key));
            entries.chain(self.floors.range(keys).map(|(key, floor)| (floor.until, *key)))
        };
        let all_of = |kind| {
            let tiers = [Tier::Mesh, Tier::Home, Tier::Asked].into_iter();
            tiers.flat_map(move |tier| ends(Key::all_of(tier, kind, kind)))
        };
        for key in self.expiry.take_until(wall, all_of) {
            if let Some(floor) = self.floors.remove(&key) {
                self.account(key, floor.signer, Held::FLOOR, Held::NOTHING);
                self.forget_signer(floor.signer);
            } else if let Some(entry) = self.take(&key) {
                let signer = NodeId(entry.record.signer().0);
                if entry.returns_until > wall {
                    // Its place in its signer's share stays taken, so that floors are bounded too.
                    self.account(key, signer, Held::by(&entry.record), Held::FLOOR);
                    let floor = Floor { order: entry.record.body.order, until: entry.returns_until, signer };
                    self.floors.insert(key, floor);
                    self.expiry.add(floor.until, key);
                } else {
                    self.account(key, signer, Held::by(&entry.record), Held::NOTHING);
                    self.forget_signer(signer);
                }
                gone.push(entry.record);
            }
        }
        gone
    }

    fn forget_signer(&mut self, signer: NodeId) {
        if !self.shares.iter().any(|shares| shares.has(signer)) {
            self.certificates.remove(&signer);
        }
    }

    /// Before then `expire` has nothing to do.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Timestamp> {
        self.expiry.next()
    }

    /// Keeps a linked peer's certificate for as long as the link is up.
    ///
    /// # Errors
    /// When it does not count.
    pub fn pin(&mut self, shown: &Arc<Certified>, wall: Timestamp) -> Result<Arc<Certified>, CertificateError> {
        self.check(shown, wall)?;
        let node = shown.certificate.node;
        let outranks = |known: &&Arc<Certified>| {
            known.signed == shown.signed || known.certificate.serial > shown.certificate.serial
        };
        let counts = self.certificate_of(&node).filter(outranks).unwrap_or(shown).clone();
        self.learn_lineage(&counts);
        if self.certificates.get(&node).is_some_and(|known| !Arc::ptr_eq(known, &counts)) {
            self.certificates.insert(node, counts.clone());
        }
        self.pinned.insert(node, counts.clone());
        Ok(counts)
    }

    /// The link is gone: the certificate stays only as long as records of its node do.
    pub fn unpin(&mut self, node: NodeId) {
        self.pinned.remove(&node);
        self.forget_signer(node);
    }

    /// What is known of a node's certificate.
    #[must_use]
    pub fn certificate(&self, node: &NodeId) -> Option<&Certified> {
        self.certificate_of(node).map(Arc::as_ref)
    }

    fn certificate_of(&self, node: &NodeId) -> Option<&Arc<Certified>> {
        self.certificates.get(node).or_else(|| self.pinned.get(node))
    }

    /// Has a record that just came, and that nobody else holds, share what is here of its signer.
    pub fn share(&self, record: &mut Shared) {
        if Arc::strong_count(record) == 1
            && let Some(record) = Arc::get_mut(record)
            && let Some(known) = self.certificate_of(&NodeId(record.signer().0))
        {
            record.share_certificate(known);
        }
    }

    /// The record in force.
    #[must_use]
    pub fn find(&self, tier: Tier, kind: Kind, subject: Subject) -> Option<&Shared> {
        self.entries.get(&Key { tier, kind, subject }).map(|entry| &entry.record)
    }

    /// The record in force in whichever tier has one: this node's own first.
    #[must_use]
    pub fn find_any(&self, kind: Kind, subject: Subject) -> Option<&Shared> {
        [Tier::Home, Tier::Mesh, Tier::Asked].into_iter().find_map(|tier| self.find(tier, kind, subject))
    }

    /// The two halves of a contradiction about a subject: the subject is flagged.
    #[must_use]
    pub fn contradiction(&self, tier: Tier, kind: Kind, subject: Subject) -> Option<(&Shared, &Shared)> {
        let entry = self.entries.get(&Key { tier, kind, subject })?;
        entry.other.as_ref().map(|other| (&entry.record, other))
    }

    /// All in force of a tier, by kind and subject.
    pub fn of_tier(&self, tier: Tier) -> impl Iterator<Item = &Shared> {
        self.of_kinds(tier, Kind(0), Kind(u16::MAX)).map(|(_, record)| record)
    }

    /// All in force of a kind in a tier, by subject.
    pub fn of_kind(&self, tier: Tier, kind: Kind) -> impl Iterator<Item = &Shared> {
        self.of_kinds(tier, kind, kind).map(|(_, record)| record)
    }

    /// Whom those of a kind in a tier are about, in order: no record is looked into.
    pub fn subjects(&self, tier: Tier, kind: Kind) -> impl Iterator<Item = Subject> {
        self.of_kinds(tier, kind, kind).map(|(key, _)| key.subject)
    }

    fn of_kinds(&self, tier: Tier, first: Kind, last: Kind) -> impl Iterator<Item = (&Key, &Shared)> {
        self.range(Key::all_of(tier, first, last))
    }

    pub(super) fn range(&self, keys: RangeInclusive<Key>) -> impl Iterator<Item = (&Key, &Shared)> {
        self.entries.range(keys).map(|(key, entry)| (key, &entry.record))
    }

    pub(super) fn floor_of(&self, keys: RangeInclusive<Key>) -> Option<Order> {
        self.floors.range(keys).next().map(|(_, floor)| floor.order)
    }

    /// Records are about to be taken in: see [`bocage_base::prefetch`].
    pub(crate) fn prefetch_for_records(&self) {
        self.entries.prefetch();
        self.expiry.prefetch();
        self.certificates.prefetch();
        self.shares[0].prefetch();
        self.rules.prefetch();
        self.totals.prefetch();
    }

    /// Headers are about to be looked up.
    pub(crate) fn prefetch_for_headers(&self) {
        self.entries.prefetch();
    }

    /// How many are in force.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether none is.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}
