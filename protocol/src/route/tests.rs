mod deleted;
mod ownership;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use super::*;
use crate::{
    birth::host_of,
    cell::{Description, State, fixture},
    codec::{self, Blob},
    context::Context,
    id::{CellId, InstanceId, NodeId, RequestId, TenantId},
    identity::{Keypair, Signed},
    machine::Machine,
    record::{Kind, Known, Order, Record, RecordBody, Scope, Shared, lifetime_max},
    refusal::Code,
    time::{Instant, Now, Timestamp, millis},
};

fn at(ms: u64) -> Now {
    Now { instant: Instant::START + Duration::from_millis(ms), ..Now::default() }
}

fn step(router: &mut Router, now: Now, input: Input) -> Vec<Output> {
    router.handle_input(now, input);
    std::iter::from_fn(|| router.poll_output()).collect()
}

fn router() -> Router {
    router_of(NodeId::of(b"me"))
}

fn router_of(me: NodeId) -> Router {
    restarted(me, &BTreeMap::new())
}

fn restarted(me: NodeId, kept: &BTreeMap<Blob, Blob>) -> Router {
    Router::open(me, "FR".parse().expect("FR is a jurisdiction"), "zone".into(), kept)
}

/// A binding of `cell` that its one voter signs.
fn binding(cell: CellId, voter: &Keypair) -> Shared {
    said(cell, voter, 1, None)
}

fn said(cell: CellId, voter: &Keypair, version: u64, ended: Option<bool>) -> Shared {
    let tenant = TenantId::of(b"tenant");
    let host = host_of("app", tenant, "zone");
    record(voter, version, &Binding { ended, ..claim(cell, voter, tenant, &host, None) })
}

fn claim(cell: CellId, voter: &Keypair, tenant: TenantId, host: &str, since: Option<Timestamp>) -> Binding {
    let voters = vec![(voter.node(), fixture::law("FR"))];
    Binding {
        host: host.into(),
        cell,
        tenant,
        app: "app".into(),
        voters,
        addresses: Vec::new(),
        ended: None,
        since,
        recovered: None,
    }
}

fn record(voter: &Keypair, version: u64, binding: &Binding) -> Shared {
    record_on_line(1, voter, version, binding)
}

fn record_on_line(line: u64, voter: &Keypair, version: u64, binding: &Binding) -> Shared {
    record_at(Order { line, generation: 1, version }, voter, binding)
}

fn record_at(order: Order, voter: &Keypair, binding: &Binding) -> Shared {
    let body = RecordBody {
        kind: Kind::BINDING,
        scope: Scope::Mesh,
        subject: binding.subject(),
        order,
        expires: Timestamp(u64::MAX),
        content: codec::encode(binding),
    };
    let record = Record { signed: Signed::seal(voter, &body), certificate: None };
    Arc::new(Known::read(record).unwrap())
}

fn located(outputs: &[Output], voter: NodeId) -> bool {
    outputs.iter().any(|output| matches!(output, Output::Located { voters, .. } if voters == &[voter]))
}

#[test]
fn a_cell_that_was_asked_for_before_its_binding_came_is_located_when_it_comes() {
    let (cell, voter) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]));
    let mut router = router();
    assert!(matches!(step(&mut router, at(0), Input::Locate(cell))[..], [Output::Unbound(_)]), "nobody has said yet");
    let outputs = step(&mut router, at(50), Input::Learned(binding(cell, &voter)));
    assert!(located(&outputs, voter.node()), "{outputs:?}");
}

#[test]
fn a_binding_that_nobody_asked_for_makes_no_traffic() {
    let (cell, voter) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]));
    let mut router = router();
    assert!(step(&mut router, at(0), Input::Learned(binding(cell, &voter))).is_empty());
}

#[test]
fn an_app_whose_nodes_do_not_answer_is_unreachable_and_only_an_unknown_one_is_not_found() {
    let refused = |app| {
        let mut router = router();
        step(&mut router, at(0), Input::Learned(binding(CellId::of(b"cell"), &Keypair::from_secret(&[3; 32]))));
        let context = Context::until(RequestId(1), at(5_000).instant);
        step(&mut router, at(0), Input::Resolve { context, host: host_of(app, TenantId::of(b"tenant"), "zone") });
        router.handle_timeout(at(5_000));
        std::iter::from_fn(|| router.poll_output()).find_map(|output| {
            if let Output::Resolved { result: Err(refusal), .. } = output { Some(refusal.code) } else { None }
        })
    };
    assert_eq!((refused("app"), refused("other")), (Some(Code::Unreachable), Some(Code::NotFound)));
}

#[test]
fn a_name_is_in_use_while_a_binding_or_a_replica_says_so() {
    let (tenant, cell, ada) = (TenantId::of(b"tenant"), CellId::of(b"cell"), Keypair::from_secret(&[3; 32]));
    let mut router = router();
    step(&mut router, at(0), Input::Learned(binding(cell, &ada)));
    assert_eq!(router.is_unused(tenant, "app").map_err(|refusal| refusal.code), Err(Code::Conflict));
    assert!(router.is_unused(tenant, "other").is_ok() && router.is_unused(TenantId::of(b"other"), "app").is_ok());
    step(&mut router, at(0), Input::Learned(said(cell, &ada, 2, Some(true))));
    assert_eq!(router.is_unused(tenant, "app"), Ok(()));

    let (mut router, here, ..) = left_behind(0);
    step(&mut router, at(0), Input::Described(Arc::new(Description { applied: 2, ..here.clone() })));
    assert!(router.is_unused(here.tenant, &here.app).is_err(), "after all power has failed there is no binding");
    let bound = claim(here.cell, &ada, here.tenant, &host_of(&here.app, here.tenant, "zone"), None);
    step(&mut router, at(0), Input::Learned(record(&ada, 1, &Binding { app: here.app.clone(), ..bound })));
    let ended = Description { removed: Some(Timestamp(1)), applied: 9, ..here.clone() };
    step(&mut router, at(0), Input::Described(Arc::new(ended)));
    assert_eq!(router.is_unused(here.tenant, &here.app), Ok(()), "its end is known here before gossip says it");
}

/// It kept the name from being deployed again, and its edge from the cell that was.
#[test]
fn a_cell_has_no_name_and_no_host_until_somebody_has_led_it() {
    for proof in ["leader", "entry", "binding", "none"] {
        let (mut router, here, voter, _) = left_behind(0);
        let serves = |outputs: &[Output]| outputs.iter().any(|it| matches!(it, Output::Serve(RouteDelta::Put(_))));
        let is_named = |router: &Router| {
            (!router.apps(here.tenant, None).is_empty(), router.is_unused(here.tenant, &here.app).is_err())
        };
        assert!(!serves(&step(&mut router, at(0), Input::Described(Arc::new(here.clone())))));
        assert_eq!(is_named(&router), (false, false));
        let bound = claim(here.cell, &voter, here.tenant, &host_of(&here.app, here.tenant, "zone"), None);
        let input = match proof {
            "leader" => Input::Described(Arc::new(Description { leader: Some(voter.node()), ..here.clone() })),
            "entry" => Input::Described(Arc::new(Description { applied: 2, ..here.clone() })),
            "binding" => Input::Learned(record(&voter, 1, &Binding { app: here.app.clone(), ..bound })),
            _ => Input::Closed(here.cell),
        };
        let has_begun = proof != "none";
        assert_eq!(serves(&step(&mut router, at(1), input)), has_begun, "{proof}");
        assert_eq!(is_named(&router), (has_begun, has_begun), "{proof}");
        assert!(has_begun || router.poll_timeout().is_none(), "nobody is asked for news of it");
    }
}

/// An app was once looked for at its first cell, whose word had the higher count, until that expired.
#[test]
fn an_app_that_is_deployed_anew_is_found_at_its_new_cell() {
    let tenant = TenantId::of(b"tenant");
    let (old, new) = (CellId::of(b"old"), CellId::of(b"new"));
    let (ada, bob) = (Keypair::from_secret(&[3; 32]), Keypair::from_secret(&[4; 32]));
    let cells = |router: &Router| router.apps(tenant, Some("app")).iter().map(|app| app.cell).collect::<Vec<_>>();
    let mut router = router();
    step(&mut router, at(0), Input::Learned(said(old, &ada, 1, None)));
    assert_eq!(cells(&router), [old]);
    step(&mut router, at(0), Input::Learned(said(new, &bob, 3, None)));
    assert_eq!(cells(&router), [new, old], "it spoke last");
    assert_eq!(router.apps(tenant, None).iter().map(|app| app.shadowed).collect::<Vec<_>>(), [false, true]);
    step(&mut router, at(0), Input::Learned(said(old, &ada, 4, None)));
    step(&mut router, at(0), Input::Learned(said(old, &ada, 5, Some(true))));
    assert_eq!(cells(&router), [new], "the old one has ended");
    let context = Context::until(RequestId(1), Instant::START + Duration::from_secs(5));
    let host = host_of("app", tenant, "zone");
    let asked = step(&mut router, at(1), Input::Resolve { context, host });
    let of_new = |it: &Output| matches!(it, Output::Send { to, message: Message::Subscribe { cell } } if (*to, *cell) == (bob.node(), new));
    assert!(asked.iter().any(of_new), "{asked:?}");
}

#[test]
fn a_cell_that_was_asked_for_long_ago_is_forgotten() {
    let (cell, voter) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]));
    let mut router = router();
    step(&mut router, at(0), Input::Locate(cell));
    assert!(step(&mut router, at(600_000), Input::Learned(binding(cell, &voter))).is_empty());
}

#[test]
fn a_replica_is_told_of_a_later_line_ever_more_rarely_until_it_has_ended() {
    let hosts = fixture::hosts(3);
    let state = State::found(&fixture::Founding::of(&hosts).genesis()).expect("the fixture founds a cell");
    let (cell, voter) = (state.cell(), Keypair::from_secret(&[9; 32]));
    let mut router = router_of(hosts[0].node());
    step(&mut router, at(0), Input::Described(Arc::new(Description { applied: 2, ..state.description() })));
    let said = |line| {
        Input::Learned(record_on_line(line, &voter, 1, &claim(cell, &voter, state.tenant_id(), "a.example", None)))
    };
    let later = Output::OtherLine { cell, line: 2, nodes: vec![voter.node()] };
    assert_eq!((step(&mut router, at(0), said(1)), router.poll_timeout()), (vec![], None));
    assert!(step(&mut router, at(0), said(2)).contains(&later));
    let told_at = |router: &mut Router, s: u64| {
        router.handle_timeout(at(s * 1_000));
        std::iter::from_fn(|| router.poll_output()).collect::<Vec<_>>().contains(&later)
    };
    assert_eq!((1..200).filter(|s| told_at(&mut router, *s)).collect::<Vec<_>>(), [1, 3, 7, 15, 31, 63, 123, 183]);
    step(&mut router, at(200_000), Input::Closed(cell));
    assert!(!(201..400).any(|s| told_at(&mut router, s)));
}

/// It went by the voters, and the line that stands may have taken in all of the other's but for a copy away.
#[test]
fn a_replica_is_told_of_another_line_of_its_own_number_though_that_has_the_same_voters() {
    let hosts = fixture::hosts(3);
    let state = State::found(&fixture::genesis(&hosts)).expect("the fixture founds a cell");
    let mut router = router_of(hosts[0].node());
    let here = Description { line: 2, recovered: Some(Timestamp(5)), ..state.description() };
    step(&mut router, at(0), Input::Described(Arc::new(here)));
    let signer = &hosts[2].keys;
    let mut is_told = |made_ms| {
        let voters = hosts.iter().map(|host| (host.node(), fixture::law("FR"))).collect();
        let claim = claim(state.cell(), signer, state.tenant_id(), "a.example", None);
        let binding = Binding { voters, recovered: Some(Timestamp(made_ms)), ..claim };
        let outputs = step(&mut router, at(0), Input::Learned(record_on_line(2, signer, made_ms, &binding)));
        outputs.iter().any(|output| matches!(output, Output::OtherLine { line: 2, .. }))
    };
    assert!(!is_told(5));
    assert!(is_told(6));
}

/// It was told only when a binding came, and stayed on the ended line for half a day; so did hosts and edges that asked it.
#[test]
fn a_replica_that_joins_an_ended_line_is_told_of_a_binding_that_came_before_it() {
    let hosts = fixture::hosts(3);
    let state = State::found(&fixture::genesis(&hosts)).expect("the fixture founds a cell");
    let signer = &hosts[2].keys;
    let binding = claim(state.cell(), signer, state.tenant_id(), "a.example", None);
    for (line, is_told) in [(1, false), (2, true)] {
        let mut router = router_of(hosts[0].node());
        step(&mut router, at(0), Input::Learned(record_on_line(line, signer, 1, &binding)));
        let outputs = step(&mut router, at(1), Input::Described(Arc::new(state.description())));
        assert_eq!(outputs.iter().any(|output| matches!(output, Output::OtherLine { .. })), is_told, "line {line}");
    }
}

/// The router of a founder whose replica knows no leader; and a binding by which a stranger alone votes since entry 90.
fn left_behind(founder: usize) -> (Router, Description, Keypair, Input) {
    let hosts = fixture::hosts(3);
    let state = State::found(&fixture::genesis(&hosts)).expect("the fixture founds a cell");
    let (here, stranger) = (state.description(), Keypair::from_secret(&[9; 32]));
    let binding = claim(here.cell, &stranger, here.tenant, "a.example", None);
    let later = Input::Learned(record_at(Order { line: 1, generation: 90, version: 1 }, &stranger, &binding));
    (router_of(hosts[founder].node()), here, stranger, later)
}

fn moved(cell: CellId, to: &Keypair) -> Input {
    let (instances, voters) = (vec![(InstanceId { cell, number: 9 }, 1, to.node())], vec![to.node()]);
    let update = Update {
        cell,
        line: 1,
        rank: 90,
        instances,
        voters,
        leader: None,
        hosts: Vec::new(),
        removed: false,
        http: None,
        remote: None,
        stopped: None,
    };
    Input::Received { from: to.node(), message: Message::Update(update) }
}

/// Its edge failed for that app for ever.
#[test]
fn an_edge_goes_by_a_later_binding_until_its_replica_has_a_leader() {
    for binding_comes_first in [false, true] {
        let (mut router, here, stranger, later) = left_behind(2);
        let described = |leader| Input::Described(Arc::new(Description { leader, ..here.clone() }));
        let [first, second] = if binding_comes_first { [later, described(None)] } else { [described(None), later] };
        step(&mut router, at(0), first);
        let outputs = step(&mut router, at(1), second);
        assert!(subscriptions(&outputs) == 1 && located(&outputs, stranger.node()), "{outputs:?}");
        assert!(outputs.contains(&Output::Behind { cell: here.cell, is_behind: true }));
        let goes_to = |outputs: Vec<Output>| routed(&outputs).map(|route| route.targets.first().map(|it| it.node));
        assert_eq!(goes_to(step(&mut router, at(2), moved(here.cell, &stranger))), Some(Some(stranger.node())));

        let (cell, from) = (here.cell, NodeId::of(b"another edge"));
        let answer = step(&mut router, at(3), Input::Received { from, message: Message::Subscribe { cell } });
        assert_eq!(answer, [Output::Send { to: from, message: Message::Unknown { cell } }]);
        let leader = here.members[1].node;
        assert_eq!(goes_to(step(&mut router, at(4), described(Some(leader)))), None, "it has no link to that one");
        step(&mut router, at(5), Input::PeerUp(leader));
        assert_eq!(goes_to(step(&mut router, at(6), described(Some(leader)))), Some(None), "by its word none runs yet");
        assert_eq!(goes_to(step(&mut router, at(7), moved(here.cell, &stranger))), None);
        assert_eq!(router.poll_timeout(), None);
    }
}

#[test]
fn a_binding_does_not_outrank_a_replica_that_has_a_leader_or_knows_more() {
    for (is_led, applied) in [(true, 1), (false, 90)] {
        let (mut router, here, _, later) = left_behind(2);
        let leader = here.members[1].node;
        step(&mut router, at(0), Input::PeerUp(leader));
        let here = Description { leader: is_led.then_some(leader), applied, ..here };
        step(&mut router, at(0), Input::Described(Arc::new(here)));
        assert_eq!(step(&mut router, at(1), later), []);
    }
}

#[test]
fn a_binding_does_not_outrank_a_replica_that_it_names() {
    let (mut router, here, stranger, _) = left_behind(2);
    let mut binding = claim(here.cell, &stranger, here.tenant, "a.example", None);
    binding.voters.push((here.members[2].node, fixture::law("FR")));
    step(&mut router, at(0), Input::Described(Arc::new(Description { applied: 2, ..here })));
    let later = record_at(Order { line: 1, generation: 90, version: 1 }, &stranger, &binding);
    assert_eq!(step(&mut router, at(1), Input::Learned(later)), []);
}

#[test]
fn calls_from_beside_an_instance_go_to_no_stranger_while_its_replica_is_here() {
    let (mut router, here, stranger, later) = left_behind(0);
    let cell = here.cell;
    step(&mut router, at(0), Input::Described(Arc::new(here)));
    for input in [later, moved(cell, &stranger), Input::Locate(cell)] {
        assert!(!located(&step(&mut router, at(1), input), stranger.node()));
    }
    let outputs = step(&mut router, at(2), Input::Closed(cell));
    assert!(located(&outputs, stranger.node()) && outputs.contains(&Output::Behind { cell, is_behind: false }));
}

#[test]
fn who_leads_again_after_its_renewal_was_due_says_the_binding_anew() {
    let hosts = fixture::hosts(3);
    let state = State::found(&fixture::Founding::of(&hosts).genesis()).expect("the fixture founds a cell");
    let [me, other] = [&hosts[0], &hosts[1]].map(fixture::Host::node);
    let mut router = router_of(me);
    let said = |router: &mut Router, ms: u64, leader: NodeId| {
        let description = Description { leader: Some(leader), ..state.description() };
        let outputs = step(router, at(ms), Input::Described(Arc::new(description)));
        outputs.iter().any(|output| matches!(output, Output::Say(_)))
    };
    let half = millis(lifetime_max(Kind::BINDING)) / 2;
    let leaders = [me, me, other, me, other];
    assert_eq!(leaders.map(|leader| said(&mut router, 0, leader)), [true, false, false, false, false]);
    router.handle_timeout(at(half));
    assert_eq!(std::iter::from_fn(|| router.poll_output()).count(), 0, "another leads");
    assert!(said(&mut router, half, me));
}

/// Edges that had not served the app yet said for up to twelve hours that there is none (hunts, seed 12863).
#[test]
fn the_binding_in_force_is_its_leaders_under_his_newest_certificate() {
    let hosts = fixture::hosts(3);
    let state = State::found(&fixture::Founding::of(&hosts).genesis()).expect("the fixture founds a cell");
    let [me, other] = [&hosts[0], &hosts[1]].map(fixture::Host::node);
    let mut router = router_of(me);
    let mut says = |input| step(&mut router, at(0), input).iter().any(|output| matches!(output, Output::Say(_)));
    let led_by = |leader| Input::Described(Arc::new(Description { leader: Some(leader), ..state.description() }));
    assert!(says(led_by(me)) && says(Input::SayAnew));
    assert!(!says(led_by(other)) && !says(Input::Learned(binding(state.cell(), &Keypair::from_secret(&[3; 32])))));
    assert!(says(led_by(me)), "another has spoken since");
    assert!(!says(led_by(other)) && !says(Input::SayAnew));
}

/// Clocks that were a day behind were set right, and for up to twelve hours no edge found the apps that were deployed meanwhile.
#[test]
fn a_binding_whose_time_is_over_before_its_renewal_is_said_anew_by_who_leads() {
    let hosts = fixture::hosts(3);
    let state = State::found(&fixture::Founding::of(&hosts).genesis()).expect("the fixture founds a cell");
    let says_anew = |leader: usize, wall: u64, ended: Option<bool>| {
        let mut router = router_of(hosts[0].node());
        let description = Description { leader: Some(hosts[leader].node()), ..state.description() };
        let host = host_of(&description.app, description.tenant, "zone");
        let own = claim(state.cell(), &hosts[0].keys, description.tenant, &host, None);
        let own = record(&hosts[0].keys, 1, &Binding { app: description.app.clone(), ended, ..own });
        step(&mut router, at(0), Input::Described(Arc::new(description)));
        step(&mut router, at(0), Input::Learned(Arc::clone(&own)));
        let outputs = step(&mut router, Now { wall: Timestamp(wall), ..at(1) }, Input::Expired(own));
        outputs.iter().any(|output| matches!(output, Output::Say(_)))
    };
    assert!(says_anew(0, u64::MAX, None));
    assert!(!says_anew(1, u64::MAX, None), "another leads");
    assert!(!says_anew(0, 0, None), "it was taken back");
    assert!(!says_anew(0, u64::MAX, Some(true)), "an end is said once");
}

fn subscriptions(outputs: &[Output]) -> usize {
    outputs.iter().filter(|output| matches!(output, Output::Send { message: Message::Subscribe { .. }, .. })).count()
}

/// Two routers once asked each other as fast as their link allowed.
#[test]
fn a_cell_that_no_voter_knows_is_asked_for_once_a_second() {
    let (cell, voter) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]));
    let mut router = router();
    step(&mut router, at(0), Input::Locate(cell));
    let outputs = step(&mut router, at(0), Input::Learned(binding(cell, &voter)));
    assert_eq!(subscriptions(&outputs), 1);
    let unknown = || Input::Received { from: voter.node(), message: Message::Unknown { cell } };
    assert_eq!(subscriptions(&step(&mut router, at(1), unknown())), 0, "its only voter was asked");
    router.handle_timeout(at(1_000));
    let outputs: Vec<_> = std::iter::from_fn(|| router.poll_output()).collect();
    assert_eq!(subscriptions(&outputs), 1);
}

/// A node came back after minutes, and sent the clients of an app to hosts that no longer ran it, for ever: `iberia-2025`, seed 2.
#[test]
fn when_all_voters_that_it_knew_have_left_it_asks_those_whom_the_binding_names() {
    let cell = CellId::of(b"cell");
    let [old, new] = [3, 4].map(|n| Keypair::from_secret(&[n; 32]));
    let mut router = router();
    step(&mut router, at(0), Input::Locate(cell));
    step(&mut router, at(0), Input::Learned(binding(cell, &old)));
    served(&mut router, cell, &old, &["app"]);
    step(&mut router, at(20), Input::Learned(said(cell, &new, 2, None)));
    let unknown = Input::Received { from: old.node(), message: Message::Unknown { cell } };
    let outputs = step(&mut router, at(30), unknown);
    let asks = |to: NodeId| Output::Send { to, message: Message::Subscribe { cell } };
    assert!(outputs.contains(&asks(new.node())) && located(&outputs, new.node()), "{outputs:?}");
    assert!(served(&mut router, cell, &new, &["elsewhere"]).is_some());
}

/// Voters describe a cell when something changes and count what they applied then, so one that has no news may show an
/// older count than another: it was once asked again every second.
#[test]
fn a_voter_without_news_is_believed_though_it_applied_less() {
    let (cell, voter) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]));
    let other = NodeId::of(b"another voter");
    let mut router = router();
    step(&mut router, at(0), Input::Locate(cell));
    step(&mut router, at(0), Input::Learned(binding(cell, &voter)));
    let update = |rank, host: &str, leader| {
        let (instances, voters, hosts) = (Vec::new(), vec![voter.node(), other], vec![host.to_owned()]);
        let update = Update {
            cell,
            line: 1,
            rank,
            instances,
            voters,
            leader,
            hosts,
            removed: false,
            http: None,
            remote: None,
            stopped: None,
        };
        Input::Received { from: voter.node(), message: Message::Update(update) }
    };
    let asked_again = |router: &mut Router, ms| {
        router.handle_timeout(at(ms));
        subscriptions(&std::iter::from_fn(|| router.poll_output()).collect::<Vec<_>>())
    };
    step(&mut router, at(1), update(9, "app", None));
    assert_eq!(asked_again(&mut router, 150_001), 1, "it is renewed");
    step(&mut router, at(150_100), update(7, "other", None));
    assert_eq!(asked_again(&mut router, 151_100), 1, "what differs is old: another voter may know better");
    step(&mut router, at(151_200), update(7, "app", Some(voter.node())));
    assert_eq!(asked_again(&mut router, 153_000), 0, "who leads is no news");
    assert_eq!(asked_again(&mut router, 301_200), 1);
}

/// One lost update left an edge without an instance until its subscription was renewed, for minutes (hunts, seed 16202).
#[test]
fn an_edge_that_asks_for_what_it_has_makes_its_router_ask_a_voter_once_a_second_at_most() {
    let (cell, voter) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]));
    let mut router = router();
    step(&mut router, at(0), Input::Locate(cell));
    step(&mut router, at(0), Input::Learned(binding(cell, &voter)));
    served(&mut router, cell, &voter, &["app"]).expect("its voter has answered");
    assert_eq!([500, 1_000, 1_500].map(|ms| subscriptions(&step(&mut router, at(ms), asks("app")))), [0, 1, 0]);
}

#[test]
fn a_count_that_nobody_stands_by_any_more_outranks_no_other() {
    let (cell, voter) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]));
    let mut router = router();
    step(&mut router, at(0), Input::Locate(cell));
    step(&mut router, at(0), Input::Learned(binding(cell, &voter)));
    let mut lie = says_hosts(cell, &voter, &["lie"]);
    if let Input::Received { message: Message::Update(update), .. } = &mut lie {
        update.rank = u64::MAX;
    }
    assert!(routed(&step(&mut router, at(0), lie)).is_some());
    step(&mut router, at(150_000), says_hosts(cell, &voter, &["lie"]));
    assert_eq!(routed(&step(&mut router, at(299_000), says_hosts(cell, &voter, &["app"]))), None);
    assert!(routed(&step(&mut router, at(300_000), says_hosts(cell, &voter, &["app"]))).is_some());
}

/// Which links the router asks for, and gives up.
fn wants(outputs: &[Output]) -> Vec<(NodeId, bool)> {
    outputs
        .iter()
        .filter_map(|it| if let Output::Want { peer, wanted, .. } = it { Some((*peer, *wanted)) } else { None })
        .collect()
}

#[test]
fn an_edge_wants_links_to_some_of_the_instances_that_it_routes_to_and_gives_them_up_with_the_app() {
    let (cell, voter) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]));
    let mut router = router();
    step(&mut router, at(0), Input::Locate(cell));
    step(&mut router, at(0), Input::Learned(binding(cell, &voter)));
    let host = |number: u8| NodeId([number; 32]);
    let update = |rank, hosts: &[u8]| {
        let instance = |number: &u8| (InstanceId { cell, number: u64::from(*number) }, 1, host(*number));
        let update = Update {
            cell,
            line: 1,
            rank,
            instances: hosts.iter().map(instance).collect(),
            voters: vec![voter.node()],
            leader: Some(voter.node()),
            hosts: vec!["app".into()],
            removed: false,
            http: None,
            remote: None,
            stopped: None,
        };
        Input::Received { from: voter.node(), message: Message::Update(update) }
    };
    assert_eq!(wants(&step(&mut router, at(1), update(1, &[1, 2]))), [(host(1), true), (host(2), true)]);
    assert_eq!(wants(&step(&mut router, at(2), update(2, &[1, 2]))), []);
    assert_eq!(wants(&step(&mut router, at(3), update(3, &[2, 7]))), [(host(7), true), (host(1), false)]);
    let many: Vec<u8> = (1..=100).collect();
    let links = wants(&step(&mut router, at(4), update(4, &many)));
    let more = links.iter().filter(|(_, wanted)| *wanted).count();
    assert!(more <= 8 && links.len() < 12, "an edge has links to a few of many: {links:?}");
    assert_eq!(wants(&step(&mut router, at(5), Input::Closed(cell))), [], "requests go on, whoever says where to");
    let mut removed = update(101, &many);
    if let Input::Received { message: Message::Update(update), .. } = &mut removed {
        update.removed = true;
    }
    let given_up = wants(&step(&mut router, at(6), removed));
    assert_eq!(given_up.len(), 8);
    assert!(given_up.iter().all(|(_, wanted)| !wanted));
}

/// A voter says which hosts its app answers for.
fn says_hosts(cell: CellId, voter: &Keypair, hosts: &[&str]) -> Input {
    let update = Update {
        cell,
        line: 1,
        rank: 1,
        instances: Vec::new(),
        voters: vec![voter.node()],
        leader: None,
        hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
        removed: false,
        http: None,
        remote: None,
        stopped: None,
    };
    Input::Received { from: voter.node(), message: Message::Update(update) }
}

/// A router that follows the app of [`binding`], whose voter says that it answers for `hosts`; and what was served.
fn served(router: &mut Router, cell: CellId, voter: &Keypair, hosts: &[&str]) -> Option<AppRoute> {
    routed(&step(router, at(10), says_hosts(cell, voter, hosts)))
}

fn routed(outputs: &[Output]) -> Option<AppRoute> {
    outputs.iter().rev().find_map(|output| {
        if let Output::Serve(RouteDelta::Put(route)) = output { Some(AppRoute::clone(route)) } else { None }
    })
}

fn asks(host: &str) -> Input {
    let context = Context::until(RequestId(1), at(5_000).instant);
    Input::Resolve { context, host: host.into() }
}

#[test]
fn an_app_answers_by_its_tenants_short_name_once_the_node_knows_the_certificate_and_by_its_own_with_none() {
    let (cell, voter, tenant) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]), TenantId::of(b"tenant"));
    let mut router = router();
    step(&mut router, at(0), Input::Learned(binding(cell, &voter)));
    assert_eq!(subscriptions(&step(&mut router, at(1), asks("app.bakery.zone"))), 0, "nobody is called so yet");
    let names = |name: &str| Input::Named([(name.to_owned(), tenant)].into());
    step(&mut router, at(2), names("bakery"));
    assert_eq!(subscriptions(&step(&mut router, at(3), asks("app.bakery.zone"))), 1);
    let own = host_of("app", tenant, "zone");
    let route = served(&mut router, cell, &voter, &[&own]).unwrap();
    assert_eq!(route.hosts, [&own, "app.bakery.zone"].map(Arc::from));
    let route = routed(&step(&mut router, at(20), names("brewery"))).unwrap();
    assert_eq!(route.hosts, [&own, "app.brewery.zone"].map(Arc::from));
    let route = routed(&step(&mut router, at(30), Input::Named([].into()))).unwrap();
    assert_eq!(route.hosts, [Arc::from(own)]);
}

#[test]
fn no_app_answers_for_the_host_of_another_tenant_by_saying_so() {
    let (cell, voter, tenant) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]), TenantId::of(b"tenant"));
    let mut router = router();
    step(&mut router, at(0), Input::Named([("bakery".to_owned(), TenantId::of(b"another"))].into()));
    step(&mut router, at(0), Input::Locate(cell));
    step(&mut router, at(1), Input::Learned(binding(cell, &voter)));
    let (own, others) = (host_of("app", tenant, "zone"), host_of("app", TenantId::of(b"another"), "zone"));
    let route = served(&mut router, cell, &voter, &[&own, &others, "app.bakery.zone", "example.org"]).unwrap();
    assert_eq!(route.hosts, [&own, "example.org"].map(Arc::from));
}

#[test]
fn a_subdomain_is_found_by_its_apps_binding_and_only_that_app_has_it() {
    let (cell, voter, tenant) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]), TenantId::of(b"tenant"));
    let mut router = router();
    step(&mut router, at(0), Input::Named([("bakery".to_owned(), tenant)].into()));
    step(&mut router, at(1), Input::Learned(binding(cell, &voter)));
    assert_eq!(subscriptions(&step(&mut router, at(2), asks("admin.app.bakery.zone"))), 1);
    let own = host_of("app", tenant, "zone");
    let (admin, others) = (format!("admin.{own}"), format!("x.{}", host_of("other", tenant, "zone")));
    let route = served(&mut router, cell, &voter, &[&own, &admin, &others, &format!("x.{admin}")]).unwrap();
    assert_eq!(route.hosts, [&own, "app.bakery.zone", &admin, "admin.app.bakery.zone"].map(Arc::from));
    assert_eq!(subscriptions(&step(&mut router, at(20), asks("absent.app.bakery.zone"))), 0);
}

const DOMAIN: &str = "example.org";

/// It was once another tenant's as soon as he deployed with it, and then whoever's cell had renewed its word last.
#[test]
fn a_domain_is_served_for_the_tenant_who_claimed_it_first_until_he_gives_it_up() {
    let ann = (CellId::of(b"ann's"), Keypair::from_secret(&[3; 32]), TenantId::of(b"ann"), 1_000);
    let bob = (CellId::of(b"bob's"), Keypair::from_secret(&[4; 32]), TenantId::of(b"bob"), 2_000);
    let says = |(cell, voter, tenant, since): &(CellId, Keypair, TenantId, u64), host: &str, version, ended| {
        let claim = claim(*cell, voter, *tenant, host, Some(Timestamp(*since)));
        Input::Learned(record(voter, version, &Binding { ended, ..claim }))
    };
    let (mut router, mut table) = (router(), Table::default());
    let mut hears = |input| {
        let outputs = step(&mut router, at(10), input);
        for output in &outputs {
            if let Output::Serve(delta) = output {
                table.change(delta.clone());
            }
        }
        let taken = router.apps(bob.2, None).into_iter().flat_map(|app| app.taken).collect::<Vec<_>>();
        (table.route(DOMAIN).map(|route| route.cell), taken)
    };
    let taken = vec![DOMAIN.to_owned()];
    // Both are served here before it is known who claimed what.
    for it in [&ann, &bob] {
        let own = host_of("app", it.2, "zone");
        hears(Input::Locate(it.0));
        hears(says(it, &own, 1, None));
        hears(says_hosts(it.0, &it.1, &[&own, DOMAIN]));
    }
    assert_eq!(hears(says(&bob, DOMAIN, 2, None)), (Some(bob.0), vec![]));
    assert_eq!(hears(says(&ann, DOMAIN, 3, None)), (Some(ann.0), taken.clone()));
    assert_eq!(hears(says(&bob, DOMAIN, 4, None)), (Some(ann.0), taken), "to say it last is of no use");
    assert_eq!(hears(says(&ann, DOMAIN, 5, Some(true))), (Some(bob.0), vec![]));
}

#[test]
fn a_host_below_the_zone_is_claimed_by_nobody_else() {
    let (ann, bob) = (TenantId::of(b"tenant"), TenantId::of(b"bob"));
    let [anns, bobs] = [b"ann's", b"bob's"].map(|name| CellId::of(name));
    let voter = Keypair::from_secret(&[3; 32]);
    let own = host_of("app", ann, "zone");
    let mut router = router();
    step(&mut router, at(0), Input::Named([("bakery".to_owned(), ann)].into()));
    for host in [&own, "app.bakery.zone", "login.app.bakery.zone", "zone"] {
        step(&mut router, at(0), Input::Learned(record(&voter, 1, &claim(bobs, &voter, bob, host, None))));
    }
    assert_eq!(router.apps(bob, None), []);
    step(&mut router, at(0), Input::Locate(anns));
    step(&mut router, at(1), Input::Learned(binding(anns, &voter)));
    let route = served(&mut router, anns, &voter, &[&own]).expect("it is followed");
    assert_eq!(route.hosts, [&own, "app.bakery.zone"].map(Arc::from));
}

#[test]
fn a_tenant_takes_a_domain_from_one_of_his_apps_to_another() {
    let (tenant, voter) = (TenantId::of(b"tenant"), Keypair::from_secret(&[3; 32]));
    let [before, after] = [b"before", b"after_"].map(|name| CellId::of(name));
    let says = |cell, since, version| {
        Input::Learned(record(&voter, version, &claim(cell, &voter, tenant, DOMAIN, Some(Timestamp(since)))))
    };
    let mut router = router();
    for (cell, since, version) in [(before, 1_000, 1), (after, 2_000, 2), (before, 1_000, 3)] {
        step(&mut router, at(0), says(cell, since, version));
    }
    let asked = step(&mut router, at(1), asks(DOMAIN));
    assert!(
        asked.contains(&Output::Send { to: voter.node(), message: Message::Subscribe { cell: after } }),
        "{asked:?}"
    );
}

/// A host that leads its cell alone, and what its router kept.
struct Leader {
    host: fixture::Host,
    router: Router,
    kept: BTreeMap<Blob, Blob>,
}

impl Leader {
    /// It hears of a release with these domains: what it says of hosts outside the zone, each since when it is claimed.
    fn says(&mut self, state: &State, ms: u64, domains: &[&str]) -> Vec<(String, Option<Timestamp>)> {
        let domains = domains.iter().map(|domain| (*domain).to_owned()).collect();
        let description = Description { leader: Some(self.host.node()), domains, ..state.description() };
        let mut said = Vec::new();
        for output in step(&mut self.router, at(ms), Input::Described(Arc::new(description))) {
            let Output::Say(draft) = output else { continue };
            let binding: Binding = codec::decode("binding", &draft.content).expect("it was just encoded");
            for output in step(&mut self.router, at(ms), Input::Learned(record(&self.host.keys, ms, &binding))) {
                match output {
                    Output::Keep { key, value: Some(value) } => drop(self.kept.insert(key, value)),
                    Output::Keep { key, value: None } => drop(self.kept.remove(&key)),
                    _ => {}
                }
            }
            if binding.host.ends_with("example.org") {
                said.push((binding.host.clone(), binding.since));
            }
        }
        said
    }
}

/// A domain that came with a later release was once not known elsewhere for up to twelve hours, and one that went for a day.
#[test]
fn a_later_release_says_at_once_which_domains_it_has_and_which_no_more() {
    let host = fixture::hosts(1).remove(0);
    let state = State::found(&fixture::genesis(std::slice::from_ref(&host))).expect("the fixture founds a cell");
    let (me, tenant, [old, new]) = (host.node(), state.description().tenant, ["old.example.org", "new.example.org"]);
    let other = claim(CellId::of(b"other"), &host.keys, tenant, new, Some(Timestamp(1_000)));
    let other = Input::Learned(record(&host.keys, 1, &other));
    let mut leader = Leader { router: router_of(me), host, kept: BTreeMap::new() };
    step(&mut leader.router, at(0), other);
    assert_eq!(leader.says(&state, 1, &[old]), [(old.to_owned(), Some(fixture::FOUNDED))]);
    assert_eq!(leader.says(&state, 2, &[old]), []);
    // His other app has the new one: this one takes it over, and comes right behind it where others claim it too.
    let taken_over = (new.to_owned(), Some(Timestamp(1_001)));
    assert_eq!(leader.says(&state, 3, &[new]), [taken_over.clone(), (old.to_owned(), None)]);
    assert_eq!(leader.says(&state, 4, &[new]), []);
    // After a power cut of all nodes there are no bindings.
    leader.router = restarted(me, &leader.kept);
    assert_eq!(leader.says(&state, 5, &[new]), [taken_over]);
    assert_eq!(leader.says(&state, 6, &[]), [(new.to_owned(), None)]);
    assert!(leader.kept.is_empty());
}

/// In `cut-10k` each edge that was once asked for an app beyond the cut looked for its nodes until that healed.
#[test]
fn a_cell_that_never_answers_is_given_up_after_the_last_request_unless_a_call_needs_it() {
    let (cell, voter) = (CellId::of(b"cell"), Keypair::from_secret(&[3; 32]));
    let request = || asks(&host_of("app", TenantId::of(b"tenant"), "zone"));
    let last_asked_s = |inputs: &[(u64, Input)]| {
        let mut router = router();
        step(&mut router, at(0), Input::Learned(binding(cell, &voter)));
        let asked = |second: &u64| {
            let now = at(second * 1_000);
            router.handle_timeout(now);
            let mut outputs: Vec<_> = std::iter::from_fn(|| router.poll_output()).collect();
            for (_, input) in inputs.iter().filter(|(then, _)| then == second) {
                outputs.extend(step(&mut router, now, input.clone()));
            }
            subscriptions(&outputs) > 0
        };
        (0..=400).filter(asked).fold(0, u64::max)
    };
    assert_eq!(last_asked_s(&[(0, request())]), 29);
    assert_eq!(last_asked_s(&[(0, request()), (20, request())]), 49);
    assert_eq!(last_asked_s(&[(0, request()), (100, request())]), 129);
    assert_eq!(last_asked_s(&[(0, request()), (10, Input::Locate(cell))]), 400);
    assert_eq!(last_asked_s(&[(0, Input::Locate(cell)), (10, request())]), 400);
    assert_eq!(last_asked_s(&[(0, request()), (1, says_hosts(cell, &voter, &["app"]))]), 400);
}

#[test]
fn who_takes_bindings_over_knows_all_and_is_given_those_that_it_waits_for() {
    let [sought, other] = [&b"sought"[..], b"other"].map(CellId::of);
    let (voter, tenant) = (Keypair::from_secret(&[3; 32]), TenantId::of(b"tenant"));
    let records = [binding(sought, &voter), record(&voter, 1, &claim(other, &voter, tenant, DOMAIN, None))];
    let (mut router, mut fellow) = (router(), router());
    for record in &records {
        step(&mut fellow, at(0), Input::Learned(record.clone()));
    }
    step(&mut router, at(0), Input::Locate(sought));
    assert_eq!(router.take_over(&fellow), records[..1]);
    assert_eq!(router.take_over(&fellow), [], "it is no news again");
    assert!(located(&step(&mut router, at(1), Input::Locate(other)), voter.node()));
}
