mod pairs;
mod relayed;
mod search;

use std::collections::BTreeSet;

use super::*;
use crate::{
    capacity::fixture::law,
    id::CellId,
    identity::{Admitted, Genesis, Keypair, Party, PublicKey, Signed},
    resources::Site,
    time::Timestamp,
};

const WALL: Timestamp = Timestamp(1_000_000_000);

pub(super) fn identity(number: u8, mesh: MeshId) -> NodeIdentity {
    identity_of(number + 100, number, mesh)
}

fn identity_of(operator: u8, number: u8, mesh: MeshId) -> NodeIdentity {
    let operator = Keypair::from_secret(&[operator; 32]);
    let keys = Keypair::from_secret(&[number; 32]);
    let certificate = NodeCertificate {
        mesh,
        operator: Genesis::new(Party::Operator, "test", operator.public(), Timestamp(0)),
        node: keys.node(),
        site: Site("one".into()),
        jurisdiction: "FR".parse().unwrap(),
        domains: Vec::new(),
        not_before: Timestamp(0),
        expires: Timestamp(u64::MAX),
        serial: 1,
        sealing: PublicKey::default(),
        successions: None,
    };
    NodeIdentity::new(keys, Signed::seal(&operator, &certificate), mesh, WALL).unwrap()
}

fn at(ms: u64) -> Now {
    Now { instant: Instant::from_nanos(ms * 1_000_000), wall: WALL + Duration::from_millis(ms) }
}

pub(super) fn mesh() -> MeshId {
    MeshId::of(b"mesh")
}

fn reach(bootstrap: &[(NodeId, Vec<Address>)]) -> Reach {
    reach_of(Config { bootstrap: bootstrap.to_vec(), ..Config::default() })
}

fn reach_of(config: Config) -> Reach {
    Reach::open(Seed([1; 32]), identity(1, mesh()), mesh(), (DiskId::default(), 1), config)
}

fn drain(reach: &mut Reach) -> Vec<Output> {
    std::iter::from_fn(|| reach.poll_output()).collect()
}

fn step(reach: &mut Reach, now: Now, input: Input) -> Vec<Output> {
    reach.handle_input(now, input);
    drain(reach)
}

fn hello_of(identity: &NodeIdentity, mesh: MeshId, wall: Timestamp) -> Box<Hello> {
    Box::new(Hello {
        wire: 1,
        wire_min: 1,
        mesh,
        certificate: identity.signed_certificate().clone().into(),
        disk: DiskId::default(),
        boots: 1,
        wall,
        relays: None,
        finds: Some(true),
        credentials: None,
        parts: Some(true),
        sleeps: Some(true),
        recovers: Some(true),
        converges: Some(true),
        alive: None,
        twins: None,
        asks_the_time: None,
    })
}

fn introduce(reach: &mut Reach, other: &NodeIdentity, wall: Timestamp) -> Vec<Output> {
    step(reach, at(1), Input::Link { peer: other.node(), change: LinkChange::Up { address: None, over: Over::Quic } });
    step(reach, at(2), Input::Hello { from: other.node(), hello: hello_of(other, mesh(), wall) })
}

#[test]
fn a_bootstrap_node_is_dialled_again_and_again_but_ever_more_rarely() {
    let other = identity(2, mesh()).node();
    let mut reach = reach(&[(other, vec!["/ip4/127.0.0.1/tcp/1".into()])]);
    let mut dials = Vec::new();
    let mut now = at(0);
    while dials.len() < 8 {
        reach.handle_timeout(now);
        let dialled = drain(&mut reach).iter().any(|output| matches!(output, Output::Dial { .. }));
        assert!(dialled, "{dials:?}");
        dials.push(now.instant);
        step(&mut reach, now, Input::Link { peer: other, change: failed(PathKind::Direct) });
        now.instant = reach.poll_timeout().unwrap().at;
    }
    let first = dials[1].since(dials[0]);
    let last = dials[7].since(dials[6]);
    assert!(first < Duration::from_millis(400) && last > Duration::from_secs(5), "{first:?} {last:?}");
}

/// An excluded node that has not heard of it sees no more than that.
#[test]
fn a_node_that_is_hung_up_on_each_time_comes_back_ever_more_rarely_and_at_once_after_a_link_that_held() {
    let other = identity(2, mesh());
    let mut reach = reach(&[(other.node(), vec!["/ip4/127.0.0.1/tcp/1".into()])]);
    let mut now = at(0);
    // The next dial is answered, and the link ends after so long.
    let mut links_for = |held: Duration| {
        while !drain(&mut reach).iter().any(|output| matches!(output, Output::Dial { .. })) {
            now.instant = reach.poll_timeout().expect("a bootstrap node is dialled again").at;
            reach.handle_timeout(now);
        }
        let dialled = now.instant;
        let up = LinkChange::Up { address: None, over: Over::Quic };
        step(&mut reach, now, Input::Link { peer: other.node(), change: up });
        step(&mut reach, now, Input::Hello { from: other.node(), hello: hello_of(&other, mesh(), WALL) });
        now.instant = now.instant + held;
        reach.handle_input(now, Input::Link { peer: other.node(), change: LinkChange::Down });
        dialled
    };
    let moment = Duration::from_millis(3);
    let dials: Vec<Instant> = (0..10).map(|_| links_for(moment)).collect();
    let (first, last) = (dials[1].since(dials[0]), dials[9].since(dials[8]));
    assert!(first < Duration::from_secs(1) && last >= BACK_OFF_MAX, "{first:?} {last:?}");
    let held = Duration::from_secs(5);
    let up = links_for(held);
    assert!(links_for(moment).since(up + held) <= BACK_OFF);
}

#[test]
fn how_far_somebody_is_was_measured_before_he_introduced_himself_and_is_told_then() {
    let (mut reach, other, away) = (reach(&[]), identity(2, mesh()), Duration::from_millis(7));
    let peer = other.node();
    step(&mut reach, at(1), Input::Link { peer, change: LinkChange::Up { address: None, over: Over::Quic } });
    let measured = step(&mut reach, at(1), Input::Link { peer, change: LinkChange::RoundTrip(away) });
    assert_eq!(measured, []);
    let told = step(&mut reach, at(2), Input::Hello { from: peer, hello: hello_of(&other, mesh(), WALL) });
    let up = told.iter().position(|output| matches!(output, Output::Up { .. })).expect("he is linked");
    assert_eq!(told[up + 1], Output::RoundTrip(peer, away));
}

#[test]
fn a_frame_for_somebody_new_waits_until_he_has_introduced_himself() {
    let mut reach = reach(&[]);
    let other = identity(2, mesh());
    let frame = Frame::Route(crate::route::Message::Unknown { cell: CellId::default() });
    let address = vec!["/ip4/127.0.0.1/tcp/1".to_owned()];
    step(&mut reach, at(0), Input::Addresses { peer: other.node(), addresses: address.into(), source: Source::Hint });
    let outputs = step(&mut reach, at(0), Input::Send { to: other.node(), frame: frame.clone() });
    assert!(matches!(outputs[..], [Output::Dial { .. }]), "{outputs:?}");
    let outputs = introduce(&mut reach, &other, WALL);
    assert!(outputs.contains(&Output::Send { to: other.node(), wire: WIRE_HELLO, frame }), "{outputs:?}");
    assert!(reach.admits(other.node()));
}

/// Both dial at once, two connections are made, and with the one that is closed an introduction is lost.
#[test]
fn a_lost_introduction_is_made_again_until_both_have_heard_each_other() {
    let (me, other) = (identity(1, mesh()), identity(2, mesh()));
    let mut ours = reach(&[]);
    let mut theirs = Reach::open(Seed([2; 32]), identity(2, mesh()), mesh(), (DiskId::default(), 1), Config::default());
    let up = |peer: NodeId| Input::Link { peer, change: LinkChange::Up { address: None, over: Over::Quic } };
    let hello = |outputs: &[Output]| {
        outputs.iter().find_map(|it| match it {
            Output::Send { frame: Frame::Hello(hello), .. } => Some(hello.clone()),
            _ => None,
        })
    };
    let lost = hello(&step(&mut ours, at(0), up(other.node())));
    let heard = hello(&step(&mut theirs, at(0), up(me.node())));
    assert!(lost.is_some());
    step(&mut ours, at(1), Input::Hello { from: other.node(), hello: heard.expect("it introduces itself too") });
    assert!(ours.admits(other.node()), "this side has heard the other");
    theirs.handle_timeout(at(500));
    let again = hello(&drain(&mut theirs)).expect("the other says it again");
    let outputs = step(&mut ours, at(501), Input::Hello { from: other.node(), hello: again });
    let answer = hello(&outputs).expect("who introduces himself twice was not answered");
    // By now a node may have asked him to watch it, and died: he would never have known.
    let is_up = |output: &Output| matches!(output, Output::Up { peer, .. } if *peer == other.node());
    assert!(outputs.iter().any(is_up), "what was said to him meanwhile is lost, and nobody says it again: {outputs:?}");
    step(&mut theirs, at(502), Input::Hello { from: me.node(), hello: answer.clone() });
    assert!(theirs.admits(me.node()));
    assert_eq!(hello(&step(&mut theirs, at(503), Input::Hello { from: me.node(), hello: answer })), None, "no echo");
}

/// Who is hung up on as soon as it has introduced itself may hear of that before the introduction.
#[test]
fn an_introduction_that_comes_after_its_link_went_down_makes_no_link() {
    let other = identity(2, mesh());
    let mut reach = reach(&[(other.node(), vec!["/ip4/127.0.0.1/tcp/1".into()])]);
    let link = |change| Input::Link { peer: other.node(), change };
    step(&mut reach, at(1), link(LinkChange::Up { address: None, over: Over::Quic }));
    step(&mut reach, at(2), link(LinkChange::Down));
    let outputs = step(&mut reach, at(2), Input::Hello { from: other.node(), hello: hello_of(&other, mesh(), WALL) });
    assert!(outputs.is_empty() && reach.linked().next().is_none(), "{outputs:?}");
    let (_, outputs) = tick(&mut reach);
    assert_eq!(dials(&outputs), [PathKind::Direct], "and it is dialled again");
}

#[test]
fn a_node_of_another_mesh_or_with_a_borrowed_certificate_is_turned_away_with_the_reason() {
    let other = identity(2, MeshId::of(b"another"));
    let thief = identity(3, mesh()).node();
    let mut reach = reach(&[]);
    for peer in [other.node(), thief] {
        step(&mut reach, at(0), Input::Link { peer, change: LinkChange::Up { address: None, over: Over::Quic } });
    }
    let hello = hello_of(&other, MeshId::of(b"another"), WALL);
    let outputs = step(&mut reach, at(1), Input::Hello { from: other.node(), hello });
    let Output::Notice(Notice::PeerRefused { reason, .. }) = &outputs[0] else { panic!("{outputs:?}") };
    assert!(reason.contains("the peer belongs to mesh"), "{reason}");
    assert!(outputs.contains(&Output::Hangup { peer: other.node() }));

    let hello = hello_of(&identity(2, mesh()), mesh(), WALL);
    let outputs = step(&mut reach, at(2), Input::Hello { from: thief, hello });
    assert!(outputs.contains(&Output::Hangup { peer: thief }));
    assert!(!reach.admits(thief));
}

#[test]
fn one_wrong_peer_of_two_does_not_make_this_clock_wrong() {
    for wrong in [WALL + Duration::from_mins(10), WALL - Duration::from_mins(10)] {
        let mut reach = reach(&[]);
        introduce(&mut reach, &identity(2, mesh()), WALL);
        let outputs = introduce(&mut reach, &identity(3, mesh()), wrong);
        assert!(!outputs.contains(&Output::ClockOff(true)), "{outputs:?}");
        assert!(reach.clock_off_ms().abs_diff(0) < 10, "{}", reach.clock_off_ms());
    }
}

#[test]
fn a_clock_that_differs_from_all_others_is_noticed_by_its_own_node() {
    let mut reach = reach(&[]);
    let ahead = WALL + Duration::from_mins(10);
    assert!(!introduce(&mut reach, &identity(2, mesh()), ahead).contains(&Output::ClockOff(true)), "one says nothing");
    let outputs = introduce(&mut reach, &identity(3, mesh()), ahead);
    assert!(outputs.contains(&Output::ClockOff(true)), "{outputs:?}");
    assert!(reach.clock_off_ms().abs_diff(-600_000) < 10, "{}", reach.clock_off_ms());
    // Somebody sets it, and no link comes anew.
    let right = Now { wall: ahead + Duration::from_millis(100), ..at(100) };
    reach.handle_timeout(right);
    assert!(drain(&mut reach).contains(&Output::ClockOff(false)));
    assert!(reach.clock_off_ms().abs_diff(0) < 10, "{}", reach.clock_off_ms());
}

#[test]
fn one_operator_with_many_nodes_does_not_say_what_time_it_is() {
    let mut reach = reach(&[]);
    for number in 2..4 {
        introduce(&mut reach, &identity(number, mesh()), WALL);
    }
    for number in 10..20 {
        introduce(&mut reach, &identity_of(200, number, mesh()), WALL + Duration::from_mins(10));
    }
    assert!(reach.clock_off_ms().abs_diff(0) < 10, "{}", reach.clock_off_ms());
}

#[test]
fn what_waits_for_an_unreachable_peer_is_bounded() {
    let mut reach = reach(&[]);
    let other = identity(2, mesh()).node();
    let addresses = vec!["/ip4/127.0.0.1/tcp/1".into()];
    step(&mut reach, at(0), Input::Addresses { peer: other, addresses: addresses.into(), source: Source::Hint });
    for number in 0..1_000_u64 {
        let cell = CellId::of(&number.to_be_bytes());
        let frame = Frame::Route(crate::route::Message::Unknown { cell });
        step(&mut reach, at(0), Input::Send { to: other, frame });
    }
    assert_eq!(reach.peers.get(&other).unwrap().waiting.len(), WAITING_MAX);
}

/// It was dropped, so a binding of a later line told only those who had a link to its voters by chance.
#[test]
fn a_question_about_a_recovery_waits_for_a_link_and_goes_to_who_knows_of_such() {
    for recovers in [Some(true), None] {
        let (mut reach, other) = (reach(&[]), identity(2, mesh()));
        let (peer, frame) =
            (other.node(), Frame::Cell { cell: CellId::of(b"a"), message: crate::cell::Message::Outdated { line: 1 } });
        step(&mut reach, at(0), Input::Link { peer, change: LinkChange::Up { address: None, over: Over::Quic } });
        step(&mut reach, at(1), Input::Send { to: peer, frame: frame.clone() });
        let hello = Box::new(Hello { recovers, ..*hello_of(&other, mesh(), WALL) });
        let outputs = step(&mut reach, at(2), Input::Hello { from: peer, hello });
        assert_eq!(outputs.contains(&Output::Send { to: peer, wire: 1, frame }), recovers.is_some());
    }
}

fn revocation(of: u8) -> Arc<Keyring> {
    use crate::{
        identity::{FOR_EVER, Lineage, Ruled, Ruling},
        record::KeyWord,
    };
    let certificate = identity(of, mesh()).certificate().clone();
    let lineage = Lineage::first(certificate.operator);
    let operator = lineage.genesis.operator();
    let ruling = Ruling { operator, node: certificate.node, below: FOR_EVER, resolved: 0, made: WALL };
    let signed = Signed::seal(&Keypair::from_secret(&[of + 100; 32]), &ruling);
    let mut keyring = Keyring::default();
    keyring.learn(&KeyWord::Ruling(Ruled { lineage, signed }));
    Arc::new(keyring)
}

#[test]
fn a_revoked_peer_is_hung_up_on_at_once_and_never_let_in_again() {
    let mut reach = reach(&[]);
    let (revoked, other) = (identity(2, mesh()), identity(3, mesh()));
    introduce(&mut reach, &revoked, WALL);
    introduce(&mut reach, &other, WALL);
    let outputs = step(&mut reach, at(5), Input::Keys(revocation(2)));
    assert!(
        outputs.contains(&Output::Hangup { peer: revoked.node() }) && outputs.contains(&Output::Down(revoked.node()))
    );
    assert!(!outputs.contains(&Output::Hangup { peer: other.node() }), "{outputs:?}");
    assert!(!reach.admits(revoked.node()) && reach.admits(other.node()));
    let again = introduce(&mut reach, &revoked, WALL);
    assert!(again.contains(&Output::Hangup { peer: revoked.node() }), "{again:?}");
    assert!(!reach.admits(revoked.node()));
}

/// A node that knows two others, and them.
fn with_two_known() -> (Reach, NodeIdentity, NodeIdentity) {
    let (first, second) = (identity(2, mesh()), identity(3, mesh()));
    let at_address = |id: &NodeIdentity, n: u8| (id.node(), vec![format!("/ip4/127.0.0.{n}/tcp/1")]);
    (reach(&[at_address(&first, 2), at_address(&second, 3)]), first, second)
}

#[test]
fn whoever_comes_back_after_a_long_cut_has_others_dialled_at_once() {
    let (mut reach, first, second) = with_two_known();
    let mut now = at(0);
    // Both are dialled in vain for a minute.
    while now.instant < at(60_000).instant {
        reach.handle_timeout(now);
        let mut said = drain(&mut reach);
        while let Some(output) = said.pop() {
            if let Output::Dial { peer, .. } = output {
                said.extend(step(&mut reach, now, Input::Link { peer, change: failed(PathKind::Direct) }));
            }
        }
        let next = reach.poll_timeout().map_or(now.instant, |due| due.at);
        now = Now { instant: next.max(now.instant + BACK_OFF), ..now };
    }
    for id in [first.node(), second.node()] {
        let want = Input::Want { by: Wanter::Cells, peer: id, addresses: Vec::new(), wanted: true };
        if dials(&step(&mut reach, now, want)).is_empty() {
            continue;
        }
        step(&mut reach, now, Input::Link { peer: id, change: failed(PathKind::Direct) });
    }
    let up = LinkChange::Up { address: None, over: Over::Quic };
    step(&mut reach, now, Input::Link { peer: first.node(), change: up });
    step(&mut reach, now, Input::Hello { from: first.node(), hello: hello_of(&first, mesh(), WALL) });
    let due = reach.poll_timeout().unwrap();
    assert!(due.at.since(now.instant) <= BACK_OFF, "{due:?}");
    let soon = Now { instant: now.instant + BACK_OFF, ..now };
    reach.handle_timeout(soon);
    let dialled =
        drain(&mut reach).into_iter().any(|it| matches!(it, Output::Dial { peer, .. } if peer == second.node()));
    assert!(dialled);
}

#[test]
fn who_was_dialled_in_vain_is_again_at_once_when_others_hear_him() {
    let (mut reach, first, _) = with_two_known();
    let peer = first.node();
    reach.handle_timeout(at(0));
    drain(&mut reach);
    step(&mut reach, at(0), Input::Link { peer, change: failed(PathKind::Direct) });
    assert_eq!(dials(&step(&mut reach, at(1), Input::Lives(peer))).len(), 1);
    assert_eq!(dials(&step(&mut reach, at(2), Input::Lives(peer))).len(), 0, "one is under way");
}

#[test]
fn when_a_cut_heals_a_dial_under_way_is_made_again() {
    let (mut reach, first, second) = with_two_known();
    let mut now = at(0);
    for _ in 0..3 {
        reach.handle_timeout(now);
        assert_eq!(dials(&drain(&mut reach)).len(), 2);
        for id in [&first, &second] {
            step(&mut reach, now, Input::Link { peer: id.node(), change: failed(PathKind::Direct) });
        }
        now.instant = now.instant + BACK_OFF_MAX;
    }
    reach.handle_timeout(now);
    assert_eq!(dials(&drain(&mut reach)).len(), 2, "both are dialled when it heals");
    let up = LinkChange::Up { address: None, over: Over::Quic };
    let outputs = step(&mut reach, now, Input::Link { peer: first.node(), change: up });
    let again = |output: &Output| matches!(output, Output::Dial { peer, .. } if *peer == second.node());
    assert!(outputs.iter().any(again), "{outputs:?}");
}

#[test]
fn a_peer_that_introduces_itself_from_two_disks_at_once_runs_twice() {
    let mut reach = reach(&[]);
    let other = identity(2, mesh());
    introduce(&mut reach, &other, WALL);
    let doubled = Output::Notice(Notice::PeerDoubled(other.node()));
    let again = step(&mut reach, at(3), Input::Hello { from: other.node(), hello: hello_of(&other, mesh(), WALL) });
    assert!(!again.contains(&doubled), "its certificate was renewed, or the like: {again:?}");
    let hello = Box::new(Hello { disk: DiskId::of(b"another disk"), ..*hello_of(&other, mesh(), WALL) });
    let twice = step(&mut reach, at(4), Input::Hello { from: other.node(), hello });
    assert!(twice.contains(&doubled), "{twice:?}");
}

fn failed(path: PathKind) -> LinkChange {
    LinkChange::Unreachable { path, why: "no answer".into() }
}

fn dials(outputs: &[Output]) -> Vec<PathKind> {
    let kind = |output: &Output| match output {
        Output::Dial { via, .. } => Some(via.kind()),
        _ => None,
    };
    outputs.iter().filter_map(kind).collect()
}

fn tick(reach: &mut Reach) -> (Now, Vec<Output>) {
    let instant = reach.poll_timeout().unwrap().at;
    let now = Now { instant, wall: WALL + instant.as_duration() };
    reach.handle_timeout(now);
    (now, drain(reach))
}

const LAN: &str = "/ip4/192.168.1.2/udp/4001/quic-v1";
const PUBLIC: &str = "/ip4/198.51.100.9/udp/4001/quic-v1";

/// A link with somebody who relays for members.
fn link_to_a_relay(reach: &mut Reach, relay: &NodeIdentity) -> Vec<Output> {
    let peer = relay.node();
    let source = Source::Signed;
    step(reach, at(0), Input::Addresses { peer, addresses: vec![PUBLIC.into()].into(), source });
    let up = LinkChange::Up { address: Some(PUBLIC.into()), over: Over::Quic };
    step(reach, at(1), Input::Link { peer, change: up });
    let hello = Hello { relays: Some(true), ..*hello_of(relay, mesh(), WALL) };
    step(reach, at(2), Input::Hello { from: peer, hello: Box::new(hello) })
}

#[test]
fn a_node_that_nobody_got_through_to_has_a_willing_member_relay_for_it_and_says_where() {
    let (mut reach, relay) = (reach(&[]), identity(2, mesh()));
    let me = reach.identity.node();
    step(&mut reach, at(0), Input::Link { peer: me, change: LinkChange::Listening { address: LAN.into() } });
    let outputs = link_to_a_relay(&mut reach, &relay);
    assert!(outputs.contains(&Output::Reserve { relay: relay.node(), wanted: true }), "{outputs:?}");
    let outputs = step(&mut reach, at(3), Input::Link { peer: relay.node(), change: LinkChange::Reserved });
    let through = address::through(relay.node(), PUBLIC);
    assert!(outputs.contains(&Output::Reachable(vec![LAN.into(), through])), "{outputs:?}");

    let outputs = step(&mut reach, at(4), Input::Link { peer: relay.node(), change: LinkChange::Down });
    assert!(
        outputs.contains(&Output::Reachable(vec![LAN.into()])),
        "a relay that is gone is not announced: {outputs:?}"
    );
}

#[test]
fn what_a_relay_claims_about_itself_is_never_announced_only_where_this_node_found_it() {
    // The transport tells that a relay agreed and nothing of the addresses that it gave: there is no way in for them.
    let (mut reach, relay) = (reach(&[]), identity(2, mesh()));
    let me = reach.identity.node();
    step(&mut reach, at(0), Input::Link { peer: me, change: LinkChange::Listening { address: LAN.into() } });
    link_to_a_relay(&mut reach, &relay);
    // It signs that it is at a thousand places, in its own name and through others: two of them are announced, and the
    // one where the link stands goes first.
    let victims = (0..1_000).map(|number| format!("/ip4/203.0.113.{}/tcp/{number}", number % 250));
    let source = Source::Signed;
    step(
        &mut reach,
        at(3),
        Input::Addresses { peer: relay.node(), addresses: victims.collect::<Vec<_>>().into(), source },
    );
    let outputs = step(&mut reach, at(4), Input::Link { peer: relay.node(), change: LinkChange::Reserved });
    let Some(Output::Reachable(said)) = outputs.iter().find(|output| matches!(output, Output::Reachable(_))) else {
        panic!("{outputs:?}")
    };
    assert_eq!(said.len(), 1 + RELAY_ADDRESSES_MAX, "{said:?}");
    assert_eq!(said[1], address::through(relay.node(), PUBLIC));
}

#[test]
fn a_peer_behind_a_nat_is_dialled_directly_first_and_a_moment_later_through_its_relay() {
    let (mut reach, other) = (reach(&[]), identity(3, mesh()));
    let relayed = address::through(identity(2, mesh()).node(), PUBLIC);
    let addresses = vec![LAN.to_owned(), relayed];
    step(
        &mut reach,
        at(0),
        Input::Addresses { peer: other.node(), addresses: addresses.into(), source: Source::Signed },
    );
    let want = Input::Want { by: Wanter::Membership, peer: other.node(), addresses: vec![], wanted: true };
    assert_eq!(dials(&step(&mut reach, at(0), want)), [PathKind::Direct]);
    let (_, outputs) = tick(&mut reach);
    assert_eq!(dials(&outputs), [PathKind::Relayed]);
    // Its relay does not know it yet: it is asked again while the direct dial goes on, and once more when that has failed.
    let fails =
        |reach: &mut Reach, now, path| step(reach, now, Input::Link { peer: other.node(), change: failed(path) });
    assert_eq!(dials(&fails(&mut reach, at(500), PathKind::Relayed)), []);
    let (now, outputs) = tick(&mut reach);
    assert_eq!((now.instant, dials(&outputs)), (at(500).instant + RELAYED_AGAIN, vec![PathKind::Relayed]));
    assert_eq!(dials(&fails(&mut reach, at(1_600), PathKind::Relayed)), []);
    assert_eq!(dials(&fails(&mut reach, at(1_700), PathKind::Direct)), [PathKind::Relayed]);
    assert_eq!(dials(&fails(&mut reach, at(1_800), PathKind::Relayed)), []);
}

#[test]
fn a_relayed_link_is_tried_directly_ever_more_rarely_and_moves_without_going_down() {
    let (mut reach, other) = (reach(&[]), identity(3, mesh()));
    let relay = identity(2, mesh()).node();
    let addresses = vec![PUBLIC.to_owned()];
    step(
        &mut reach,
        at(0),
        Input::Addresses { peer: other.node(), addresses: addresses.into(), source: Source::Signed },
    );
    let up = LinkChange::Up { address: None, over: Over::Relay(relay) };
    step(&mut reach, at(1), Input::Link { peer: other.node(), change: up });
    step(&mut reach, at(2), Input::Hello { from: other.node(), hello: hello_of(&other, mesh(), WALL) });
    want(&mut reach, 2, other.node(), true);
    let mut tried = Vec::new();
    for _ in 0..6 {
        let (now, outputs) = tick(&mut reach);
        assert_eq!(dials(&outputs), [PathKind::Direct]);
        tried.push(now.instant);
        step(&mut reach, now, Input::Link { peer: other.node(), change: failed(PathKind::Direct) });
        assert!(reach.admits(other.node()), "a dial in vain takes no link down");
    }
    assert!(tried[5].since(tried[4]) >= 2 * tried[3].since(tried[2]), "{tried:?}");
    let shown = reach.shown().links.pop().unwrap();
    assert!(shown.why.unwrap().contains("no answer") && shown.advice.unwrap().contains("listen.announce"));

    let moved = LinkChange::Moved { address: None, over: Over::Quic };
    let outputs = step(&mut reach, at(90_000), Input::Link { peer: other.node(), change: moved });
    assert!(!outputs.iter().any(|output| matches!(output, Output::Down(_) | Output::Up { .. })), "{outputs:?}");
    assert_eq!(reach.shown().links.pop().unwrap().why, None);
}

#[test]
fn a_tcp_link_is_dialled_again_ever_more_rarely_until_it_moves_to_quic() {
    let (mut reach, other) = (reach(&[]), identity(3, mesh()));
    let (peer, addresses) = (other.node(), vec![PUBLIC.to_owned()].into());
    step(&mut reach, at(0), Input::Addresses { peer, addresses, source: Source::Signed });
    step(&mut reach, at(0), Input::Link { peer, change: LinkChange::Up { address: None, over: Over::Tcp } });
    step(&mut reach, at(0), Input::Hello { from: peer, hello: hello_of(&other, mesh(), WALL) });
    want(&mut reach, 0, peer, true);
    for second in [15, 45, 105] {
        let (now, outputs) = tick(&mut reach);
        assert_eq!((now.instant, dials(&outputs)), (at(second * 1_000).instant, vec![PathKind::Direct]));
        step(&mut reach, now, Input::Link { peer, change: failed(PathKind::Direct) });
        assert!(reach.admits(peer), "a failed dial leaves the link up");
    }
    step(&mut reach, at(106_000), Input::Link { peer, change: LinkChange::Moved { address: None, over: Over::Quic } });
    reach.handle_timeout(at(3_600_000));
    assert_eq!(dials(&drain(&mut reach)), []);
}

#[test]
fn who_lies_about_where_others_are_costs_a_bounded_number_of_dials() {
    let (mut reach, other) = (reach(&[]), identity(3, mesh()).node());
    for number in 0..1_000 {
        let addresses = vec![format!("/ip4/203.0.113.{}/tcp/{number}", number % 250)];
        step(&mut reach, at(0), Input::Addresses { peer: other, addresses: addresses.into(), source: Source::Hint });
    }
    let want = Input::Want { by: Wanter::Membership, peer: other, addresses: vec![], wanted: true };
    let outputs = step(&mut reach, at(0), want);
    let [Output::Dial { via, .. }] = &outputs[..] else { panic!("{outputs:?}") };
    assert!(via.addresses().len() <= 8, "{via:?}");
    // However often it lies while they fail, the dials keep their distance.
    let mut dialled = 0;
    let mut now = at(0);
    while now.instant < at(60_000).instant {
        step(&mut reach, now, Input::Link { peer: other, change: failed(PathKind::Direct) });
        let addresses = vec![format!("/ip4/203.0.113.1/tcp/{}", now.instant.as_nanos() % 60_000)];
        dialled += dials(&step(
            &mut reach,
            now,
            Input::Addresses { peer: other, addresses: addresses.into(), source: Source::Hint },
        ))
        .len();
        let (later, outputs) = tick(&mut reach);
        dialled += dials(&outputs).len();
        now = later;
    }
    assert!(dialled < 20, "{dialled}");
}

#[test]
fn a_peer_that_starts_anew_before_its_death_was_noticed_is_linked_afresh_at_once() {
    let (mut reach, other) = (reach(&[]), identity(2, mesh()));
    introduce(&mut reach, &other, WALL);
    let again = Hello { boots: 2, ..*hello_of(&other, mesh(), WALL) };
    let outputs = step(&mut reach, at(3), Input::Hello { from: other.node(), hello: Box::new(again) });
    assert!(outputs.contains(&Output::Hangup { peer: other.node() }), "{outputs:?}");
    let outputs = step(&mut reach, at(4), Input::Link { peer: other.node(), change: LinkChange::Down });
    assert!(outputs.contains(&Output::Down(other.node())), "{outputs:?}");
    step(
        &mut reach,
        at(5),
        Input::Link { peer: other.node(), change: LinkChange::Up { address: None, over: Over::Quic } },
    );
    let again = Hello { boots: 2, ..*hello_of(&other, mesh(), WALL) };
    let outputs = step(&mut reach, at(6), Input::Hello { from: other.node(), hello: Box::new(again) });
    assert!(outputs.iter().any(|output| matches!(output, Output::Up { .. })), "{outputs:?}");
}

/// What a link to a peer that says this is given to carry.
fn said_to(mine: WireRange, (oldest, newest): (u16, u16)) -> Vec<Output> {
    let mut reach = reach_of(Config { wire: mine, ..Config::default() });
    let other = identity(2, mesh());
    let up = Input::Link { peer: other.node(), change: LinkChange::Up { address: None, over: Over::Quic } };
    let greeting = step(&mut reach, at(1), up);
    let [Output::Send { wire, frame: Frame::Hello(hello), .. }] = &greeting[..] else { panic!("{greeting:?}") };
    assert_eq!((*wire, hello.wire_min, hello.wire), (WIRE_HELLO, mine.oldest(), mine.newest()));
    let mut hello = hello_of(&other, mesh(), WALL);
    (hello.wire_min, hello.wire) = (oldest, newest);
    let mut outputs = step(&mut reach, at(2), Input::Hello { from: other.node(), hello });
    let frame = Frame::Route(crate::route::Message::Unknown { cell: CellId::default() });
    outputs.extend(step(&mut reach, at(3), Input::Send { to: other.node(), frame }));
    outputs
}

#[test]
fn each_link_speaks_the_newest_version_of_both_its_ends() {
    let versions = |mine, theirs| -> Vec<u16> {
        let sent = said_to(mine, theirs);
        sent.iter()
            .filter_map(|output| if let Output::Send { wire, .. } = output { Some(*wire) } else { None })
            .collect()
    };
    let (all, previous) = (WireRange::default(), WireRange::up_to(1).unwrap());
    assert_eq!(versions(all, (1, 2)), [2]);
    assert_eq!(versions(all, (1, 1)), [1]);
    assert_eq!(versions(previous, (1, 2)), [1]);
    assert_eq!(versions(all, (2, 7)), [2], "a newer one that still speaks ours");
}

#[test]
fn two_nodes_without_a_common_version_both_say_who_has_to_upgrade() {
    for (mine, theirs, what) in [
        (
            WireRange::default(),
            (3, 4),
            "the peer supports wire versions 3 to 4, this node 1 to 2; this node is too old: upgrade it",
        ),
        (
            WireRange::claimed(3, 4),
            (1, 2),
            "the peer supports wire versions 1 to 2, this node 3 to 4; the peer is too old and must be upgraded",
        ),
        (WireRange::default(), (2, 1), "the peer announced an invalid wire version range, 2 to 1"),
    ] {
        let outputs = said_to(mine, theirs);
        let [Output::Notice(Notice::PeerRefused { reason, .. }), Output::Hangup { .. }] = &outputs[..] else {
            panic!("{outputs:?}")
        };
        assert_eq!(reason, what);
    }
}

#[test]
fn whoever_turns_a_peer_away_still_knows_how_far_their_clocks_are_apart() {
    let mut reach = reach(&[]);
    let other = identity(2, mesh());
    introduce(&mut reach, &other, WALL + Duration::from_mins(10));
    assert!(reach.last_clock_ms().is_some_and(|off| off.abs_diff(600_000) < 10), "{:?}", reach.last_clock_ms());
    let early = WALL - Duration::from_hours(24 * 365 * 60);
    introduce(&mut reach, &identity(3, mesh()), early);
    assert!(reach.last_clock_ms().is_some_and(|off| off < -600_000));
}

fn want(reach: &mut Reach, ms: u64, peer: NodeId, wanted: bool) -> Vec<Output> {
    step(reach, at(ms), Input::Want { by: Wanter::Membership, peer, addresses: vec![], wanted })
}

#[test]
fn outsiders_get_so_many_links_and_members_all_they_want() {
    let mut reach = reach(&[]);
    let member = identity(1, mesh()).certificate().operator_id();
    step(&mut reach, at(0), Input::Counted(Admitted::these(BTreeSet::from([member]), BTreeSet::new())));
    for number in 0..=OUTSIDERS_MAX {
        let outsider = identity(u8::try_from(number).unwrap() + 2, mesh());
        let outputs = introduce(&mut reach, &outsider, WALL);
        let refused = outputs.iter().any(|output| matches!(output, Output::Hangup { .. }));
        assert_eq!(refused, number == OUTSIDERS_MAX, "{number}");
        assert!(!reach.hears(outsider.node(), false));
        assert_eq!(reach.hears(outsider.node(), true), !refused);
    }
}

#[test]
fn one_operators_nodes_get_so_many_links_and_those_that_are_needed_all_of_them() {
    let mut reach = reach(&[]);
    let crowd = |number: usize| identity_of(200, u8::try_from(number).unwrap() + 2, mesh());
    let mut refuses = |other: &NodeIdentity| {
        introduce(&mut reach, other, WALL).iter().any(|output| matches!(output, Output::Hangup { .. }))
    };
    assert!(!(0..OPERATOR_PEERS_MAX).any(|number| refuses(&crowd(number))));
    assert!(refuses(&crowd(OPERATOR_PEERS_MAX)));
    assert!(!refuses(&identity(90, mesh())), "another operator's node has room");
    want(&mut reach, 3, crowd(OPERATOR_PEERS_MAX + 1).node(), true);
    assert!(
        !introduce(&mut reach, &crowd(OPERATOR_PEERS_MAX + 1), WALL)
            .iter()
            .any(|it| matches!(it, Output::Hangup { .. }))
    );
}
