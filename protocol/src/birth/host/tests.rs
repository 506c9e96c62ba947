use super::*;
use crate::{
    birth::wire::Succession,
    cell::fixture,
    context::{Context, WireContext},
    id::OperatorId,
    internal::Domains,
    resources::Site,
};

const NOW: Now = Now { instant: Instant::START, wall: fixture::FOUNDED };
const SPONSOR: NodeId = NodeId([7; 32]);

fn context() -> WireContext {
    Context::until(RequestId(1), NOW.instant + LEASE).to_wire(NOW)
}

fn started(host: &fixture::Host) -> Host {
    let total = Resources { cpu_millis: 8_000, memory_bytes: 16 << 30, disk_bytes: 1 << 40 };
    Host::new(host.identity(), fixture::mesh(), Some(Terms { total, price: fixture::price() }))
}

fn hears(host: &mut Host, now: Now, message: Message) -> Vec<Output> {
    host.handle_input(now, Input::Received { from: SPONSOR, message });
    std::iter::from_fn(|| host.poll_output()).collect()
}

/// A genesis of these three, whose second voter is `host` by its own grant.
fn granted(host: &mut Host, now: Now, hosts: &[fixture::Host]) -> CellGenesis {
    let mut genesis = fixture::genesis(&hosts[..3]);
    let Grant { purpose, tenant, role, resources, .. } = genesis.voters[1].grant.open().expect("a grant");
    let said = hears(
        host,
        now,
        Message::Grant { context: context(), purpose, tenant, roles: vec![(role, resources)], app: None },
    );
    let [Output::Send { message: Message::Granted { result: Ok(grants), .. }, .. }] = &said[..] else {
        panic!("{said:?}")
    };
    genesis.voters[1].grant = grants[0].clone();
    genesis
}

fn found(genesis: &CellGenesis) -> Message {
    Message::Found { context: context(), genesis: Box::new(genesis.clone()), places: None }
}

#[test]
fn a_founder_is_told_where_the_other_founders_are_and_nobody_else_anything() {
    let hosts = fixture::hosts(4);
    let mut founder = started(&hosts[1]);
    let genesis = granted(&mut founder, NOW, &hosts);
    let hinted = |host: &mut Host| {
        let place = |host: &fixture::Host| Place { node: host.node(), addresses: vec!["/ip4/192.0.2.7".into()] };
        let places = Some(hosts.iter().chain(&hosts).map(place).collect());
        let said = hears(host, NOW, Message::Found { context: context(), genesis: Box::new(genesis.clone()), places });
        let hints = said.iter().filter_map(|output| if let Output::Hint(place) = output { Some(place) } else { None });
        let mut places: Vec<_> = hints.filter_map(|it| hosts.iter().position(|host| host.node() == it.node)).collect();
        places.sort_unstable();
        places
    };
    assert_eq!((hinted(&mut founder), hinted(&mut started(&hosts[3]))), (vec![0, 2], vec![]));
}

/// It was made a learner that listened to nobody, and its cell stood on two votes for five minutes.
#[test]
fn nothing_is_granted_to_a_cell_while_its_replica_here_is_behind() {
    let hosts = fixture::hosts(3);
    let (mut host, genesis) = (started(&hosts[1]), fixture::genesis(&hosts));
    let Grant { tenant, resources, .. } = genesis.voters[1].grant.open().expect("a grant");
    let cell = genesis.cell();
    for is_behind in [true, false] {
        host.handle_input(NOW, Input::Behind { cell, is_behind });
        let (purpose, roles) = (ContentHash(cell.0), vec![(Role::Learn, resources)]);
        let said = hears(&mut host, NOW, Message::Grant { context: context(), purpose, tenant, roles, app: None });
        assert_eq!(said.contains(&Output::Expect(cell)), !is_behind, "{said:?}");
    }
}

/// Shown again to a voter that had lost its disk, a genesis gave it its old vote and an empty log: with one that lagged it made a
/// majority that had forgotten what was agreed.
#[test]
fn a_genesis_starts_a_replica_once_and_only_in_the_process_that_granted_it() {
    let hosts = fixture::hosts(3);
    let mut host = started(&hosts[1]);
    let genesis = granted(&mut host, NOW, &hosts);
    let nothing_new = [Output::Confirm(genesis.cell())];
    assert_eq!(hears(&mut host, NOW, found(&genesis)), [Output::Open(Box::new(genesis.clone()))]);
    assert_eq!(hears(&mut host, NOW, found(&genesis)), nothing_new);

    let mut wiped = started(&hosts[1]);
    assert_eq!(hears(&mut wiped, NOW, found(&genesis)), nothing_new);
    let later = Now { wall: NOW.wall + Duration::from_secs(9), ..NOW };
    let another = granted(&mut wiped, later, &hosts);
    assert_eq!(hears(&mut wiped, later, found(&genesis)), nothing_new, "anybody may ask for a new grant");
    let too_late = Now { instant: NOW.instant + GRANT_LIFETIME, ..later };
    assert_eq!(hears(&mut wiped, too_late, found(&another)), [Output::Confirm(another.cell())]);
}

#[test]
fn few_wait_for_one_holder_and_who_names_another_does_not() {
    let hosts = fixture::hosts(3);
    let (mut host, me, content) = (started(&hosts[0]), hosts[0].node(), ContentHash::of(b"component"));
    let [slow, honest] = [1, 2].map(|at| Consignment { content, size_bytes: 9, holder: hosts[at].node() });
    let store = |Consignment { content, size_bytes, holder }| Message::Store {
        demand: None,
        context: context(),
        content,
        size_bytes,
        holder,
    };
    let said: Vec<Output> = (0..ASKERS_MAX).flat_map(|_| hears(&mut host, NOW, store(slow))).collect();
    assert_eq!(said, [Output::Fetch { from: me, what: slow }]);
    let said = hears(&mut host, NOW, store(slow));
    assert!(matches!(said[..], [Output::Send { message: Message::Stored { result: Err(_), .. }, .. }]), "{said:?}");

    assert_eq!(hears(&mut host, NOW, store(honest)), [Output::Fetch { from: me, what: honest }]);
    host.handle_input(NOW, Input::Fetched { what: honest, here: false });
    assert_eq!(host.poll_output(), Some(Output::Fetch { from: honest.holder, what: honest }));
    host.handle_input(NOW, Input::Fetched { what: honest, here: true });
    let said: Vec<Output> = std::iter::from_fn(|| host.poll_output()).collect();
    assert!(matches!(said[..], [Output::Send { message: Message::Stored { result: Ok(_), .. }, .. }]), "{said:?}");
}

#[test]
fn what_is_asked_for_again_is_held_once() {
    let mut host = started(&fixture::hosts(1)[0]);
    let mut is_granted = |purpose: &[u8]| {
        let roles = vec![(Role::Vote, Resources { cpu_millis: 5_000, ..Resources::default() })];
        let asks = Message::Grant {
            app: None,
            context: context(),
            purpose: ContentHash::of(purpose),
            tenant: TenantId::default(),
            roles,
        };
        matches!(
            hears(&mut host, NOW, asks)[..],
            [Output::Send { message: Message::Granted { result: Ok(_), .. }, .. }]
        )
    };
    assert_eq!([b"one", b"one", b"two"].map(|purpose| is_granted(purpose)), [true, true, false]);
}

/// Thirty scripts that tried again kept three hosts full for ever (a hunt in `launch.toml`, seed 4).
#[test]
fn the_next_try_of_a_deploy_voids_the_grants_of_the_last() {
    let mut host = started(&fixture::hosts(1)[0]);
    let mut is_granted = |from, purpose: &[u8], app: &str| {
        let roles = vec![(Role::Vote, Resources { cpu_millis: 5_000, ..Resources::default() })];
        let (purpose, tenant, app) = (ContentHash::of(purpose), TenantId::default(), Some(app.to_owned()));
        let message = Message::Grant { context: context(), purpose, tenant, roles, app };
        host.handle_input(NOW, Input::Received { from, message });
        matches!(host.poll_output(), Some(Output::Send { message: Message::Granted { result: Ok(_), .. }, .. }))
    };
    assert!(is_granted(SPONSOR, b"first", "shop") && is_granted(SPONSOR, b"second", "shop"));
    assert!(!is_granted(SPONSOR, b"third", "blog"), "another app");
    assert!(!is_granted(NodeId([8; 32]), b"fourth", "shop"), "nobody voids what another asked for");
    assert_eq!(host.grants.0.iter().map(|granted| granted.purpose).collect::<Vec<_>>(), [ContentHash::of(b"second")]);
}

#[test]
fn only_its_asker_can_return_a_grant() {
    for (from, is_freed) in [(SPONSOR, true), (NodeId([8; 32]), false)] {
        let (mut host, cell) = (started(&fixture::hosts(1)[0]), CellId([1; 32]));
        assert!(grants_gib(&mut host, cell, Role::Instance, 10, Some("shop")));
        let (purpose, tenant) = (ContentHash(cell.0), TenantId::default());
        let message = Message::Grant { context: context(), purpose, tenant, roles: Vec::new(), app: None };
        host.handle_input(NOW, Input::Received { from, message });
        assert_eq!(host.poll_output(), None);
        assert_eq!(grants_gib(&mut host, CellId([2; 32]), Role::Instance, 10, None), is_freed);
    }
}

#[test]
fn a_returned_grant_still_starts_its_replica() {
    let hosts = fixture::hosts(3);
    let mut host = started(&hosts[1]);
    let genesis = granted(&mut host, NOW, &hosts);
    host.grants.take_back(SPONSOR, ContentHash(genesis.release.hash()));
    assert_eq!(hears(&mut host, NOW, found(&genesis)), [Output::Open(Box::new(genesis.clone()))]);
}

#[test]
fn parking_frees_what_the_grant_of_the_lease_held() {
    let mut host = started(&fixture::hosts(1)[0]);
    let grants = |host: &mut Host, cell: u8| {
        let roles = [(Role::Instance, Resources { cpu_millis: 5_000, ..Resources::default() })];
        host.grant(NOW, SPONSOR, ContentHash([cell; 32]), TenantId::default(), &roles, None).is_ok()
    };
    assert!(grants(&mut host, 1) && !grants(&mut host, 2));
    host.handle_input(NOW, Input::Parked(CellId([1; 32])));
    assert!(grants(&mut host, 2));
}

/// Asks for so many of the host's 16 GiB, and for the same share of its CPU.
fn grants_gib(host: &mut Host, cell: CellId, role: Role, gib: u64, app: Option<&str>) -> bool {
    let roles = [(role, Resources { cpu_millis: gib * 500, memory_bytes: gib << 30, disk_bytes: 0 })];
    let is_granted = host.grant(NOW, SPONSOR, ContentHash(cell.0), TenantId::default(), &roles, app).is_ok();
    while host.poll_output().is_some() {}
    is_granted
}

fn gib(amount: u64) -> Resources {
    Resources { memory_bytes: amount << 30, ..Resources::default() }
}

fn at(operator: u8) -> Domains {
    Domains::new(OperatorId([operator; 32]), fixture::law("FR"), &Site(operator.to_string()))
}

/// A node that had taken on a replica counted it twice for two minutes, and a failover waited for that.
#[test]
fn a_grant_that_has_been_used_counts_once() {
    let hosts = fixture::hosts(3);
    let app = State::found(&fixture::genesis(&hosts)).unwrap().description();
    for (holder, role, is_released) in [(1, Role::Learn, true), (0, Role::Instance, true), (1, Role::Instance, false)] {
        let mut host = started(&hosts[holder]);
        assert!(grants_gib(&mut host, app.cell, role, 6, None));
        host.handle_input(NOW, Input::Used(gib(6)));
        host.settle(&app);
        assert_eq!(grants_gib(&mut host, CellId([9; 32]), Role::Instance, 10, None), is_released, "{role:?}");
    }
}

#[test]
fn new_work_leaves_the_reserve_and_a_failover_leaves_only_what_is_owed() {
    let mut reserve = Reserve::default();
    reserve.add(at(1), &gib(6));
    let cases = [
        (Room::Outside(reserve.clone()), 0, 2, true),
        (Room::Outside(reserve), 0, 3, false),
        (Room::Outside(Reserve::default()), 8_000, 1, false),
        (Room::Reserved { owed: gib(0) }, 8_000, 8, true),
        (Room::Reserved { owed: gib(0) }, 0, 9, false),
        (Room::Reserved { owed: gib(6) }, 0, 3, false),
    ];
    for (room, cpu_millis, wanted, expected) in cases {
        let mut host = started(&fixture::hosts(1)[0]);
        host.handle_input(NOW, Input::Used(Resources { cpu_millis, ..gib(8) }));
        host.allow(room.clone());
        assert_eq!(grants_gib(&mut host, CellId([1; 32]), Role::Instance, wanted, None), expected, "{room:?} {wanted}");
    }
}

#[test]
fn concurrent_deploys_cannot_be_promised_the_same_room() {
    let mut host = started(&fixture::hosts(1)[0]);
    let mut succeeds = |app: u8, writer: u8| {
        let succession = Some(Succession { domains: at(writer), size: gib(10) });
        let name = Creation { app: &app.to_string(), succession }.text();
        grants_gib(&mut host, CellId([app; 32]), Role::Vote, 1, Some(&name))
    };
    assert_eq!([succeeds(1, 1), succeeds(2, 1), succeeds(3, 2)], [true, false, true]);
    assert!(!grants_gib(&mut host, CellId([4; 32]), Role::Vote, 5, None), "other work leaves it free too");
}
