use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_base::{
    codec::{self, Blob},
    id::{AttestorId, MeshId, OperatorId, RequestId},
    machine::Machine as _,
    random::Seed,
    resources::{Site, VoterPlace},
    time::{Instant, Now, Timestamp},
};

use super::*;
use crate::{
    identity::{
        Admitted, Keypair, NodeIdentity, Signed,
        fixture::{self, WALL},
    },
    record::{Known, Record, RecordBody, Shared, Subject},
};

const HOUR: Duration = Duration::from_hours(1);
/// The secret of the charter's attestor, and of another.
const LISTED: u8 = 1;
const UNLISTED: u8 = 2;

fn attestor(secret: u8) -> AttestorId {
    AttestorId(Keypair::from_secret(&[secret; 32]).public().0)
}

fn sign(secret: u8, claim: &Attestation) -> Signed<Attestation> {
    Signed::seal(&Keypair::from_secret(&[secret; 32]), claim)
}

fn identity(operator: &str) -> NodeIdentity {
    fixture::identity(operator, &format!("node of {operator}"), "paris", "FR")
}

fn place(operator: &str) -> VoterPlace {
    identity(operator).certified().standing.clone()
}

fn about(operator: &str, fact: Fact) -> Attestation {
    let (mesh, operator) = (fixture::mesh(), place(operator).operator);
    Attestation { mesh, operator, site: None, fact, issued: WALL, expires: WALL + 3 * HOUR, revoked: false }
}

fn hds() -> Attestation {
    about("alder", Fact::Certification("HDS".into()))
}

fn needs_hds() -> Requirements {
    Requirements { certifications: vec!["hds".into()], ..Requirements::default() }
}

fn trust() -> Trust {
    let admitted = Admitted::these(["alder", "birch"].map(|it| place(it).operator).into(), [].into());
    Trust { admitted, attestors: [(attestor(LISTED), "audit".into())].into() }
}

fn snapshot(claims: &[(u8, Attestation)]) -> Claims {
    Claims::new(trust().attestors, claims.iter().map(|(by, claim)| (attestor(*by), claim.clone())), WALL)
}

/// A registry with its disk and the records that it has published.
struct Node {
    identity: NodeIdentity,
    registry: Registry,
    now: Now,
    disk: BTreeMap<Blob, Blob>,
    records: Vec<Shared>,
    claims: Arc<Claims>,
}

impl Node {
    fn open(operator: &str, disk: BTreeMap<Blob, Blob>) -> Self {
        let (identity, now) = (identity(operator), Now { instant: Instant::START, wall: WALL });
        let registry = Registry::open(Seed([3; 32]), identity.node(), fixture::mesh(), trust(), &disk, now);
        let mut this = Self { identity, registry, now, disk, records: Vec::new(), claims: Arc::default() };
        this.drain();
        this
    }

    fn new(operator: &str) -> Self {
        Self::open(operator, BTreeMap::new())
    }

    fn record(&self, body: RecordBody) -> Shared {
        Arc::new(Known::of(Record { signed: self.identity.seal(&body), certificate: None }, body))
    }

    fn drain(&mut self) -> Option<Result<(), Rejection>> {
        let (mut result, before) = (None, self.records.len());
        while let Some(output) = self.registry.poll_output() {
            match output {
                Output::Publish(draft) => self.records.push(self.record(draft.body(self.now.wall.0, self.now.wall))),
                Output::Persist { key, value: Some(value) } => drop(self.disk.insert(key, value)),
                Output::Persist { key, value: None } => drop(self.disk.remove(&key)),
                Output::Changed(claims) => self.claims = claims,
                Output::Submitted(_, outcome) => result = Some(outcome),
                Output::Notice(_) => {}
            }
        }
        for index in before..self.records.len() {
            self.learn(&self.records[index].clone());
        }
        result
    }

    fn learn(&mut self, record: &Shared) {
        assert_eq!(rule(record, self.identity.certificate()), Ok(()));
        self.registry.handle_input(self.now, Input::Learned(record.clone()));
        self.drain();
    }

    fn submit(&mut self, claim: Signed<Attestation>, unlisted: bool) -> Result<(), Rejection> {
        let publication = Box::new(Publication::new(claim, &self.identity));
        self.registry.handle_input(self.now, Input::Submit { request: RequestId(1), publication, unlisted });
        self.drain().unwrap()
    }

    fn wait(&mut self, time: Duration) {
        let end = self.now.instant + time;
        while self.now.instant < end {
            let instant = self.registry.poll_timeout().map_or(end, |it| it.at.min(end));
            self.now = Now { instant, wall: WALL + instant.as_duration() };
            self.registry.handle_timeout(self.now);
            self.drain();
        }
    }

    fn objection(&self) -> Option<String> {
        self.claims.objection(Some(&needs_hds()), &place("alder"))
    }
}

fn forged() -> Signed<Attestation> {
    let mut envelope = sign(UNLISTED, &hds()).envelope().clone();
    envelope.key.0 = attestor(LISTED).0;
    envelope.into()
}

#[test]
fn bad_claims_are_rejected_with_their_reason_and_leave_no_state_or_timer() {
    let (mut node, stranger) = (Node::new("alder"), OperatorId::of(b"stranger"));
    for (claim, rejection) in [
        (forged(), Rejection::Forged),
        (sign(UNLISTED, &hds()), Rejection::UnknownAttestor(attestor(UNLISTED))),
        (sign(LISTED, &Attestation { expires: WALL, ..hds() }), Rejection::Expired(WALL)),
        (sign(LISTED, &Attestation { issued: WALL + HOUR, ..hds() }), Rejection::Ahead),
        (sign(LISTED, &Attestation { mesh: MeshId::default(), ..hds() }), Rejection::OtherMesh),
        (sign(LISTED, &Attestation { operator: stranger, ..hds() }), Rejection::UnknownOperator(stranger)),
        (node.identity.certified().signed.envelope().clone().into(), Rejection::Unreadable),
    ] {
        assert_eq!(node.submit(claim, false), Err(rejection));
    }
    for claim in [Attestation { expires: Timestamp(u64::MAX), ..hds() }, about("alder", Fact::Owner("\x1b[2J".into()))]
    {
        assert!(matches!(node.submit(sign(LISTED, &claim), false), Err(Rejection::Invalid(_))));
    }
    assert!(node.disk.is_empty() && node.records.is_empty() && node.registry.poll_timeout().is_none());
}

#[test]
fn gossip_rejects_a_forged_claim_and_one_under_another_subject() {
    let mut node = Node::new("alder");
    node.submit(sign(LISTED, &hds()), false).unwrap();
    let content = codec::encode(&Publication::new(forged(), &node.identity));
    let misfiled = RecordBody { subject: Subject::of(&content), ..node.records[0].body.clone() };
    let check = |body| rule(&node.record(body), node.identity.certificate());
    assert_eq!(check(misfiled.clone()), Err("the claim does not match its header"));
    assert_eq!(check(RecordBody { content, ..misfiled }), Err("the claim was forged or altered"));
}

#[test]
fn a_claim_survives_a_restart_stays_in_gossip_and_lapses_on_time() {
    let mut first = Node::new("alder");
    first.submit(sign(LISTED, &hds()), false).unwrap();
    let mut node = Node::open("alder", first.disk);
    node.wait(Duration::from_secs(3 * 3_600 - 1));
    assert_eq!(node.objection(), None);
    assert!((4..=5).contains(&node.records.len()));
    assert!(node.records.windows(2).all(|pair| pair[1].body.order.version < pair[0].body.expires.0));
    node.wait(Duration::from_secs(1));
    assert_eq!(node.objection().unwrap(), "its hds certification expired on 2027-01-15");
    node.registry.handle_timeout(Now { instant: node.now.instant + HOUR, wall: node.now.wall + VALIDITY_MAX });
    node.drain();
    assert!(node.disk.is_empty() && node.registry.poll_timeout().is_none());
}

#[test]
fn a_revocation_wins_in_either_order_until_the_attestor_issues_again() {
    let mut source = Node::new("alder");
    for claim in [hds(), hds().revocation(WALL - HOUR)] {
        source.submit(sign(LISTED, &claim), false).unwrap();
    }
    for order in [[0, 1], [1, 0]] {
        let mut node = Node::new("birch");
        for index in order {
            node.learn(&source.records[index]);
        }
        node.wait(Duration::from_secs(1));
        assert_eq!(node.objection().unwrap(), "its hds certification was revoked on 2027-01-15");
        assert_eq!(node.submit(sign(LISTED, &hds()), false), Err(Rejection::Revoked(WALL)));
        node.submit(sign(LISTED, &Attestation { issued: node.now.wall, ..hds() }), false).unwrap();
        assert_eq!(node.objection(), None);
    }
}

#[test]
fn an_exhausted_quota_blocks_no_revocation_listed_attestor_or_other_operator() {
    let (mut node, template) = (Node::new("alder"), hds());
    let nth = |number: usize| Attestation { fact: Fact::Certification(number.to_string()), ..template.clone() };
    for number in 0..UNLISTED_PER_PUBLISHER_MAX {
        node.submit(sign(UNLISTED, &nth(number)), true).unwrap();
    }
    assert!(matches!(node.submit(sign(UNLISTED, &hds()), true), Err(Rejection::Full(_))));
    node.submit(sign(UNLISTED, &nth(0).revocation(WALL)), false).unwrap();
    node.submit(sign(LISTED, &hds()), false).unwrap();
    Node::open("birch", node.disk).submit(sign(UNLISTED, &hds()), true).unwrap();
}

#[test]
fn requirements_are_met_only_by_trusted_claims_that_cover_the_site() {
    let at = |site: &str| Attestation { site: Some(Site(site.into())), ..hds() };
    let owned_in = |code: &str| about("alder", Fact::OwnerJurisdiction(code.parse().unwrap()));
    let both = Requirements { attestors: vec![attestor(UNLISTED)], ..needs_hds() };
    let own = Requirements { without_charter: true, ..both.clone() };
    let french = Requirements { owner_jurisdictions: vec!["FR".parse().unwrap()], certifications: Vec::new(), ..both };
    let excludes = Requirements { exclude_operators: vec![place("alder").operator], ..needs_hds() };
    let allows = Requirements { operators: vec![place("birch").operator], ..needs_hds() };
    for (requires, claims, expected) in [
        (&needs_hds(), vec![], "has no hds"),
        (&needs_hds(), vec![(LISTED, at("lyon"))], "another site"),
        (&needs_hds(), vec![(LISTED, at("paris")), (UNLISTED, hds().revocation(WALL))], "met"),
        (&needs_hds(), vec![(UNLISTED, hds())], "does not trust"),
        (&own, vec![(UNLISTED, hds())], "met"),
        (&own, vec![(LISTED, hds())], "does not trust"),
        (&french, vec![], "has no owner jurisdiction"),
        (&french, vec![(LISTED, owned_in("FR")), (3, owned_in("US"))], "met"),
        (&french, vec![(LISTED, owned_in("FR")), (UNLISTED, owned_in("US"))], "subject to US"),
        (&excludes, vec![(LISTED, hds())], "is in require.exclude_operators"),
        (&allows, vec![(LISTED, hds())], "is not in require.operators"),
    ] {
        let objection = snapshot(&claims).objection(Some(requires), &place("alder"));
        assert!(objection.as_deref().unwrap_or("met").contains(expected), "{claims:?}: {objection:?}");
    }
}

#[test]
fn a_tenants_attestor_can_merge_owner_groups_but_not_split_them() {
    let owner = |by, operator, name: &str| (by, about(operator, Fact::Owner(name.into())));
    let claims = snapshot(&[
        owner(LISTED, "alder", "Big Group"),
        owner(LISTED, "birch", "big-group"),
        owner(UNLISTED, "birch", "Other"),
        owner(UNLISTED, "cornel", "Other"),
    ]);
    let tenant = Requirements { attestors: vec![attestor(UNLISTED)], without_charter: true, ..needs_hds() };
    let owners = |requires| ["alder", "birch", "cornel"].map(|it| claims.owner(requires, place(it).operator));
    assert_eq!(owners(None)[1..], [owners(None)[0], place("cornel").operator]);
    assert_eq!(owners(Some(&tenant)), [owners(Some(&tenant))[0]; 3]);
}
