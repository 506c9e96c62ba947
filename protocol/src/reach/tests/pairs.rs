//! Two nodes with a link between them: how long they keep it, and what they hear of each other's silence.
use super::*;

/// Two nodes with a link between them, both of which are linked to others that they need.
fn pair() -> (Reach, Reach, [NodeId; 2]) {
    let (me, other, third) = (identity(1, mesh()), identity(2, mesh()), identity(3, mesh()));
    let mut ours = reach(&[]);
    let mut theirs = Reach::open(Seed([2; 32]), identity(2, mesh()), mesh(), (DiskId::default(), 1), Config::default());
    for (reach, peer) in [(&mut ours, &other), (&mut theirs, &me)] {
        want(reach, 0, third.node(), true);
        introduce(reach, &third, WALL);
        introduce(reach, peer, WALL);
    }
    (ours, theirs, [me.node(), other.node()])
}

/// What a node does once it has had a link for so long.
fn done_by(reach: &mut Reach, ms: u64) -> Vec<Output> {
    reach.handle_timeout(at(ms));
    drain(reach)
}

fn needed(to: NodeId, needed: bool) -> Output {
    Output::Send { to, wire: WIRE_HELLO, frame: Frame::Reach(Message::Needed(needed)) }
}

fn told(from: NodeId, needed: bool) -> Input {
    Input::Received { from, message: Message::Needed(needed) }
}

#[test]
fn a_link_that_neither_end_needs_ends_and_one_that_either_needs_stays() {
    let (mut ours, mut theirs, [me, other]) = pair();
    want(&mut theirs, 3, me, true);
    assert_eq!(done_by(&mut ours, 50_000), [], "it may be needed again at once");
    assert_eq!(done_by(&mut ours, 61_000), [needed(other, false)]);
    assert_eq!(step(&mut theirs, at(61_001), told(me, false)), []);
    assert_eq!(done_by(&mut theirs, 600_000), [], "the other end needs it");

    want(&mut theirs, 600_001, me, false);
    assert_eq!(done_by(&mut theirs, 670_000), [Output::Hangup { peer: me }]);
    let down = Input::Link { peer: me, change: LinkChange::Down };
    assert_eq!(dials(&step(&mut theirs, at(670_001), down)), []);
    done_by(&mut theirs, 2_000_000);
    assert!(!theirs.peers.contains_key(&me), "who is neither linked nor wanted is forgotten");
}

#[test]
fn who_needs_a_link_again_says_so() {
    let (mut ours, mut theirs, [me, other]) = pair();
    assert_eq!(done_by(&mut ours, 61_000), [needed(other, false)]);
    let frame = Frame::Route(crate::route::Message::Unknown { cell: CellId::default() });
    let sent = step(&mut ours, at(61_001), Input::Send { to: other, frame: frame.clone() });
    assert_eq!(sent, [needed(other, true), Output::Send { to: other, wire: WIRE_HELLO, frame }]);
    step(&mut theirs, at(61_002), told(me, false));
    step(&mut theirs, at(61_002), told(me, true));
    assert_eq!(done_by(&mut theirs, 62_000), [needed(me, false)], "and nobody hangs up");
    assert_eq!(step(&mut ours, at(62_001), told(other, false)), []);
    assert_eq!(done_by(&mut ours, 122_000), [Output::Hangup { peer: other }]);
    assert_eq!(step(&mut theirs, at(122_001), told(me, false)), [Output::Hangup { peer: me }]);
}

#[test]
fn who_knows_nobody_but_a_bootstrap_node_keeps_it_and_lets_it_go_for_a_while_when_he_does() {
    let (first, second) = (identity(2, mesh()), identity(3, mesh()));
    let mut reach = reach(&[(first.node(), vec![PUBLIC.into()])]);
    introduce(&mut reach, &first, WALL);
    assert_eq!(done_by(&mut reach, 61_000), []);
    want(&mut reach, 61_001, second.node(), true);
    introduce(&mut reach, &second, WALL);
    assert_eq!(done_by(&mut reach, 125_000), [needed(first.node(), false)]);
    let outputs = step(&mut reach, at(125_001), told(first.node(), false));
    assert_eq!(outputs, [Output::Hangup { peer: first.node() }]);
    let down = Input::Link { peer: first.node(), change: LinkChange::Down };
    assert_eq!(dials(&step(&mut reach, at(125_002), down)), []);
    let (again, outputs) = tick(&mut reach);
    assert_eq!(dials(&outputs), [PathKind::Direct]);
    assert!(again.instant > at(240_000).instant, "{again:?}");
}

#[test]
fn who_loses_his_last_link_dials_the_bootstrap_node_that_he_let_go_at_once() {
    let (first, second) = (identity(2, mesh()), identity(3, mesh()));
    let mut reach = reach(&[(first.node(), vec![PUBLIC.into()])]);
    want(&mut reach, 1, second.node(), true);
    introduce(&mut reach, &first, WALL);
    introduce(&mut reach, &second, WALL);
    step(&mut reach, at(3), told(first.node(), false));
    assert_eq!(done_by(&mut reach, 61_000), [Output::Hangup { peer: first.node() }]);
    let down = |node| Input::Link { peer: node, change: LinkChange::Down };
    assert_eq!(dials(&step(&mut reach, at(61_001), down(first.node()))), []);
    let outputs = step(&mut reach, at(70_000), down(second.node()));
    let dialled = |output: &Output| matches!(output, Output::Dial { peer, .. } if *peer == first.node());
    assert!(outputs.iter().any(dialled), "{outputs:?}");
}

#[test]
fn who_was_let_go_is_dialled_at_once_when_he_is_needed() {
    let (mut ours, _, [_, other]) = pair();
    step(
        &mut ours,
        at(3),
        Input::Addresses { peer: other, addresses: vec![PUBLIC.into()].into(), source: Source::Signed },
    );
    step(&mut ours, at(4), told(other, false));
    assert_eq!(done_by(&mut ours, 61_000), [Output::Hangup { peer: other }]);
    step(&mut ours, at(61_001), Input::Link { peer: other, change: LinkChange::Down });
    let frame = Frame::Route(crate::route::Message::Unknown { cell: CellId::default() });
    assert_eq!(dials(&step(&mut ours, at(61_002), Input::Send { to: other, frame })), [PathKind::Direct]);
}

/// Asks `other`, whom it has not needed for nearly a minute, where somebody is.
fn asks_late(ours: &mut Reach, other: NodeId) -> Output {
    let lost = identity(4, mesh()).node();
    step(ours, at(3), Input::Addresses { peer: other, addresses: vec![PUBLIC.into()].into(), source: Source::Signed });
    step(ours, at(4), told(other, false));
    let find = Output::Send { to: other, wire: WIRE_HELLO, frame: Frame::Reach(Message::Find(lost)) };
    assert!(step(ours, at(59_990), rely(lost, true)).contains(&find));
    find
}

/// An edge hung up on all three whom it had asked for an app's host 40 ms before, and waited five seconds for their answers.
#[test]
fn a_link_over_which_an_answer_is_awaited_stays_and_is_let_go_afterwards() {
    let (mut ours, _, [_, other]) = pair();
    asks_late(&mut ours, other);
    assert_eq!(done_by(&mut ours, 60_030), []);
    done_by(&mut ours, 65_000);
    // Else he is asked again.
    step(&mut ours, at(65_001), rely(identity(4, mesh()).node(), false));
    assert!(done_by(&mut ours, 120_000).contains(&Output::Hangup { peer: other }));
}

#[test]
fn who_hangs_up_before_he_has_answered_is_dialled_and_asked_again() {
    let (mut ours, _, [_, other]) = pair();
    let find = asks_late(&mut ours, other);
    step(&mut ours, at(60_000), link(other, LinkChange::Down));
    assert_eq!(dials(&done_by(&mut ours, 60_250)), [PathKind::Direct]);
    step(&mut ours, at(60_300), link(other, LinkChange::Up { address: None, over: Over::Quic }));
    let hello = hello_of(&identity(2, mesh()), mesh(), at(60_340).wall);
    assert!(step(&mut ours, at(60_340), Input::Hello { from: other, hello }).contains(&find));
}

/// Its routes want somebody of whom it has one address, from this source. What it does in the first second and a bit.
fn dials_in_vain(ours: &mut Reach, lost: NodeId, source: Source) -> Vec<Output> {
    step(ours, at(3), Input::Addresses { peer: lost, addresses: vec![PUBLIC.into()].into(), source });
    let outputs = step(ours, at(10), Input::Want { by: Wanter::Routes, peer: lost, addresses: vec![], wanted: true });
    assert!(matches!(&outputs[..], [Output::Dial { .. }]), "nobody is asked at first: {outputs:?}");
    done_by(ours, 1_010)
}

/// An edge abroad had heard of a host before that had a relay, and refused its app's callers for ten seconds.
#[test]
fn who_does_not_answer_where_others_said_is_looked_for_meanwhile_and_dialled_where_he_is() {
    let (mut ours, _, [_, other]) = pair();
    let lost = identity(4, mesh()).node();
    let find = Output::Send { to: other, wire: WIRE_HELLO, frame: Frame::Reach(Message::Find(lost)) };
    assert!(dials_in_vain(&mut ours, lost, Source::Hint).contains(&find));
    let mut dialled_at = |ms, address: &str| {
        let message =
            Message::Found { target: lost, places: vec![Place { node: lost, addresses: vec![address.into()] }] };
        let outputs = step(&mut ours, at(ms), Input::Received { from: other, message });
        outputs.iter().any(|it| matches!(it, Output::Dial { via, .. } if via.addresses().contains(&address.into())))
    };
    assert!(dialled_at(1_060, "/ip4/198.51.100.7/tcp/1"));
    assert!(!dialled_at(1_070, "/ip4/198.51.100.8/tcp/1"), "not so soon again");
}

#[test]
fn nobody_is_asked_while_somebody_is_dialled_where_he_said_himself() {
    assert_eq!(dials_in_vain(&mut pair().0, identity(4, mesh()).node(), Source::Signed), []);
}

fn vigil(peer: NodeId, kept: bool) -> Output {
    Output::Vigil { peer, wire: kept.then_some(WIRE_HELLO) }
}

/// A cell begins to rely on a peer, or ends to.
fn rely(peer: NodeId, wanted: bool) -> Input {
    Input::Want { by: Wanter::Cells, peer, addresses: Vec::new(), wanted }
}

fn link(peer: NodeId, change: LinkChange) -> Input {
    Input::Link { peer, change }
}

#[test]
fn the_driver_says_whether_those_are_silent_whom_a_cell_relies_on() {
    let (mut ours, _, [_, other]) = pair();
    assert!(step(&mut ours, at(3), rely(other, true)).contains(&vigil(other, true)));
    assert_eq!(step(&mut ours, at(4), link(other, LinkChange::Silent)), [Output::Silent(other)]);
    assert_eq!(step(&mut ours, at(5), link(other, LinkChange::Silent)), [], "said once");
    assert_eq!(step(&mut ours, at(6), rely(other, false)), [], "or it would be silent for ever to whoever was told");
    assert_eq!(step(&mut ours, at(7), link(other, LinkChange::Heard)), [Output::Heard(other), vigil(other, false)]);
    assert_eq!(step(&mut ours, at(8), link(other, LinkChange::Heard)), []);
}

#[test]
fn a_silent_peer_whose_link_ends_is_down_and_not_silent_when_it_is_back() {
    let (mut ours, _, [_, other]) = pair();
    step(&mut ours, at(3), rely(other, true));
    step(&mut ours, at(4), link(other, LinkChange::Silent));
    let outputs = step(&mut ours, at(5), link(other, LinkChange::Down));
    assert!(outputs.contains(&Output::Down(other)) && outputs.contains(&vigil(other, false)), "{outputs:?}");
    assert!(introduce(&mut ours, &identity(2, mesh()), WALL).contains(&vigil(other, true)));
    assert_eq!(step(&mut ours, at(7), link(other, LinkChange::Silent)), [Output::Silent(other)]);
}

#[test]
fn an_older_version_is_neither_asked_nor_told_of_sleep() {
    let mut reach = reach(&[]);
    let other = identity(2, mesh());
    step(
        &mut reach,
        at(1),
        Input::Link { peer: other.node(), change: LinkChange::Up { address: None, over: Over::Quic } },
    );
    let mut hello = hello_of(&other, mesh(), WALL);
    hello.sleeps = None;
    step(&mut reach, at(2), Input::Hello { from: other.node(), hello });
    assert_eq!(step(&mut reach, at(3), rely(other.node(), true)), [], "the driver is not to ask it");
    let message = crate::cell::Message::Wake { line: 1 };
    let frame = Frame::Cell { cell: CellId::default(), message };
    assert_eq!(step(&mut reach, at(10_001), Input::Send { to: other.node(), frame }), []);
}

/// A hunt's seed 360: it signed nothing for as long as its links lasted.
#[test]
fn who_reads_introductions_late_asks_the_time_again() {
    let (mut ours, mut theirs, [me, other]) = pair();
    // Both said it more than a minute ago.
    for peer in [identity(2, mesh()), identity(3, mesh())] {
        step(&mut ours, at(70_000), Input::Hello { from: peer.node(), hello: hello_of(&peer, mesh(), WALL) });
    }
    assert!(ours.clock_off);
    // As at first, neither names its process.
    let said = |outputs: Vec<Output>, whom: NodeId| {
        outputs.into_iter().find_map(|output| match output {
            Output::Send { to, frame: Frame::Hello(hello), .. } if to == whom => {
                Some(Box::new(Hello { alive: None, ..*hello }))
            }
            _ => None,
        })
    };
    let hello = said(done_by(&mut ours, 70_001), other).expect("it asks");
    let hello = said(step(&mut theirs, at(70_020), Input::Hello { from: me, hello }), me).expect("it is answered");
    let outputs = step(&mut ours, at(71_000), Input::Hello { from: other, hello });
    assert!(outputs.contains(&Output::ClockOff(false)), "{outputs:?}");
    assert_eq!(said(outputs, other), None, "an answer is not answered");
}
