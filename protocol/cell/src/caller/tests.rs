use super::*;
use crate::cell::Outcome;

fn at(ms: u64) -> Now {
    Now { instant: Instant::from_nanos(ms * 1_000_000), ..Now::default() }
}

fn node(number: u8) -> NodeId {
    NodeId([number; 32])
}

fn cell() -> CellId {
    CellId([9; 32])
}

fn step(caller: &mut Caller, now: Now, input: Input) -> Vec<Output> {
    caller.handle_input(now, input);
    std::iter::from_fn(|| caller.poll_output()).collect()
}

fn timeout(caller: &mut Caller) -> (Now, Vec<Output>) {
    let now = Now { instant: caller.poll_timeout().unwrap().at, ..Now::default() };
    caller.handle_timeout(now);
    (now, std::iter::from_fn(|| caller.poll_output()).collect())
}

fn located(leader: Option<NodeId>) -> Input {
    Input::Located { cell: cell(), voters: vec![node(1), node(2), node(3)], leader }
}

fn submit(deadline_ms: u64) -> Input {
    let command = crate::cell::Command::Repair(Box::new(crate::cell::Repair::Promote {
        learner: bocage_base::id::ReplicaId(1),
        leaves: None,
    }));
    Input::Call {
        owner: Owner::Person(RequestId(7)),
        context: Context::until(RequestId(7), at(deadline_ms).instant),
        cell: cell(),
        what: What::Submit(Box::new(command)),
    }
}

/// A call to a cell that was not called before: the caller asks where it is.
fn call(caller: &mut Caller, now: Now, leader: Option<NodeId>, deadline_ms: u64) -> Vec<Output> {
    assert_eq!(step(caller, now, submit(deadline_ms)), [Output::Locate(cell())]);
    step(caller, now, located(leader))
}

fn sent_to(outputs: &[Output]) -> Option<NodeId> {
    outputs.iter().find_map(|output| match output {
        Output::Send { to, .. } => Some(*to),
        Output::Locate(_) | Output::Done { .. } => None,
    })
}

fn outcome(from: NodeId, result: Reached<Applied>) -> Input {
    Input::Outcome { from, request: RequestId(1), result }
}

#[test]
fn a_hint_is_followed_at_once_and_the_answer_comes_once() {
    let mut caller = Caller::new(node(0), 0);
    assert_eq!(sent_to(&call(&mut caller, at(0), None, 5_000)), Some(node(1)));
    let outputs = step(&mut caller, at(1), outcome(node(1), Reached::NotLeader(Some(node(3)))));
    assert_eq!(sent_to(&outputs), Some(node(3)));
    let yes = Reached::Yes(Applied { index: 4, outcome: Outcome::Done });
    let outputs = step(&mut caller, at(2), outcome(node(3), yes.clone()));
    assert!(matches!(outputs[..], [Output::Done { result: Ok(_), .. }]), "{outputs:?}");
    assert!(step(&mut caller, at(3), outcome(node(3), yes)).is_empty());
    assert_eq!(caller.poll_timeout(), None);
}

/// The voter that it asked before it crashed answers after it is back.
#[test]
fn an_answer_to_a_call_of_an_earlier_process_is_none_to_a_later_one() {
    let yes = Reached::Yes(Applied { index: 4, outcome: Outcome::Done });
    for (last, answers) in [(0, 1), (1_000, 0)] {
        let mut caller = Caller::new(node(0), last);
        assert_eq!(sent_to(&call(&mut caller, at(0), Some(node(1)), 5_000)), Some(node(1)));
        assert_eq!(step(&mut caller, at(1), outcome(node(1), yes.clone())).len(), answers);
    }
}

/// Numbers of calls are easy to guess.
#[test]
fn the_answer_of_one_who_was_not_asked_is_none() {
    let mut caller = Caller::new(node(0), 0);
    assert_eq!(sent_to(&call(&mut caller, at(0), Some(node(1)), 5_000)), Some(node(1)));
    let yes = Reached::Yes(Applied { index: 4, outcome: Outcome::Done });
    assert_eq!(step(&mut caller, at(1), outcome(node(2), yes.clone())), []);
    assert_eq!(step(&mut caller, at(1), outcome(node(2), Reached::No(Refusal::definite(Code::Conflict, "no")))), []);
    let next = sent_to(&step(&mut caller, at(2), Input::PeerDown(node(1)))).unwrap();
    assert_ne!(next, node(1));
    let outputs = step(&mut caller, at(3), outcome(node(1), yes));
    assert!(matches!(outputs[..], [Output::Done { result: Ok(_), .. }]), "the first one's late answer: {outputs:?}");
}

#[test]
fn a_broken_link_sends_the_call_to_another_voter_and_a_new_leader_gets_it_at_once() {
    let mut caller = Caller::new(node(0), 0);
    assert_eq!(sent_to(&call(&mut caller, at(0), Some(node(1)), 5_000)), Some(node(1)));
    let next = sent_to(&step(&mut caller, at(10), Input::PeerDown(node(1)))).unwrap();
    assert_ne!(next, node(1));
    step(&mut caller, at(11), outcome(next, Reached::NotLeader(None)));
    assert_eq!(sent_to(&step(&mut caller, at(12), located(Some(node(3))))), Some(node(3)));
}

/// Followers name the dead leader until they have elected another: following them would cost two seconds each time.
#[test]
fn a_leader_whose_link_broke_is_not_asked_again_however_often_its_followers_name_it() {
    let mut caller = Caller::new(node(0), 0);
    call(&mut caller, at(0), Some(node(1)), 5_000);
    let mut next = sent_to(&step(&mut caller, at(10), Input::PeerDown(node(1)))).unwrap();
    let mut asked = std::collections::BTreeSet::from([next]);
    for _ in 0..20 {
        let outputs = step(&mut caller, at(11), outcome(next, Reached::NotLeader(Some(node(1)))));
        assert_eq!(sent_to(&outputs), None, "the dead leader was asked");
        let (now, outputs) = timeout(&mut caller);
        assert!(now.instant <= at(61).instant, "waited until {:?}", now.instant);
        next = sent_to(&outputs).unwrap();
        asked.insert(next);
    }
    assert_eq!(asked, std::collections::BTreeSet::from([node(2), node(3)]));
    assert_eq!(sent_to(&step(&mut caller, at(62), Input::PeerUp(node(1)))), Some(node(1)), "back again, it is asked");
}

#[test]
fn after_a_cut_the_voter_that_is_linked_again_is_asked_before_those_that_must_be_dialled() {
    let mut caller = Caller::new(node(9), 0);
    (1..=3).for_each(|number| drop(step(&mut caller, at(0), Input::PeerDown(node(number)))));
    let healed = 60_000;
    step(&mut caller, at(healed), Input::PeerUp(node(3)));
    let mut asked = vec![sent_to(&call(&mut caller, at(healed), None, healed + 30_000))];
    for _ in 0..2 {
        asked.push(sent_to(&timeout(&mut caller).1));
    }
    // It comes first, and the others get their turn if it says nothing.
    assert_eq!(asked, [3, 1, 2].map(|number| Some(node(number))));
}

#[test]
fn after_a_cut_who_led_before_it_is_asked_as_soon_as_it_is_linked_and_not_when_another_names_it() {
    let mut caller = Caller::new(node(9), 0);
    assert_eq!(sent_to(&call(&mut caller, at(0), Some(node(2)), 90_000)), Some(node(2)));
    (1..=3).for_each(|number| drop(step(&mut caller, at(1), Input::PeerDown(node(number)))));
    let healed = 60_000;
    step(&mut caller, at(healed), Input::PeerUp(node(3)));
    let (now, asked) = timeout(&mut caller);
    assert_eq!(sent_to(&asked), Some(node(3)), "the only one that can be asked");
    assert_eq!(sent_to(&step(&mut caller, now, Input::PeerUp(node(1)))), None, "it did not lead");
    assert_eq!(sent_to(&step(&mut caller, now, Input::PeerUp(node(2)))), Some(node(2)));
}

/// Else each call after a change of leaders would go by way of the former one. Who is merely named as leader may be long dead.
#[test]
fn who_did_what_only_a_leader_can_is_asked_first_from_then_on() {
    let mut caller = Caller::new(node(0), 0);
    call(&mut caller, at(0), Some(node(1)), 5_000);
    assert_eq!(sent_to(&step(&mut caller, at(1), outcome(node(1), Reached::NotLeader(Some(node(3)))))), Some(node(3)));
    assert_eq!(sent_to(&step(&mut caller, at(2), submit(5_000))), Some(node(1)));
    step(&mut caller, at(3), outcome(node(3), Reached::Yes(Applied { index: 4, outcome: Outcome::Done })));
    assert_eq!(sent_to(&step(&mut caller, at(4), submit(5_000))), Some(node(3)));
}

/// A voter may be without a link for other reasons than its death: it is dialled after a while.
#[test]
fn a_voter_that_was_lost_long_ago_is_asked_if_another_names_it() {
    let mut caller = Caller::new(node(0), 0);
    step(&mut caller, at(0), Input::PeerDown(node(1)));
    call(&mut caller, at(4_000), Some(node(2)), 9_000);
    let outputs = step(&mut caller, at(4_001), outcome(node(2), Reached::NotLeader(Some(node(1)))));
    assert_eq!(sent_to(&outputs), Some(node(1)));
}

#[test]
fn at_the_deadline_a_command_that_was_sent_is_indefinite_and_one_that_was_not_is_definite() {
    for (known, certainty) in [(true, Certainty::Indefinite), (false, Certainty::Definite)] {
        let mut caller = Caller::new(node(0), 0);
        step(&mut caller, at(0), submit(3_000));
        if known {
            step(&mut caller, at(0), located(None));
        }
        let refusal = loop {
            let (now, outputs) = timeout(&mut caller);
            assert!(now.instant <= at(3_000).instant, "no answer by the deadline");
            if let Some(Output::Done { result: Err(refusal), .. }) = outputs.last() {
                break refusal.clone();
            }
        };
        assert_eq!(refusal.certainty, certainty);
    }
}

#[test]
fn two_replicas_that_point_at_each_other_are_not_asked_in_a_tight_circle() {
    let mut caller = Caller::new(node(0), 0);
    let mut to = sent_to(&call(&mut caller, at(0), Some(node(1)), 5_000));
    let mut asked = 0;
    while let Some(from) = to {
        asked += 1;
        assert!(asked < 10, "asked {asked} times in the same millisecond");
        let other = if from == node(1) { node(2) } else { node(1) };
        to = sent_to(&step(&mut caller, at(0), outcome(from, Reached::NotLeader(Some(other)))));
    }
    assert!(caller.poll_timeout().unwrap().at >= at(50).instant);
}

/// Whoever was asked first may do it yet, whatever the next one says of his own try.
#[test]
fn a_no_is_not_for_certain_while_an_earlier_attempt_is_open() {
    for (answers, certainty) in [(true, Certainty::Definite), (false, Certainty::Indefinite)] {
        let mut caller = Caller::new(node(0), 0);
        assert_eq!(sent_to(&call(&mut caller, at(0), Some(node(1)), 5_000)), Some(node(1)));
        let next = if answers {
            sent_to(&step(&mut caller, at(10), outcome(node(1), Reached::NotLeader(Some(node(2))))))
        } else {
            sent_to(&step(&mut caller, at(10), Input::PeerDown(node(1))))
        };
        let no = Reached::No(Refusal::definite(Code::Invalid, "the command is too large"));
        let outputs = step(&mut caller, at(11), outcome(next.unwrap(), no));
        let [Output::Done { result: Err(refusal), .. }] = &outputs[..] else { panic!("{outputs:?}") };
        assert_eq!(refusal.certainty, certainty, "the first one answered: {answers}");
    }
}

/// A leader that loses its lead may have passed the entry on, and the next one commits it.
#[test]
fn a_no_is_not_for_certain_after_an_attempt_of_unknown_fate() {
    let mut caller = Caller::new(node(0), 0);
    call(&mut caller, at(0), Some(node(1)), 5_000);
    let unknown = Reached::No(Refusal::indefinite(Code::Unreachable, "it leads no more"));
    assert_eq!(step(&mut caller, at(10), outcome(node(1), unknown)), []);
    let (now, again) = timeout(&mut caller);
    let no = Reached::No(Refusal::definite(Code::Invalid, "the command is too large"));
    let outputs = step(&mut caller, now, outcome(sent_to(&again).expect("it is tried again"), no));
    let [Output::Done { result: Err(refusal), .. }] = &outputs[..] else { panic!("{outputs:?}") };
    assert_eq!(refusal.certainty, Certainty::Indefinite);
}

#[test]
fn a_cell_whose_voters_answer_no_more_is_located_anew() {
    let mut caller = Caller::new(node(0), 0);
    call(&mut caller, at(0), Some(node(1)), 100);
    assert!(timeout(&mut caller).1.contains(&Output::Locate(cell())));
    step(&mut caller, at(200), Input::Located { cell: cell(), voters: vec![node(4)], leader: None });
    assert_eq!(sent_to(&step(&mut caller, at(300), submit(5_000))), Some(node(4)));
}

/// It was dropped like the place of any cell that nobody calls, and `bocage export --line` waited in vain.
#[test]
fn where_a_line_is_kept_is_remembered_until_it_is_called() {
    let mut caller = Caller::new(node(0), 0);
    assert_eq!(step(&mut caller, at(0), Input::Kept { cell: cell(), node: node(2) }), []);
    assert_eq!(sent_to(&step(&mut caller, at(10), submit(5_000))), Some(node(2)));
}

#[test]
fn a_full_queue_is_retried_at_the_leader_with_backoff_until_the_deadline() {
    let mut caller = Caller::new(node(0), 0);
    call(&mut caller, at(0), Some(node(1)), 1_000);
    let full = Refusal::definite(Code::Full, "too many pending proposals in this cell");
    let refuse = |caller: &mut Caller, ms| step(caller, at(ms), outcome(node(1), Reached::No(full.clone())));
    for (refused, retried) in [(0, 20), (20, 60), (60, 140), (140, 300), (300, 620), (620, 940)] {
        assert_eq!(refuse(&mut caller, refused), []);
        let (now, outputs) = timeout(&mut caller);
        assert_eq!((now.instant, sent_to(&outputs)), (at(retried).instant, Some(node(1))));
    }
    let done = Output::Done { owner: Owner::Person(RequestId(7)), result: Err(full.clone()) };
    assert_eq!(refuse(&mut caller, 940), [done]);
}

#[test]
fn a_full_queue_at_the_deadline_is_indefinite_after_an_attempt_of_unknown_outcome() {
    let mut caller = Caller::new(node(0), 0);
    call(&mut caller, at(0), Some(node(1)), 1_000);
    let next = sent_to(&step(&mut caller, at(10), Input::PeerDown(node(1)))).unwrap();
    let full = Reached::No(Refusal::definite(Code::Full, "too many pending proposals in this cell"));
    let outputs = step(&mut caller, at(990), outcome(next, full));
    let [Output::Done { result: Err(refusal), .. }] = &outputs[..] else { panic!("{outputs:?}") };
    assert_eq!((refusal.code, refusal.certainty), (Code::Full, Certainty::Indefinite));
}
