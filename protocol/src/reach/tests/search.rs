//! Looking for a node whose address is not known here, and answering others who do.
use super::*;

#[test]
fn a_node_whose_address_nobody_here_knows_is_found_by_asking_those_closest_to_it_and_whom_they_name() {
    let (mut reach, lost) = (reach(&[]), identity(4, mesh()).node());
    let mut others = [identity(2, mesh()), identity(3, mesh())];
    others.sort_by_key(|other| std::cmp::Reverse(other.node().distance(lost)));
    let [friend, far] = others;
    introduce(&mut reach, &friend, WALL);
    let want = Input::Want { by: Wanter::Cells, peer: lost, addresses: vec![], wanted: true };
    let outputs = step(&mut reach, at(10), want);
    let find = Frame::Reach(Message::Find(lost));
    assert!(
        outputs.contains(&Output::Send { to: friend.node(), wire: WIRE_HELLO, frame: find.clone() }),
        "{outputs:?}"
    );

    let place = |node: NodeId, at: &str| Place { node, addresses: vec![at.to_owned()] };
    let answer = Message::Found { target: lost, places: vec![place(far.node(), PUBLIC)] };
    let outputs = step(&mut reach, at(11), Input::Received { from: friend.node(), message: answer });
    assert!(matches!(&outputs[..], [Output::Dial { peer, .. }] if *peer == far.node()), "{outputs:?}");

    let up = LinkChange::Up { address: Some(PUBLIC.into()), over: Over::Quic };
    step(&mut reach, at(12), Input::Link { peer: far.node(), change: up });
    let hello = hello_of(&far, mesh(), WALL);
    let outputs = step(&mut reach, at(13), Input::Hello { from: far.node(), hello });
    assert!(outputs.contains(&Output::Send { to: far.node(), wire: WIRE_HELLO, frame: find }), "{outputs:?}");

    let answer = Message::Found { target: lost, places: vec![place(lost, "/ip4/198.51.100.7/tcp/1")] };
    let outputs = step(&mut reach, at(14), Input::Received { from: far.node(), message: answer });
    assert!(outputs.iter().any(|output| matches!(output, Output::Dial { peer, .. } if *peer == lost)), "{outputs:?}");
}

#[test]
fn who_was_looked_for_in_vain_is_forgotten() {
    let (mut reach, lost) = (reach(&[]), identity(4, mesh()).node());
    introduce(&mut reach, &identity(2, mesh()), WALL);
    step(&mut reach, at(10), Input::Send { to: lost, frame: Frame::Reach(Message::Find(lost)) });
    while reach.poll_timeout().is_some_and(|due| due.at < at(3_600_000).instant) {
        tick(&mut reach);
    }
    assert!(!reach.peers.contains_key(&lost));
}

/// A node that started again wanted the members of its cells before it had a link, and did not look for them for half a minute.
#[test]
fn who_had_nobody_to_ask_asks_with_each_of_his_first_links() {
    let (mut reach, lost) = (reach(&[]), identity(9, mesh()).node());
    assert_eq!(
        step(&mut reach, at(0), Input::Want { by: Wanter::Cells, peer: lost, addresses: vec![], wanted: true }),
        []
    );
    let is_asked = |number: u8| {
        let other = identity(number, mesh());
        let find = Output::Send { to: other.node(), wire: WIRE_HELLO, frame: Frame::Reach(Message::Find(lost)) };
        introduce(&mut reach, &other, WALL).contains(&find)
    };
    assert_eq!([2, 3, 4, 5].map(is_asked), [true, true, true, false]);
}

/// At each deploy each host asked sixteen nodes where its sponsor is, who had just dialled it.
#[test]
fn who_has_dialled_this_node_is_not_looked_for_to_fetch_bytes_from() {
    let finds = |by: Wanter| {
        let (mut reach, caller) = (reach(&[]), identity(4, mesh()));
        introduce(&mut reach, &identity(2, mesh()), WALL);
        let (peer, change) = (caller.node(), LinkChange::Up { address: None, over: Over::Quic });
        step(&mut reach, at(3), Input::Link { peer, change });
        step(&mut reach, at(4), Input::Hello { from: peer, hello: hello_of(&caller, mesh(), WALL) });
        let outputs = step(&mut reach, at(5), Input::Want { by, peer, addresses: vec![], wanted: true });
        outputs.iter().any(|it| matches!(it, Output::Send { frame: Frame::Reach(Message::Find(_)), .. }))
    };
    assert_eq!([Wanter::Transfer(crate::id::TransferId(1)), Wanter::Cells].map(finds), [false, true]);
}

#[test]
fn somebody_abroad_is_looked_for_at_the_gates_of_his_country_where_nobody_is_linked() {
    let (mut reach, gate, lost) = (reach(&[]), identity(3, mesh()).node(), identity(4, mesh()).node());
    introduce(&mut reach, &identity(2, mesh()), WALL);
    let gates = |country: &str, gate, at: &str| (law(country), vec![(gate, vec![at.to_owned()])].into());
    let known = vec![gates("CN", gate, PUBLIC), gates("DE", identity(5, mesh()).node(), "/ip4/198.51.100.7/tcp/1")];
    step(&mut reach, at(10), Input::Gates(known));
    step(&mut reach, at(10), Input::Stands { peer: lost, law: law("CN") });
    let want = Input::Want { by: Wanter::Routes, peer: lost, addresses: vec![], wanted: true };
    let outputs = step(&mut reach, at(10), want);
    let dialled = outputs.iter().find_map(|it| if let Output::Dial { peer, .. } = it { Some(*peer) } else { None });
    assert_eq!(dialled, Some(gate), "{outputs:?}");
}

/// When whom is asked for in ten minutes, in which nobody answers. All are wanted from the start, and no address is known of any.
fn asked_for(lost: &[NodeId]) -> Vec<(u64, NodeId)> {
    let mut reach = reach(&[]);
    introduce(&mut reach, &identity(2, mesh()), WALL);
    let mut outputs = Vec::new();
    for peer in lost {
        let want = Input::Want { by: Wanter::Routes, peer: *peer, addresses: vec![], wanted: true };
        outputs.extend(step(&mut reach, at(1_000), want).into_iter().map(|output| (1, output)));
    }
    for second in 2..600 {
        reach.handle_timeout(at(second * 1_000));
        outputs.extend(drain(&mut reach).into_iter().map(|output| (second, output)));
    }
    let find = |(second, output)| match output {
        Output::Send { frame: Frame::Reach(Message::Find(target)), .. } => Some((second, target)),
        _ => None,
    };
    outputs.into_iter().filter_map(find).collect()
}

/// Only a dial in vain began the next search, and there was nothing to dial: an edge never reached the host of an app.
#[test]
fn who_is_wanted_and_was_not_found_is_looked_for_again_ever_more_rarely() {
    let asked = asked_for(&[NodeId([40; 32])]);
    assert_eq!(asked.iter().map(|(second, _)| *second).collect::<Vec<_>>(), [1, 36, 101, 226, 471]);
}

#[test]
fn of_more_than_can_be_looked_for_at_once_all_have_their_turn() {
    let lost: Vec<NodeId> = (40..60).map(|number| NodeId([number; 32])).collect();
    let soon = asked_for(&lost).into_iter().filter(|(second, _)| *second < 20);
    assert_eq!(soon.map(|(_, target)| target).collect::<Vec<_>>(), lost);
}

#[test]
fn who_was_not_found_is_looked_for_anew_once_the_gates_of_another_country_are_known() {
    let (mut reach, gate) = (reach(&[]), identity(3, mesh()).node());
    let want = Input::Want { by: Wanter::Routes, peer: gate, addresses: vec![], wanted: true };
    assert_eq!(step(&mut reach, at(10), want), []);
    let gates = Input::Gates(vec![(law("CN"), vec![(gate, vec![PUBLIC.to_owned()])].into())]);
    let outputs = step(&mut reach, at(500), gates);
    assert!(matches!(&outputs[..], [Output::Dial { peer, .. }] if *peer == gate), "{outputs:?}");
}

#[test]
fn a_gate_without_any_link_does_not_ask_itself() {
    let (mut reach, lost) = (reach(&[]), identity(4, mesh()).node());
    let me = reach.identity.node();
    step(&mut reach, at(10), Input::Gates(vec![(law("FR"), vec![(me, vec![PUBLIC.to_owned()])].into())]));
    let want = Input::Want { by: Wanter::Routes, peer: lost, addresses: vec![], wanted: true };
    assert_eq!(step(&mut reach, at(10), want), []);
}

#[test]
fn no_stranger_is_dialled_for_somebody_whose_country_is_known() {
    let (mut reach, friend, lost) = (reach(&[]), identity(2, mesh()), identity(4, mesh()).node());
    introduce(&mut reach, &friend, WALL);
    step(&mut reach, at(10), Input::Stands { peer: lost, law: law("CN") });
    step(&mut reach, at(10), Input::Want { by: Wanter::Routes, peer: lost, addresses: vec![], wanted: true });
    let mut close = lost;
    close.0[31] ^= 1;
    let places = [close, lost].map(|node| Place { node, addresses: vec![PUBLIC.to_owned()] }).to_vec();
    let message = Message::Found { target: lost, places };
    let outputs = step(&mut reach, at(11), Input::Received { from: friend.node(), message });
    assert!(matches!(&outputs[..], [Output::Dial { peer, .. }] if *peer == lost), "{outputs:?}");
}

#[test]
fn a_gate_that_is_looked_for_is_dialled_where_its_summary_says() {
    let (mut reach, gate) = (reach(&[]), identity(3, mesh()).node());
    step(&mut reach, at(10), Input::Gates(vec![(law("CN"), vec![(gate, vec![PUBLIC.to_owned()])].into())]));
    let outputs =
        step(&mut reach, at(10), Input::Want { by: Wanter::Routes, peer: gate, addresses: vec![], wanted: true });
    assert!(matches!(&outputs[..], [Output::Dial { peer, .. }] if *peer == gate), "{outputs:?}");
}

#[test]
fn who_is_asked_names_those_closest_and_never_what_only_his_own_machine_reaches() {
    let (mut reach, asker) = (reach(&[]), identity(2, mesh()));
    introduce(&mut reach, &asker, WALL);
    for number in 10..40_u8 {
        let addresses = vec!["/ip4/127.0.0.1/tcp/1".to_owned(), format!("/ip4/198.51.100.{number}/tcp/1")];
        let peer = NodeId([number; 32]);
        step(&mut reach, at(3), Input::Addresses { peer, addresses: addresses.into(), source: Source::Signed });
    }
    let mut answer = |target| {
        let outputs = step(&mut reach, at(4), Input::Received { from: asker.node(), message: Message::Find(target) });
        let [Output::Send { frame: Frame::Reach(Message::Found { places, .. }), .. }] = &outputs[..] else {
            panic!("{outputs:?}")
        };
        places.clone()
    };
    let known = Place { node: NodeId([17; 32]), addresses: vec!["/ip4/198.51.100.17/tcp/1".into()] };
    let mut unknown = known.node;
    unknown.0[31] = 0;
    let places = answer(unknown);
    assert_eq!((places.len(), &places[0]), (8, &known));
    assert_eq!(answer(known.node), [known], "who said himself where he is needs no others beside him");
}
