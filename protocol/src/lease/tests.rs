//! A host without a replica: when it renews, whom it believes, what it fetches.
use super::*;
use crate::cell::{Answered, Message, Repair, Role, State, fixture};

pub(super) fn at(ms: u64) -> Now {
    let instant = Instant::START + Duration::from_millis(ms);
    Now { instant, wall: fixture::FOUNDED + Duration::from_millis(ms) }
}

pub(super) fn step(leases: &mut Leases, ms: u64, input: Input) -> Vec<Output> {
    leases.handle_input(at(ms), input);
    std::iter::from_fn(|| leases.poll_output()).collect()
}

/// Renewals that it asks for until then, if woken for each.
fn renewals(leases: &mut Leases, until_ms: u64) -> usize {
    let mut count = 0;
    while let Some(due) = leases.poll_timeout().filter(|due| due.at <= at(until_ms).instant) {
        let ms = u64::try_from(due.at.since(Instant::START).as_millis()).unwrap() + 1;
        leases.handle_timeout(at(ms));
        let renews = |output: &Output| {
            matches!(output, Output::Call { what: What::Submit(command), .. }
                if matches!(**command, Command::Renew(_)))
        };
        count += std::iter::from_fn(|| leases.poll_output()).filter(renews).count();
    }
    count
}

/// A host without a replica that holds a lease, its cell, and the node that leads it.
fn host() -> (Leases, State, NodeId) {
    let hosts = fixture::hosts(4);
    let mut founding = fixture::Founding::of(&hosts[..3]);
    founding.release.policy.scale.max = 3;
    let mut state = State::found(&founding.genesis()).unwrap();
    let (candidate, grant) = (hosts[3].candidate(), hosts[3].grant_to(&state, Role::Instance));
    let entry =
        fixture::entry(&state, Command::Repair(Box::new(Repair::GrantLease { candidate, grant, relieves: None })));
    state.apply(state.applied() + 1, &entry);
    let mut leases = Leases::open(hosts[3].identity(), &BTreeMap::new(), at(0));
    step(&mut leases, 0, Input::Described { description: Arc::new(state.description()), local: false });
    assert_eq!(leases.held(), 1);
    (leases, state, hosts[0].node())
}

fn sleep(state: &State) -> Message {
    Message::Sleep { line: state.line(), term: 2, index: state.applied() }
}

#[test]
fn a_host_whose_cell_sleeps_renews_nothing_until_it_is_woken_or_loses_the_leader() {
    for wakes in [true, false] {
        let (mut leases, state, leader) = host();
        let cell = state.cell();
        assert!(renewals(&mut leases, 30_000) > 5);
        let outputs = step(&mut leases, 30_001, Input::Received { from: leader, cell, message: sleep(&state) });
        let message = Message::Slept { line: state.line(), term: 2, index: state.applied() };
        assert_eq!(outputs, [Output::Send { to: leader, cell, message }]);
        assert_eq!(renewals(&mut leases, 3_600_000), 0);
        let wake = Message::Wake { line: state.line() };
        let input = if wakes { Input::Received { from: leader, cell, message: wake } } else { Input::PeerDown(leader) };
        assert_eq!(step(&mut leases, 3_600_001, input), []);
        assert!(renewals(&mut leases, 3_605_000) >= 1, "in time for a lease of ten seconds");
    }
}

#[test]
fn only_members_put_a_host_to_sleep_and_other_nodes_going_wakes_nothing() {
    let (mut leases, state, leader) = host();
    let cell = state.cell();
    let stranger = NodeId([9; 32]);
    assert_eq!(step(&mut leases, 1, Input::Received { from: stranger, cell, message: sleep(&state) }), []);
    let other_line = Message::Sleep { line: state.line() + 1, term: 2, index: state.applied() };
    assert_eq!(step(&mut leases, 2, Input::Received { from: leader, cell, message: other_line }), []);
    assert!(!leases.sleeps(cell));
    step(&mut leases, 3, Input::Received { from: leader, cell, message: sleep(&state) });
    assert_eq!(step(&mut leases, 4, Input::PeerDown(stranger)), []);
    assert!(leases.sleeps(cell));
}

#[test]
fn a_sleeping_host_that_is_given_a_replica_renews_again() {
    let (mut leases, state, leader) = host();
    step(&mut leases, 1, Input::Received { from: leader, cell: state.cell(), message: sleep(&state) });
    step(&mut leases, 2, Input::Described { description: Arc::new(state.description()), local: true });
    assert!(renewals(&mut leases, 5_000) >= 1);
}

/// Has the cell answer each renewal that is asked for until then, `copies` times over; how many it took.
fn taken(leases: &mut Leases, state: &mut State, until_ms: u64, copies: usize) -> usize {
    let mut count = 0;
    while let Some(due) = leases.poll_timeout().filter(|due| due.at <= at(until_ms).instant) {
        let ms = u64::try_from(due.at.since(Instant::START).as_millis()).unwrap() + 1;
        leases.handle_timeout(at(ms));
        for output in std::iter::from_fn(|| leases.poll_output()).collect::<Vec<_>>() {
            let Output::Call { call, what: What::Submit(command), .. } = output else { continue };
            let mut apply = || {
                let index = state.applied() + 1;
                let outcome = state.apply(index, &fixture::entry(state, (*command).clone())).outcome;
                count += usize::from(outcome == Outcome::Done);
                Applied { index, outcome }
            };
            let last = std::iter::repeat_with(&mut apply).take(copies).last().expect("one at least");
            step(leases, ms, Input::Called { call, result: Ok(Answer::Applied(last)) });
        }
    }
    count
}

#[test]
fn a_host_whose_clock_was_ahead_before_it_started_renews_at_once_all_the_same() {
    let (mut leases, mut state, _) = host();
    let lease = state.description().leases.pop().expect("the one that was granted last");
    let earlier = Renewal {
        instance: lease.instance,
        generation: lease.generation,
        line: state.line(),
        state: cell::InstanceState::Running,
        serial: at(365 * 86_400_000).wall.0,
        served: None,
        knows: None,
        load: None,
    };
    let entry = fixture::entry(&state, Command::Renew(leases.identity.seal(&earlier)));
    assert_eq!(state.apply(state.applied() + 1, &entry).outcome, Outcome::Done);
    assert_eq!(taken(&mut leases, &mut state, 1_100, 1), 1);
}

#[test]
fn renewals_that_come_twice_use_up_no_serials() {
    let (mut leases, mut state, _) = host();
    assert_eq!(taken(&mut leases, &mut state, 1_100, 1), 1);
    assert!(taken(&mut leases, &mut state, 100_000, 2) > 25);
    assert!(leases.held.values().all(|held| held.serial <= at(100_001).wall.0));
}

/// The same app under another id, with the same lease here.
fn twin(state: &State) -> Description {
    let mut twin = Description { cell: CellId([8; 32]), ..state.description() };
    twin.leases.iter_mut().for_each(|lease| lease.instance.cell = CellId([8; 32]));
    twin
}

#[test]
fn who_is_asked_about_one_cell_is_not_believed_about_another() {
    let (mut leases, state, _) = host();
    let asked = step(&mut leases, 1, Input::News(state.cell()));
    let [Output::Call { call, .. }] = asked[..] else { panic!("{asked:?}") };
    let answers = vec![cell::Answer::Description(Box::new(twin(&state)))];
    step(&mut leases, 2, Input::Called { call, result: Ok(Answer::Answered(Answered { index: 9, answers })) });
    assert_eq!((leases.held(), leases.description(twin(&state).cell)), (1, None));
}

#[test]
fn bytes_that_two_cells_wanted_are_looked_for_until_neither_does() {
    let (mut leases, state, _) = host();
    let (content, _) = state.description().release().and_then(|it| it.workload.content()).expect("a component");
    step(&mut leases, 1, Input::Described { description: Arc::new(twin(&state)), local: false });
    let mut fetches_without = |description: Description| {
        let description = Arc::new(Description { leases: Vec::new(), ..description });
        step(&mut leases, 2, Input::Described { description, local: false });
        step(&mut leases, 2, Input::Fetched { content, here: false })
            .iter()
            .any(|it| matches!(it, Output::Fetch { .. }))
    };
    assert_eq!([fetches_without(state.description()), fetches_without(twin(&state))], [true, false]);
}

#[test]
fn what_cells_use_here_is_free_again_when_nothing_of_them_is_here() {
    let hosts = fixture::hosts(3);
    let mut leases = Leases::open(hosts[0].identity(), &BTreeMap::new(), Now::default());
    let description = State::found(&fixture::genesis(&hosts)).expect("it is a sound genesis").description();
    let policy = description.policy.clone();
    let mut uses = |input| {
        leases.handle_input(Now::default(), input);
        while leases.poll_output().is_some() {}
        leases.used()
    };
    let described = |description| Input::Described { description: Arc::new(description), local: true };
    assert_eq!(uses(described(description.clone())), policy.replica.plus(&policy.instance));
    let (cell, applied) = (description.cell, description.applied + 1);
    let ended = Description { applied, leases: Vec::new(), ..description };
    assert_eq!(uses(described(ended)), policy.replica);
    assert_eq!(uses(Input::Closed(cell)), Resources::default(), "it is a member still, but has no replica");
}

#[test]
fn a_founder_lets_go_of_a_cell_that_has_not_begun_once_too_few_are_left_for_a_majority() {
    let hosts = fixture::hosts(3);
    let genesis = State::found(&fixture::genesis(&hosts)).expect("three hosts found it").description();
    let (cell, me) = (genesis.cell, genesis.leases[0].node);
    let others: Vec<NodeId> = genesis.voters().filter(|node| *node != me).collect();
    let identity = hosts.iter().find(|host| host.node() == me).expect("a voter runs it").identity();
    let holds_nothing = |leases: &mut Leases, ms, from| {
        let message = Message::Surveyed { request: FOUNDER_ASKED, report: Box::default() };
        step(leases, ms, Input::Received { from, cell, message }).contains(&Output::Stillborn(cell))
    };
    for begins in [false, true] {
        let mut leases = Leases::open(identity.clone(), &BTreeMap::new(), at(0));
        step(&mut leases, 0, Input::Described { description: Arc::new(genesis.clone()), local: true });
        assert!(!others.iter().any(|from| holds_nothing(&mut leases, 1, *from)), "they may still be told");
        renewals(&mut leases, 61_000);
        assert!(!holds_nothing(&mut leases, 61_000, NodeId([9; 32])), "a stranger");
        assert!(!holds_nothing(&mut leases, 61_000, others[0]), "the silent one may hold it");
        if begins {
            let description = Arc::new(Description { applied: 2, ..genesis.clone() });
            step(&mut leases, 61_000, Input::Described { description, local: true });
        }
        assert_eq!(holds_nothing(&mut leases, 61_000, others[1]), !begins);
        assert_eq!(leases.held(), usize::from(begins));
        step(&mut leases, 61_001, Input::Closed(cell));
        assert_eq!(leases.used() == Resources::default() && leases.poll_timeout().is_none(), !begins);
    }
}

fn orders(outputs: Vec<Output>) -> Vec<Order> {
    outputs.into_iter().filter_map(|output| if let Output::Run(order) = output { Some(order) } else { None }).collect()
}

fn tell(leases: &mut Leases, ms: u64, change: InstanceChange) -> Vec<Output> {
    let (&id, &Held { generation, .. }) = leases.held.first_key_value().unwrap();
    step(leases, ms, Input::Instance { id, generation, change })
}

/// A host whose instance runs by the newest rules, with this `scale.min` and a `hold_for` of ten minutes.
fn running(min: u32) -> (Leases, State, Description) {
    let (mut leases, state, _) = host();
    let mut app = Description { rules: cell::state::RULES_MAX, ..state.description() };
    (app.policy.scale.min, app.policy.cut.hold_for) = (min, Duration::from_mins(10));
    step(&mut leases, 0, Input::Described { description: Arc::new(app.clone()), local: false });
    step(&mut leases, 0, Input::Fetched { content: state.contents().next().unwrap().0, here: true });
    tell(&mut leases, 0, InstanceChange::Started(1));
    (leases, state, app)
}

#[test]
fn an_idle_instance_parks_and_wakes_without_an_answer_from_its_cell() {
    let (mut leases, _, app) = running(0);
    tell(&mut leases, 1, InstanceChange::Load(1_000));
    renewals(&mut leases, 60_000);
    tell(&mut leases, 60_001, InstanceChange::Load(0));
    renewals(&mut leases, 89_000);
    assert_eq!(leases.used(), app.policy.instance);
    renewals(&mut leases, 91_000);
    assert_eq!(leases.used(), cell::PARKED);
    assert!(matches!(orders(tell(&mut leases, 91_001, InstanceChange::Load(Meter::IN_USE)))[..], [Order::Start(_)]));
    assert_eq!(leases.used(), app.policy.instance);
}

#[test]
fn a_restarted_host_leaves_a_lease_parked_until_min_rises() {
    let (before, state, mut app) = running(0);
    app.leases[1].load = Some(cell::InstanceLoad { concurrency_milli: 0, parked: true });
    app.leases[1].served = Some(cell::Served { release: 1, stuck: None });
    let mut leases = Leases::open(before.identity, &[(key_of(app.cell), codec::encode(&app))].into(), at(0));
    assert!(matches!(orders(std::iter::from_fn(|| leases.poll_output()).collect())[..], [Order::Park { .. }]));
    assert_eq!(step(&mut leases, 1, Input::Fetched { content: state.contents().next().unwrap().0, here: true }), []);
    app.policy.scale.min = 1;
    let outputs = step(&mut leases, 2, Input::Described { description: Arc::new(app), local: false });
    assert!(matches!(orders(outputs)[..], [Order::Start(_)]));
}

#[test]
fn light_or_steady_load_is_not_reported() {
    let (mut leases, ..) = running(1);
    let reports =
        [1, 9, 0, 80, 80, 85, 75, 0].map(|load| !tell(&mut leases, 1, InstanceChange::Load(load * 1_000)).is_empty());
    assert_eq!(reports, [false, false, false, true, true, false, false, true]);
}

#[test]
fn a_partitioned_host_stops_its_instance_after_hold_for_and_starts_it_when_the_lease_is_confirmed() {
    let (mut leases, mut state, _) = running(1);
    let phase = |leases: &Leases| leases.held.values().next().unwrap().phase.clone();
    taken(&mut leases, &mut state, 100_000, 1);
    renewals(&mut leases, 695_000);
    assert_eq!(phase(&leases), Phase::Running);
    renewals(&mut leases, 710_000);
    assert_eq!((phase(&leases), leases.used()), (Phase::Lapsed, cell::PARKED));
    taken(&mut leases, &mut state, 715_000, 1);
    assert_eq!(phase(&leases), Phase::Starting);
}

#[test]
fn the_meter_weights_requests_by_time_and_stops_when_idle() {
    let mut meter = Meter::default();
    assert_eq!([0, 250].map(|ms| meter.begin(at(ms).instant)), [true, false]);
    assert_eq!(meter.sample(at(500).instant), 1_500);
    meter.end(at(500).instant);
    meter.end(at(600).instant);
    assert_eq!([1_000, 1_500].map(|ms| meter.sample(at(ms).instant)), [200, 0]);
    assert!(meter.begin(at(9_000).instant));
}
