//! The bindings that gossip brought, by host and by cell, and the cells whose binding somebody here still waits for.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use minicbor::{Decode, Decoder, data::Type, decode};

use super::{
    DomainClaim,
    deleted::Deleted,
    names::Names,
    signed::{self, SignedBinding, SignedBindings, is_signed},
    wire::Binding,
};
use crate::{
    birth::host_of,
    id::{CellId, ContentHash, TenantId},
    interned::InternedMap,
    record::{Content, Kind, Order, Shared, Subject},
    time::Instant,
};

/// Cells that are sought at once; of more, the one sought longest is forgotten.
const SOUGHT_MAX: usize = 1_024;
/// A cell is sought so long: longer than any call waits for an answer.
const SOUGHT: Duration = Duration::from_mins(2);

/// A binding, and what follows from it alone. Every node of the mesh takes in every binding: where many share a record, this is worked out once.
struct Claim {
    binding: Arc<Binding>,
    subject: Subject,
    host: ContentHash,
    /// Its host is its app's own in the zone that begins there.
    zone_at: Option<usize>,
}

impl Content for Claim {
    const KIND: Kind = Kind::BINDING;
    const NAME: &'static str = "binding";
}

impl<'b> Decode<'b, ()> for Claim {
    fn decode(decoder: &mut Decoder<'b>, context: &mut ()) -> Result<Self, decode::Error> {
        // A plain binding starts with its hostname, and a signed one with a whole binding.
        let mut ahead = decoder.clone();
        ahead.array()?;
        let (subject, binding) = if ahead.datatype()? == Type::Array {
            let binding = SignedBinding::decode(decoder, context)?.binding;
            (signed::subject_of(&binding), binding)
        } else {
            let binding = Binding::decode(decoder, context)?;
            (binding.subject(), binding)
        };
        let own = host_of(&binding.app, binding.tenant, "");
        let zone_at = binding.host.starts_with(&own).then_some(own.len());
        Ok(Self { subject, host: hash(&binding.host), zone_at, binding: Arc::new(binding) })
    }
}

/// Something was said of a host, or is void.
pub(super) struct News {
    pub(super) binding: Arc<Binding>,
    /// Another cell claims the host too.
    pub(super) contested: bool,
}

fn read(record: &Shared) -> Option<Arc<Binding>> {
    record.content::<Claim>().map(|claim| Arc::clone(&claim.binding))
}

/// A host as a key.
fn hash(host: &str) -> ContentHash {
    ContentHash::of(host.as_bytes())
}

/// The claim that gets a hostname. Proven claims exclude the others. Then the first tenant wins, and among its cells a
/// signed claim, and then the latest.
fn holder<'a>(claims: impl Iterator<Item = &'a Shared>, proven: &BTreeSet<DomainClaim>) -> Option<Arc<Binding>> {
    let mut claims: Vec<_> = claims.filter_map(|record| Some((read(record)?, record))).collect();
    let is_proven = |claim: &Binding| !proven.is_empty() && proven.contains(&domain_claim(claim));
    if claims.iter().any(|(claim, _)| is_proven(claim)) {
        claims.retain(|(claim, _)| is_proven(claim));
    }
    let owner = claims.iter().min_by_key(|(claim, _)| (claim.since, claim.tenant))?.0.tenant;
    let own = claims.into_iter().filter(|(claim, _)| claim.tenant == owner);
    own.max_by_key(|(claim, record)| (is_signed(record), claim.since, record.body.order.version))
        .map(|(claim, _)| claim)
}

fn domain_claim(binding: &Binding) -> DomainClaim {
    DomainClaim { domain: binding.host.clone(), tenant: binding.tenant, app: binding.app.clone() }
}

/// See the module. Bounded as the set of records is: what expires there is dropped here. There is one for each app of the mesh.
#[derive(Debug, Default)]
pub(super) struct Bindings {
    /// By the host's hash. Several cells may claim a host.
    by_host: InternedMap<(ContentHash, CellId), Shared>,
    by_cell: InternedMap<(CellId, ContentHash), ()>,
    sought: BTreeMap<CellId, Instant>,
    signed: SignedBindings,
    pub(super) deleted: Deleted,
    proven: BTreeSet<DomainClaim>,
}

impl Bindings {
    /// Keeps what a record says, unless it does not bind what it claims to, no voter that it names signed it, or its app may not claim
    /// the host. Of one that is claimed no more nothing is kept.
    pub(super) fn learn(&mut self, record: Shared, names: &Names) -> Option<News> {
        let claim = record.content::<Claim>()?;
        let Claim { binding, subject, host, zone_at } = &*claim;
        let is_own = zone_at.is_some_and(|at| binding.host[at..] == *names.zone());
        let genuine = record.body.subject == *subject
            && binding.voters.iter().any(|(node, _)| node.0 == record.signer().0)
            && (is_own || names.is_outside(&binding.host));
        if !genuine {
            return None;
        }
        if is_own {
            self.deleted.learn(&record, binding);
        }
        if is_signed(&record) {
            self.signed.set(*host, binding, (!binding.has_ended()).then_some(record));
        } else if binding.has_ended() {
            self.drop_one(*host, binding.cell);
        } else if self.by_host.insert((*host, binding.cell), record).is_none() {
            self.by_cell.insert((binding.cell, *host), ());
        }
        Some(self.news(&claim))
    }

    /// Holds what a fellow holds from now on, and gives what of that is new and about these hosts, or those of these cells or of sought ones.
    pub(super) fn take_over<'a>(
        &mut self,
        fellow: &Self,
        cells: impl Iterator<Item = CellId>,
        hosts: impl Iterator<Item = &'a str>,
    ) -> Vec<Shared> {
        let before = std::mem::replace(&mut self.by_host, fellow.by_host.clone());
        self.by_cell = fellow.by_cell.clone();
        let of_cells = cells.chain(self.sought.keys().copied()).flat_map(|cell| self.hosts_of(cell));
        let hosts: BTreeSet<ContentHash> = of_cells.chain(hosts.map(hash)).collect();
        let claims = hosts.into_iter().flat_map(|host| self.claims(host).map(move |(cell, it)| ((host, cell), it)));
        let new = claims.filter(|(key, record)| before.get(key).is_none_or(|held| held.hash != record.hash));
        new.map(|(_, record)| record.clone()).collect()
    }

    /// Drops what an expired record said, unless something newer took its place.
    pub(super) fn forget(&mut self, record: &Shared) -> Option<News> {
        let claim = record.content::<Claim>()?;
        if is_signed(record) {
            self.signed.of_host(claim.host).find(|(_, held)| held.hash == record.hash)?;
            self.signed.set(claim.host, &claim.binding, None);
            return Some(self.news(&claim));
        }
        self.by_host.get(&(claim.host, claim.binding.cell)).filter(|held| held.hash == record.hash)?;
        self.drop_one(claim.host, claim.binding.cell);
        Some(self.news(&claim))
    }

    /// The same for the binding of a deleted app. Returns its cell.
    pub(super) fn forget_deleted(&mut self, record: &Shared) -> Option<CellId> {
        self.deleted.forget(record, &*read(record)?)
    }

    fn news(&self, Claim { binding, host, .. }: &Claim) -> News {
        let is_rival = |other: Arc<Binding>| (other.cell, other.tenant) != (binding.cell, binding.tenant);
        News {
            contested: self.claims(*host).filter_map(|(_, record)| read(record)).any(is_rival),
            binding: Arc::clone(binding),
        }
    }

    fn drop_one(&mut self, host: ContentHash, cell: CellId) {
        self.by_host.remove(&(host, cell));
        self.by_cell.remove(&(cell, host));
    }

    fn claims(&self, host: ContentHash) -> impl Iterator<Item = (CellId, &Shared)> {
        let claims = self.by_host.range((host, CellId([0; 32]))..=(host, CellId([u8::MAX; 32])));
        claims.map(|((_, cell), record)| (*cell, record)).chain(self.signed.of_host(host))
    }

    /// The cells that claim a host.
    pub(super) fn claimants(&self, host: &str) -> Vec<CellId> {
        let cells: BTreeSet<_> = self.claims(hash(host)).map(|(cell, _)| cell).collect();
        cells.into_iter().collect()
    }

    pub(super) fn claims_to(&self, domain: &str) -> BTreeSet<DomainClaim> {
        self.claims(hash(domain)).filter_map(|(_, record)| read(record)).map(|it| domain_claim(&it)).collect()
    }

    /// Replaces the proven claims, and returns the domains concerned.
    pub(super) fn prove(&mut self, proven: BTreeSet<DomainClaim>) -> BTreeSet<String> {
        let before = std::mem::replace(&mut self.proven, proven);
        before.symmetric_difference(&self.proven).map(|claim| claim.domain.clone()).collect()
    }

    /// The cell's latest binding with this tenant's signature.
    pub(super) fn signed_of(&self, cell: CellId, tenant: TenantId) -> Option<(Order, Arc<Binding>)> {
        let all = self.signed.of_cell(cell).filter_map(|record| Some((record.body.order, read(record)?)));
        all.filter(|(_, binding)| binding.tenant == tenant).max_by_key(|(order, _)| *order)
    }

    /// Which cell answers for a host.
    pub(super) fn of_host(&self, host: &str) -> Option<Arc<Binding>> {
        holder(self.claims(hash(host)).map(|(_, record)| record), &self.proven)
    }

    /// What a cell said of the hosts that it claims: of each, the same voters.
    pub(super) fn of_cell(&self, cell: CellId) -> impl Iterator<Item = Arc<Binding>> {
        let plain = self.hosts_of(cell).filter_map(move |host| self.by_host.get(&(host, cell)));
        self.signed.of_cell(cell).chain(plain).filter_map(read)
    }

    /// The one of them that was said last, and its place among all that its cell has said.
    pub(super) fn latest_of(&self, cell: CellId, tenant: TenantId) -> Option<(Order, Arc<Binding>)> {
        if let Some(signed) = self.signed_of(cell, tenant) {
            return Some(signed);
        }
        let records = self.hosts_of(cell).filter_map(|host| self.by_host.get(&(host, cell)));
        let latest = records.max_by_key(|record| record.body.order)?;
        Some((latest.body.order, read(latest)?))
    }

    fn hosts_of(&self, cell: CellId) -> impl Iterator<Item = ContentHash> {
        let hosts = (cell, ContentHash([0; 32]))..=(cell, ContentHash([u8::MAX; 32]));
        self.by_cell.range(hosts).map(|((_, host), ())| *host)
    }

    /// The hosts that a tenant claims, by host: for each the last claim of his, and whether he has it.
    pub(super) fn of_tenant(&self, tenant: TenantId) -> Vec<(Arc<Binding>, bool)> {
        let is_his = |record: &Shared| read(record).is_some_and(|binding| binding.tenant == tenant);
        let hosts: BTreeSet<_> = self
            .by_host
            .iter()
            .filter(|(_, record)| is_his(record))
            .map(|((host, _), _)| *host)
            .chain(self.signed.hosts_of(tenant))
            .collect();
        let last = |host| {
            let claims = || self.claims(host).map(|(_, record)| record);
            let binding = holder(claims().filter(|record| is_his(record)), &self.proven)?;
            let has = holder(claims(), &self.proven).is_some_and(|holder| holder.tenant == tenant);
            Some((binding, has))
        };
        let mut bindings: Vec<_> = hosts.into_iter().filter_map(last).collect();
        bindings.sort_by(|(one, _), (other, _)| one.host.cmp(&other.host));
        bindings
    }

    /// Somebody here waits to hear who votes in this cell.
    pub(super) fn seek(&mut self, now: Instant, cell: CellId) {
        self.sought.retain(|_, since| now < *since + SOUGHT);
        if self.sought.len() >= SOUGHT_MAX && !self.sought.contains_key(&cell) {
            let oldest = self.sought.iter().min_by_key(|(_, since)| **since).map(|(cell, _)| *cell);
            oldest.map(|cell| self.sought.remove(&cell));
        }
        self.sought.insert(cell, now);
    }

    /// Whether somebody waited for this cell; from now on nobody does.
    pub(super) fn found(&mut self, now: Instant, cell: CellId) -> bool {
        self.sought.remove(&cell).is_some_and(|since| now < since + SOUGHT)
    }
}
