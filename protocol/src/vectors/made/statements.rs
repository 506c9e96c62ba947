//! Signed statements, whole and spoilt.
use serde_json::{Value, json};

use super::{
    NOW, Strange,
    charter::{Admission, naming},
    forged, hex, key, party, rotated,
};
use crate::{
    app::internal::cache::Warrant,
    attestation,
    bundle::{BUNDLE_FORMAT, BundleHead, Part},
    cell::{
        AppClaim, Base, Carried, Command, DataKey, Delegation, HostAction, HostReport, InstanceState, Missed, Recovery,
        Rewrap, Role, SetBack, State, Support, Wrapping, billing, contract, fixture, rollout::Revision,
    },
    claims::{Attestation, Fact, Publication},
    codec,
    id::{ContentHash, ReplicaId},
    identity::{FOR_EVER, Keypair, Lineage, NodeCertificate, Ruling, Signed, Statement},
    internal::group_operation,
    reach::Alive,
    vectors::read::Countersignature,
};

/// One of each kind of statement, and each spoilt in every way that a reader must notice.
pub(super) fn statements() -> Value {
    let hosts = fixture::hosts(3);
    let (founding, host) = (fixture::Founding::of(&hosts), &hosts[0]);
    let state = State::found(&founding.genesis()).unwrap();
    let mut list = Vec::new();
    add(&mut list, &founding.tenant.signed_genesis());
    add(&mut list, &host.certificate);
    add(&mut list, &host.candidate().offer);
    add(&mut list, &founding.signed_release());
    add(&mut list, &host.grant(ContentHash::of(b"plan"), Role::Vote, state.tenant_id(), state.policy()));
    add(&mut list, &host.receipt(&founding.release.workload));
    add(
        &mut list,
        &Signed::seal(&host.keys, &host.batch(&state, fixture::op("d", 1), vec![fixture::set("s", "k", "v")])),
    );
    let mut group =
        crate::cell::DataGroup::from(host.batch(&state, fixture::op("d", 1), vec![fixture::set("s", "k", "v")]));
    group.batches.push((fixture::op("e", 1), vec![fixture::set("s", "l", "w")]));
    add(&mut list, &Signed::seal(&host.keys, &group));
    add(
        &mut list,
        &Signed::seal(&host.keys, &Support { cell: state.cell(), replica: ReplicaId(1), rules: 1, founded: None }),
    );
    let missed = Missed { cell: state.cell(), voter: ReplicaId(1), member: ReplicaId(2), missed: true, made: NOW };
    add(&mut list, &Signed::seal(&host.keys, &missed));
    let from = NOW + std::time::Duration::from_hours(1);
    let set_back = SetBack { cell: state.cell(), voter: ReplicaId(1), done: 0, from, to: NOW };
    add(&mut list, &Signed::seal(&host.keys, &set_back));
    let report = HostReport { cell: state.cell(), line: 1, action: HostAction::Ready(ReplicaId(4)) };
    add(&mut list, &Signed::seal(&host.keys, &report));
    add(&mut list, &Signed::seal(&host.keys, &HostReport { action: HostAction::Vouch(hosts[1].node()), ..report }));
    let claim = AppClaim { cell: state.cell(), app: state.app().into(), nodes: vec![host.node()] };
    add(&mut list, &Signed::seal(&key(1), &claim));
    let delegation = Delegation { cell: state.cell(), key: key(2).public(), name: "ci".into(), expires: from };
    add(&mut list, &Signed::seal(&key(1), &delegation));
    add_billing(&mut list, &founding, &state);
    add_contracts(&mut list, &founding, &state);
    add_attestations(&mut list, &founding, &state);
    add_claims(&mut list, host);
    add_group_order(&mut list, &founding, &state);
    add_warrant(&mut list, &founding, &state);
    let alive = Alive { process: 7, at: NOW, addresses: vec!["/ip4/192.0.2.1/udp/4001/quic-v1".to_owned()] };
    add(&mut list, &Signed::seal(&key(1), &alive));
    let wrapping = Wrapping::Wraps(vec![(hosts[1].node(), "wrapped".into())]);
    let rewrap = Rewrap { cell: state.cell(), line: 1, key: DataKey { generation: 1, rotated: 0 }, wrapping };
    add(&mut list, &Signed::seal(&host.keys, &rewrap));
    if let Command::Renew(renewal) = host.renewal(&state, 1, InstanceState::Running) {
        add(&mut list, &renewal);
    }
    if let Command::Renew(renewal) = host.serving(&state, 2, 1, Some("it traps")) {
        add(&mut list, &renewal);
    }
    let admission = Admission::witnessed_by(host);
    add(&mut list, &admission.motion);
    add(&mut list, &admission.ballot);
    add(&mut list, &admission.invite);
    add(&mut list, &admission.claim);
    add(&mut list, &admission.stamp);
    add(&mut list, &naming(&admission));
    let part = |bytes: &[u8]| Part { content: ContentHash::of(bytes), size_bytes: bytes.len() as u64 };
    let bundle = BundleHead {
        attachments: None,
        format: BUNDLE_FORMAT,
        exported: NOW,
        state: part(b"state"),
        components: vec![part(b"component")],
        tenant: founding.tenant.signed_genesis(),
        successions: Vec::new(),
    };
    add(&mut list, &Signed::seal(&founding.tenant.keys, &bundle));
    let base = Base { node: host.node(), replica: ReplicaId(1), term: 3, index: 42 };
    let recovery = Recovery {
        mesh: state.mesh(),
        cell: state.cell(),
        line: 1,
        base,
        fork: false,
        made: NOW,
        until: NOW + std::time::Duration::from_hours(1),
    };
    let recovery = Signed::seal(&founding.tenant.keys, &recovery);
    let (hash, cell, replica) = (recovery.hash(), state.cell(), ReplicaId(4));
    let carried = Carried { recovery: hash, cell, line: 2, index: 43, replica, at: NOW };
    add(&mut list, &recovery);
    add(&mut list, &Signed::seal(&host.keys, &carried));
    let ruling =
        Ruling { operator: party().genesis.operator(), node: host.node(), below: FOR_EVER, resolved: 0, made: NOW };
    add(&mut list, &Signed::seal(&key(1), &ruling));
    for (what, lineage, verdict) in [
        ("with a key that succeeded", rotated(&party(), 1, 2), "valid"),
        ("with a succession whose signature does not hold", forged_succession(), "signature"),
    ] {
        let mut certificate = host.certificate.open().unwrap();
        certificate.operator = lineage.genesis.clone();
        certificate.successions = Some(lineage.successions);
        let bytes = codec::encode(&Signed::seal(&key(2), &certificate));
        let what = format!("{}: {what}", NodeCertificate::DOMAIN);
        list.push(
            json!({ "what": what, "read_as": NodeCertificate::DOMAIN, "bytes": hex(&bytes), "verdict": verdict }),
        );
    }
    json!({
        "about": "An envelope is [domain, payload, key, signature]; the signature is over domain, a zero byte and payload. \
                  Read it as a statement of the domain `read_as`, and say: valid; signature (it does not hold); domain (a \
                  statement of another kind); malformed (it does not decode).",
        "statements": list,
    })
}

fn add_group_order(list: &mut Vec<Value>, founding: &fixture::Founding, state: &State) {
    let main = group_operation::Participant {
        cell: state.cell(),
        name: state.app().into(),
        revision: Revision::new(1, 0),
        is_new: false,
        is_surplus: false,
    };
    let order = group_operation::Order {
        id: ContentHash::of(b"operation"),
        kind: group_operation::Kind::Deploy,
        issued: NOW,
        parts: vec![main],
        steps: vec![0],
        drivers: founding.voters.iter().map(fixture::Host::node).collect(),
        can_undo: true,
        replaces: None,
    };
    add(list, &Signed::seal(&founding.tenant.keys, &order));
}

fn add_warrant(list: &mut Vec<Value>, founding: &fixture::Founding, state: &State) {
    let warrant = Warrant {
        cell: state.cell(),
        tenant: state.tenant_id(),
        app: state.app().into(),
        node: key(3).node(),
        hosts: vec!["shop.example.org".into()],
        expires: NOW,
    };
    add(list, &Signed::seal(&founding.voters[0].keys, &warrant));
}

fn add_claims(list: &mut Vec<Value>, publisher: &fixture::Host) {
    let claim = Attestation {
        mesh: fixture::mesh(),
        operator: party().genesis.operator(),
        site: None,
        fact: Fact::Certification("HDS".into()),
        issued: NOW,
        expires: NOW + std::time::Duration::from_hours(24),
        revoked: false,
    };
    let publication = codec::encode(&Publication::new(Signed::seal(&key(3), &claim), &publisher.identity()));
    let (claim, countersignature, _): (Signed<Attestation>, Signed<Countersignature>, Signed<NodeCertificate>) =
        codec::decode("publication", &publication).unwrap();
    add(list, &claim);
    add(list, &countersignature);
}

fn forged_succession() -> Lineage {
    let lineage = rotated(&party(), 1, 2);
    Lineage { successions: vec![forged(&lineage.successions[0])], ..lineage }
}

fn add<T: Statement>(list: &mut Vec<Value>, signed: &Signed<T>) {
    let bytes = codec::encode(signed).to_vec();
    let mut case = |what: &str, bytes: &[u8], verdict: &str| {
        let what = format!("{}: {what}", T::DOMAIN);
        list.push(json!({ "what": what, "read_as": T::DOMAIN, "bytes": hex(bytes), "verdict": verdict }));
    };
    case("as it was signed", &bytes, "valid");
    let payload = signed.envelope().payload.len();
    let signature_at = bytes.len() - 64;
    let key_at = signature_at - 2 - 32;
    let mut changed = |what: &str, at: usize, verdict: &str| {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        case(what, &changed, verdict);
    };
    changed("a bit of the payload changed", key_at - 2 - payload / 2, "signature");
    changed("a bit of the key changed", key_at, "signature");
    changed("a bit of the signature's R changed", signature_at, "signature");
    changed("a bit of the signature's S changed", signature_at + 32, "signature");
    case("cut short", &bytes[..bytes.len() - 1], "malformed");
    case("a byte behind it", &[&bytes[..], &[0]].concat(), "malformed");
    // RFC 8032 wants S below the group's order; S + order is the same to a lenient reader.
    let mut twin = bytes.clone();
    plus_order(&mut twin[signature_at + 32..]);
    case("S and the group's order more", &twin, "signature");
    // With the neutral point as key and R, and S = 0, a lenient equation holds for every message.
    let mut small = bytes.clone();
    small[key_at..key_at + 32].copy_from_slice(&NEUTRAL);
    small[signature_at..signature_at + 32].copy_from_slice(&NEUTRAL);
    small[signature_at + 32..].fill(0);
    case("a key of small order", &small, "signature");
    let mut other = signed.envelope().clone();
    other.domain = "bocage/v1/of-a-later-day".to_owned();
    case("the same payload and signature as another kind", &codec::encode(&other), "signature");
    let stranger = Signed::seal(&Keypair::from_secret(&[9; 32]), &Strange { text: "hello".into() });
    case("another kind, well signed", &codec::encode(&stranger), "domain");
}

/// The encoding of the neutral point of the curve.
const NEUTRAL: [u8; 32] = {
    let mut point = [0; 32];
    point[0] = 1;
    point
};

/// Adds the order of Ed25519's group, 2²⁵² + 27742317777372353535851937790883648493, little-endian.
fn plus_order(s: &mut [u8]) {
    const ORDER: [u8; 32] = [
        0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde, 0x14, 0, 0, 0, 0, 0,
        0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
    ];
    let mut carry = 0;
    for (byte, more) in s.iter_mut().zip(ORDER) {
        let sum = u16::from(*byte) + u16::from(more) + carry;
        *byte = sum.to_le_bytes()[0];
        carry = sum >> 8;
    }
}

fn add_attestations(list: &mut Vec<Value>, founding: &fixture::Founding, state: &State) {
    let (keys, history) = (&founding.voters[0].keys, ContentHash::of(b"history"));
    add(
        list,
        &Signed::seal(keys, &attestation::Attestation::new(state.cell(), attestation::Log::Cell, 1, 2, 3, history)),
    );
    add(list, &Signed::seal(keys, &attestation::Deputy::new(founding.voters[1].keys.public())));
}

fn add_contracts(list: &mut Vec<Value>, founding: &fixture::Founding, state: &State) {
    let (keys, tenant) = (&founding.voters[0].keys, state.tenant_id());
    let hold = Signed::seal(keys, &contract::Takedown::hold(tenant, Some("shop".into()), "phishing".into(), NOW));
    add(list, &hold);
    let mut directive = contract::Directive::default();
    (directive.tenant, directive.serial) = (tenant, 1);
    (directive.suspension, directive.holds) = (Some(("unpaid".into(), NOW)), vec![hold]);
    add(list, &Signed::seal(keys, &directive));
}

fn add_billing(list: &mut Vec<Value>, founding: &fixture::Founding, state: &State) {
    let (host, cell) = (&founding.voters[0], state.cell());
    let sponsorship = host.sponsor(state.tenant_id());
    add(list, &sponsorship.invitation);
    add(list, &sponsorship.acceptance);
    let terms = billing::Terms {
        cell,
        serial: 1,
        voters: vec![host.operator.operator_id()],
        budget: None,
        sponsorship: Some(sponsorship),
    };
    add(list, &founding.tenant.mandate(&terms).terms);
    add(list, &Signed::seal(&host.keys, &billing::Approval { statement: ContentHash::of(b"statement") }));
    let reading = billing::Reading {
        vote: billing::Vote { round: 1, wall: NOW, is_due: false },
        totals_ms: [(1, 3_600_000)].into(),
    };
    let action = HostAction::Billing(Box::new(billing::Action::Read(reading)));
    add(list, &Signed::seal(&host.keys, &HostReport { cell, line: 1, action }));
}
