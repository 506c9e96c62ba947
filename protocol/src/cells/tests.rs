//! Who joins a cell here, and who ends.
use super::*;
use crate::{cell::fixture, store::HardState};

#[test]
fn a_node_that_holds_nothing_of_a_cell_joins_it_only_when_its_leader_is_expected() {
    let hosts = fixture::hosts(4);
    let cell = fixture::genesis(&hosts[..3]).cell();
    let me = hosts[2].identity();
    let mut cells =
        Cells::open(CellConfig::default(), Seed([1; 32]), me, BTreeMap::new(), &BTreeMap::new(), Now::default());
    let mut hears = |input: Input| {
        cells.handle_input(Now::default(), input);
        while cells.poll_output().is_some() {}
        cells.open.get(&cell).map(|replica| replica.replica().0)
    };
    let heartbeat = |to| {
        let message = crate::cell::RaftMessage { kind: 8, to, from: 1, term: 3, ..Default::default() };
        let message = Message::Raft { line: 1, message };
        Input::Received { from: hosts[0].identity().node(), cell, message }
    };
    assert_eq!(hears(heartbeat(3)), None, "it was replica 3, and has forgotten it");
    assert_eq!(hears(Input::Expect(cell)), None);
    // A farewell to the one that it was may come first.
    assert_eq!(hears(heartbeat(3)), Some(3));
    assert_eq!(hears(heartbeat(4)), Some(4));
}

/// Hunts, the faults of seed 2580.
#[test]
fn a_newcomer_whose_leader_falls_silent_before_its_first_snapshot_ends_and_may_be_brought_in_again() {
    let hosts = fixture::hosts(4);
    let (from, me, cell) = (hosts[0].node(), hosts[3].identity(), fixture::genesis(&hosts[..3]).cell());
    let mut now = Now::default();
    let mut cells = Cells::open(CellConfig::default(), Seed([1; 32]), me, BTreeMap::new(), &BTreeMap::new(), now);
    let heartbeat = crate::cell::RaftMessage { kind: 8, to: 4, from: 1, term: 3, ..Default::default() };
    let beat = Input::Received { from, cell, message: Message::Raft { line: 1, message: heartbeat } };
    let mut after = |seconds, input: &Input| {
        now.instant = now.instant + Duration::from_secs(seconds);
        cells.handle_timeout(now);
        while cells.poll_output().is_some() {}
        cells.handle_input(now, input.clone());
        while cells.poll_output().is_some() {}
        cells.len()
    };
    let nothing = Input::Rouse(cell);
    assert_eq!([after(0, &Input::Expect(cell)), after(100, &beat)], [0, 1]);
    assert_eq!([after(40, &nothing), after(10, &nothing), after(10, &beat)], [1, 0, 1]);
}

/// Seed 2 of `simulator/tests/simulated/planted.rs`, two votes in one term.
#[test]
fn a_newcomer_that_restarts_before_its_first_snapshot_came_is_brought_in_again() {
    let hosts = fixture::hosts(4);
    let (leader, newcomer) = (hosts[0].identity().node(), hosts[3].identity());
    let cell = fixture::genesis(&hosts[..3]).cell();
    let boot = CellBoot { hard_state: HardState { term: 3, ..HardState::default() }, ..CellBoot::default() };
    let config = CellConfig::default();
    let mut cells =
        Cells::open(config, Seed([1; 32]), newcomer, BTreeMap::from([(cell, boot)]), &BTreeMap::new(), Now::default());
    let said: Vec<Output> = std::iter::from_fn(|| cells.poll_output()).collect();
    assert!(matches!(said[..], [Output::Closed(it)] if it == cell), "nothing is here, and no harm is done: {said:?}");
    let heartbeat = crate::cell::RaftMessage { kind: 8, to: 4, from: 1, term: 3, ..Default::default() };
    let message = Message::Raft { line: 1, message: heartbeat };
    cells.handle_input(Now::default(), Input::Received { from: leader, cell, message });
    while cells.poll_output().is_some() {}
    assert!(cells.open.contains_key(&cell));
}

#[test]
fn a_replica_is_confirmed_once_it_is_durable_and_one_that_is_not_here_is_refused() {
    let hosts = fixture::hosts(3);
    let (genesis, me, now) = (fixture::genesis(&hosts), hosts[1].identity(), Now::default());
    let cell = genesis.cell();
    let mut cells = Cells::open(CellConfig::default(), Seed([1; 32]), me, BTreeMap::new(), &BTreeMap::new(), now);
    let mut opened = |input| {
        cells.handle_input(now, input);
        let said = std::iter::from_fn(|| cells.poll_output());
        said.filter_map(|it| if let Output::Opened { result, .. } = it { Some(result.is_ok()) } else { None }).last()
    };
    assert_eq!(opened(Input::Confirm(cell)), Some(false));
    assert_eq!([opened(Input::Found(Box::new(genesis))), opened(Input::Confirm(cell))], [None; 2]);
    assert_eq!([opened(Input::Persisted { cell, write: WriteId(1) }), opened(Input::Confirm(cell))], [Some(true); 2]);
}
