//! Stories of placing, told to a sponsor alone: what it asks, and what it does with the answers.
use std::{sync::Arc, time::Duration};

use super::*;
use crate::{
    capacity::fixture::{TestNode, WALL, law, mesh},
    cell::{Brief, Member, Need, State, fixture},
    context::WireContext,
    id::{ContentHash, ReplicaId, TenantId},
    resources::Money,
    time::Instant,
};

const START: Now = Now { instant: Instant::START, wall: WALL };

fn after(wait: Duration) -> Now {
    Now { instant: START.instant + wait, wall: WALL + wait }
}

/// Home FR, away CN, as the demo's app.
fn policy() -> Policy {
    Policy { home: vec![law("FR")], away: vec![law("CN")], voters: 1, ..Policy::default() }
}

struct Story {
    sponsor: Sponsor,
    here: TestNode,
    gates: [TestNode; 2],
}

impl Story {
    /// A node in France that knows two gates of China, and is asked for a plan.
    fn begin() -> Self {
        let here = TestNode::new("ada", "ada-1", "attic", "FR");
        let gates = [TestNode::new("cai", "cai-1", "canal", "CN"), TestNode::new("chu", "chu-1", "quay", "CN")];
        let mut sponsor = Sponsor::new(here.identity.clone(), mesh(), "localhost".into(), None);
        let known: Vec<_> = gates.iter().map(|gate| (gate.id(), vec![gate.address()])).collect();
        sponsor.handle_input(START, Input::Gates(vec![(law("CN"), known.into())]));
        assert_eq!(sponsor.poll_output(), None);
        let context = Context::until(RequestId(7), START.instant + Duration::from_secs(10));
        let goal = Goal::Plan { policy: Box::new(policy()) };
        sponsor.handle_input(START, Input::Start { context, goal: Box::new(goal) });
        Self { sponsor, here, gates }
    }

    fn drain(&mut self) -> Vec<Output> {
        std::iter::from_fn(|| self.sponsor.poll_output()).collect()
    }

    /// The gates that it asked, with what names the answer.
    fn asked(&mut self) -> Vec<(NodeId, WireContext)> {
        let asked = self.drain().into_iter().filter_map(|output| match output {
            Output::Send { to, message: Message::Candidates { context, .. }, .. } => Some((to, context)),
            _ => None,
        });
        asked.collect()
    }

    fn market_answers(&mut self, request: RequestId) {
        let candidates = vec![(self.here.candidate(), vec![self.here.address()])];
        self.sponsor.handle_input(START, Input::Candidates { request, named: Named { candidates, withheld: vec![] } });
    }

    fn gate_answers(&mut self, gate: NodeId, request: RequestId, candidates: Vec<(Candidate, Vec<Address>)>) {
        let message = Message::CandidatesFound { request, candidates, withheld: None };
        self.sponsor.handle_input(START, Input::Received { from: gate, message });
    }
}

fn is_planned(outputs: &[Output]) -> bool {
    outputs.iter().any(|output| matches!(output, Output::Reply { result: Ok(Reply::Planned(_)), .. }))
}

/// Each deploy of the demo once waited out `GATHER_MAX`, because an answer without candidates was taken for none.
#[test]
fn a_gate_that_has_nobody_to_name_costs_no_wait() {
    let mut story = Story::begin();
    let asked = story.asked();
    assert_eq!(asked.len(), 2, "both gates are asked");
    let request = asked[0].1.request;
    story.market_answers(request);
    assert_eq!(story.drain(), [], "China has not answered");
    story.gate_answers(asked[0].0, request, Vec::new());
    assert_eq!(story.drain(), [], "the other gate may know somebody");
    story.gate_answers(asked[1].0, request, Vec::new());
    assert!(is_planned(&story.drain()), "all have answered, so there is nothing to wait for");
}

#[test]
fn one_gate_that_names_somebody_is_enough_for_its_jurisdiction() {
    let mut story = Story::begin();
    let asked = story.asked();
    let request = asked[0].1.request;
    story.market_answers(request);
    let named = story.gates[1].clone();
    story.gate_answers(asked[0].0, request, vec![(named.candidate(), vec![named.address()])]);
    assert!(is_planned(&story.drain()));
}

#[test]
fn a_gate_that_is_silent_is_planned_without_in_the_end() {
    let mut story = Story::begin();
    let asked = story.asked();
    story.market_answers(asked[0].1.request);
    assert_eq!(story.drain(), []);
    story.sponsor.handle_timeout(after(GATHER_MAX * PATIENT_TIMES));
    assert!(is_planned(&story.drain()));
}

#[test]
fn candidates_of_a_node_that_was_not_asked_do_not_count() {
    let mut story = Story::begin();
    let asked = story.asked();
    let request = asked[0].1.request;
    story.market_answers(request);
    let stranger = TestNode::new("eve", "eve-1", "elsewhere", "CN");
    story.gate_answers(stranger.id(), request, vec![(stranger.candidate(), vec![stranger.address()])]);
    assert_eq!(story.drain(), [], "China has not answered");
}

/// A voter lost its disk; the newcomer that came for its vote, on the same node, lost it again.
#[test]
fn who_lost_its_disk_again_while_it_rejoined_is_asked_once_more() {
    let here = TestNode::new("ada", "ada-1", "attic", "FR");
    let home = here.identity.certificate();
    let mut sponsor = Sponsor::new(here.identity.clone(), mesh(), "localhost".into(), None);
    let founding = fixture::Founding::of(&fixture::hosts(3));
    let mut description = State::found(&founding.genesis()).unwrap().description();
    description.policy = Policy { home: vec![law("FR")], voters: 3, ..Policy::default() };
    let voter = &mut description.members[2];
    (voter.node, voter.operator) = (here.id(), home.operator_id());
    (voter.site, voter.jurisdiction) = (home.site.clone(), home.jurisdiction);
    let newcomer = Member { replica: ReplicaId(4), votes: false, ..voter.clone() };
    let need = Need::rejoin(newcomer.replica, newcomer.node);
    description.members.push(newcomer);
    let context = Context::until(RequestId(7), START.instant + Duration::from_secs(10));
    let goal = Goal::Seek { description: Arc::new(description), need, brief: Box::default() };
    sponsor.handle_input(START, Input::Start { context, goal: Box::new(goal) });
    let mut outputs: Vec<Output> = std::iter::from_fn(|| sponsor.poll_output()).collect();
    let request = outputs
        .iter()
        .find_map(|output| match output {
            Output::AskHere { request, .. } => Some(*request),
            _ => None,
        })
        .expect("the market here is asked");
    let candidates = vec![(here.candidate(), vec![here.address()])];
    sponsor.handle_input(START, Input::Candidates { request, named: Named { candidates, withheld: vec![] } });
    outputs.extend(std::iter::from_fn(|| sponsor.poll_output()));
    let asked =
        |output: &Output| matches!(output, Output::Send { to, message: Message::Grant { .. }, .. } if *to == here.id());
    assert!(outputs.iter().any(asked), "{outputs:?}");
}

/// Both gates named the host of the instance, which would not do. The second answer was taken for one to the next question, who else
/// there is, and the app got no copy.
#[test]
fn a_late_answer_about_the_first_choice_for_a_copy_is_no_answer_about_others() {
    let mut story = Story::begin();
    story.drain();
    let host = TestNode::new("hui", "hui-1", "moved", "DE");
    let other = TestNode::new("lan", "lan-1", "pier", "CN");
    let genesis = fixture::Founding::of(&fixture::hosts(3)).genesis();
    let mut description = State::found(&genesis).expect("the fixture founds a cell").description();
    description.policy = policy();
    (description.leases[0].node, description.leases[0].jurisdiction) = (host.id(), law("CN"));
    let context = Context::until(RequestId(8), START.instant + Duration::from_secs(10));
    let goal =
        Goal::Seek { description: Arc::new(description), need: Need::copy(law("CN"), None), brief: Box::default() };
    story.sponsor.handle_input(START, Input::Start { context, goal: Box::new(goal) });
    let asked = story.asked();
    let request = asked[0].1.request;
    let naming = |node: &TestNode| vec![(node.candidate(), vec![node.address()])];
    story.gate_answers(asked[0].0, request, naming(&host));
    assert_eq!(story.asked().len(), 2, "both gates are asked for others");
    story.gate_answers(asked[1].0, request, naming(&host));
    story.gate_answers(asked[0].0, request, naming(&other));
    assert_eq!(wanted(story.drain()).into_keys().collect::<Vec<_>>(), [other.id()]);
}

/// What each node is asked to grant, by the last plan.
fn wanted(outputs: Vec<Output>) -> BTreeMap<NodeId, (RequestId, Vec<Role>)> {
    let asked = outputs.into_iter().filter_map(|output| match output {
        Output::Send { to, message: Message::Grant { context, roles, .. }, .. } => {
            Some((to, (context.request, roles.into_iter().map(|(role, _)| role).collect())))
        }
        _ => None,
    });
    asked.collect()
}

/// A host that asks for nothing refused everybody, and what the others had said to the first plan was taken for their answer
/// to the second: the deploy stood still until its time was over.
#[test]
fn what_a_host_grants_to_an_earlier_plan_is_no_answer_to_the_next() {
    let nodes: Vec<TestNode> = [("ada", 1), ("bea", 500), ("cid", 1_000), ("dot", 1_000)]
        .map(|(name, price)| TestNode::new(name, &format!("{name}-1"), &format!("{name}'s"), "FR").asking(price))
        .to_vec();
    let [cheapest, next] = [nodes[0].id(), nodes[1].id()];
    let mut sponsor = Sponsor::new(nodes[3].identity.clone(), mesh(), "localhost".into(), None);
    let founding = fixture::Founding::of(&fixture::hosts(3));
    let goal = Goal::Deploy {
        tenant: founding.tenant.signed_genesis(),
        successions: Vec::new(),
        release: founding.signed_release(),
    };
    let drain = |sponsor: &mut Sponsor| std::iter::from_fn(|| sponsor.poll_output()).collect::<Vec<Output>>();
    let context = Context::until(RequestId(7), START.instant + Duration::from_secs(20));
    sponsor.handle_input(START, Input::Start { context, goal: Box::new(goal) });
    assert!(matches!(drain(&mut sponsor)[..], [Output::AskHere { request: RequestId(1), .. }]));
    let candidates = nodes.iter().map(|node| (node.candidate(), vec![node.address()])).collect();
    let named = Named { candidates, withheld: vec![] };
    sponsor.handle_input(START, Input::Candidates { request: RequestId(1), named });
    let first = wanted(drain(&mut sponsor));
    assert_eq!(first[&cheapest].1, [Role::Vote, Role::Instance]);
    assert_eq!(first[&next].1, [Role::Vote]);
    let result = Err(Refusal::definite(Code::Full, "this node hosts nothing"));
    let no = Message::Granted { request: first[&cheapest].0, result };
    sponsor.handle_input(START, Input::Received { from: cheapest, message: no });
    let second = wanted(drain(&mut sponsor));
    assert_eq!(second[&next].1, [Role::Vote, Role::Instance], "the instance goes to the next cheapest");

    let grant = |from: NodeId, (request, roles): &(RequestId, Vec<Role>)| {
        let host = nodes.iter().find(|node| node.id() == from).expect("one of these was asked");
        let purpose = ContentHash(founding.signed_release().hash());
        let grants = roles.iter().map(|role| {
            host.identity.seal(&granted(host, purpose, *role, founding.tenant.tenant_id(), &founding.release.policy))
        });
        Input::Received { from, message: Message::Granted { request: *request, result: Ok(grants.collect()) } }
    };
    let is_stored = |outputs: &[Output]| {
        outputs.iter().any(|output| matches!(output, Output::Send { message: Message::Store { .. }, .. }))
    };
    // Both plans ask it for the same role, but may differ in who is to be the successor.
    let standby = *first.keys().find(|node| ![cheapest, next].contains(node)).expect("the plan has three voters");
    assert_eq!(first[&standby].1, second[&standby].1);
    let late = [next, standby].map(|node| (node, &first[&node]));
    let others = second.iter().filter(|(node, _)| **node != standby).map(|(node, asked)| (*node, asked));
    for (node, asked) in late.into_iter().chain(others) {
        sponsor.handle_input(START, grant(node, asked));
        assert!(!is_stored(&drain(&mut sponsor)), "{standby:?} has not answered the second plan");
    }
    sponsor.handle_input(START, grant(standby, &second[&standby]));
    assert!(is_stored(&drain(&mut sponsor)));
}

/// What an honest host says.
fn granted(host: &TestNode, purpose: ContentHash, role: Role, tenant: TenantId, policy: &Policy) -> Grant {
    let resources = if role == Role::Instance { policy.instance } else { policy.replica };
    let (price_per_hour, expires) = (host.offer.price.per_hour(&resources), WALL + Duration::from_mins(2));
    Grant { purpose, node: host.id(), role, tenant, resources, price_per_hour, expires, rules: None }
}

/// A cell whose voters stand in France seeks a stand-in for the third, among a cheap node there and a dear one in Germany.
struct Search {
    sponsor: Sponsor,
    cell: Description,
    cheap: TestNode,
    dear: TestNode,
}

impl Search {
    fn new() -> Self {
        let cheap = TestNode::new("ada", "ada-1", "attic", "FR").asking(1_000);
        let dear = TestNode::new("dan", "dan-1", "den", "DE").asking(2_000);
        let mut cell = State::found(&fixture::genesis(&fixture::hosts(3))).unwrap().description();
        let replica = Resources { cpu_millis: 1_000, ..Resources::default() };
        cell.policy = Policy { home: vec![law("FR"), law("DE")], voters: 3, replica, ..Policy::default() };
        cell.members.iter_mut().for_each(|member| member.jurisdiction = law("FR"));
        Self { sponsor: Sponsor::new(cheap.identity.clone(), mesh(), "localhost".into(), None), cell, cheap, dear }
    }

    fn give(&mut self, input: Input) -> Vec<Output> {
        self.sponsor.handle_input(START, input);
        std::iter::from_fn(|| self.sponsor.poll_output()).collect()
    }

    /// Who is asked to take this replica's place.
    fn asks(&mut self, replaces: u64, brief: Brief) -> Vec<NodeId> {
        let (description, need) = (Arc::new(self.cell.clone()), Need::vote(Some(ReplicaId(replaces))));
        let goal = Box::new(Goal::Seek { description, need, brief: Box::new(brief) });
        let said = self.give(Input::Start { context: Context::until(RequestId(7), START.instant), goal });
        let [Output::AskHere { request, .. }] = said[..] else { panic!("{said:?}") };
        let candidates = [&self.cheap, &self.dear].map(|node| (node.candidate(), vec![node.address()])).to_vec();
        wanted(self.give(Input::Candidates { request, named: Named { candidates, withheld: vec![] } }))
            .into_keys()
            .collect()
    }
}

/// The dear one fitted the price by itself, the cell refused it, and it was found again every five seconds.
#[test]
fn what_stays_counts_towards_the_price_of_a_repair() {
    let mut search = Search::new();
    search.cell.policy.max_price = Some(Money { minor: 3, currency: "EUR".parse().unwrap() });
    assert_eq!(search.asks(3, Brief::default()), [search.dear.id()], "another law is worth more");
    let replica_prices = (1..=3).map(|replica| (ReplicaId(replica), 1_500)).collect();
    assert_eq!(search.asks(3, Brief { replica_prices, ..Brief::default() }), [search.cheap.id()]);
}

#[test]
fn who_was_tried_in_vain_is_asked_again_only_if_nobody_else_fits() {
    let mut search = Search::new();
    let (cheap, dear) = (search.cheap.id(), search.dear.id());
    assert_eq!(search.asks(3, Brief { tried: [dear].into(), ..Brief::default() }), [cheap]);
    assert_eq!(search.asks(3, Brief { tried: [cheap, dear].into(), ..Brief::default() }), [dear]);
}

/// An app whose instance had stood on the only node of a country was without one for `GATHER_MAX` longer.
#[test]
fn a_repair_does_not_wait_for_a_gate_that_its_cell_has_lost() {
    let mut search = Search::new();
    let gate = search.cell.members[2].node;
    search.give(Input::Gates(vec![(law("DE"), vec![(gate, Vec::new())].into())]));
    assert_eq!(search.asks(3, Brief { unlinked: [gate].into(), ..Brief::default() }), [search.dear.id()]);
}

#[test]
fn the_voter_that_a_lost_learner_came_for_stands_in_nobodys_way() {
    let mut search = Search::new();
    search.cell.policy.home = vec![law("FR")];
    let learner =
        Member { replica: ReplicaId(4), votes: false, node: NodeId([4; 32]), ..search.cell.members[2].clone() };
    search.cell.members[2].operator = search.cheap.identity.certificate().operator_id();
    search.cell.members.push(learner);
    assert_eq!(search.asks(4, Brief::default()), []);
    assert_eq!(search.asks(4, Brief { came_for: Some(ReplicaId(3)), ..Brief::default() }), [search.cheap.id()]);
}

/// Whoever offered least and granted at another price spoilt every deploy and repair for which he was chosen.
#[test]
fn a_grant_at_another_price_than_was_offered_is_a_no() {
    let mut search = Search::new();
    let (host, cell) = (search.dear.clone(), search.cell.clone());
    assert_eq!(search.asks(3, Brief::default()), [host.id()]);
    let honest = granted(&host, ContentHash(cell.cell.0), Role::Learn, cell.tenant, &cell.policy);
    let result = Ok(vec![host.identity.seal(&Grant { price_per_hour: honest.price_per_hour + 1, ..honest })]);
    let said =
        search.give(Input::Received { from: host.id(), message: Message::Granted { request: RequestId(1), result } });
    assert_eq!(wanted(said).into_keys().collect::<Vec<_>>(), [search.cheap.id()]);
}

#[test]
fn a_node_that_lacks_the_cells_version_gets_no_replica() {
    for (of_cell, of_host, is_passed_over) in
        [(30, Some(29), true), (30, None, true), (30, Some(30), false), (29, Some(30), false), (6, None, false)]
    {
        let mut search = Search::new();
        search.cell.rules = of_cell;
        let (host, cell) = (search.dear.clone(), search.cell.clone());
        assert_eq!(search.asks(3, Brief::default()), [host.id()]);
        let grant = granted(&host, ContentHash(cell.cell.0), Role::Learn, cell.tenant, &cell.policy);
        let result = Ok(vec![host.identity.seal(&Grant { rules: of_host, ..grant })]);
        let message = Message::Granted { request: RequestId(1), result };
        let asked_next: Vec<_> =
            wanted(search.give(Input::Received { from: host.id(), message })).into_keys().collect();
        assert_eq!(asked_next, Vec::from_iter(is_passed_over.then(|| search.cheap.id())), "{of_cell} {of_host:?}");
    }
}

#[test]
fn a_release_with_another_number_of_voters_is_refused() {
    let mut founding = fixture::Founding::of(&fixture::hosts(3));
    let cell = State::found(&founding.genesis()).unwrap().description();
    let mut refused = |voters| {
        founding.release.policy.voters = voters;
        let goal = Goal::Release { cell: cell.cell, signed: founding.signed_release() };
        let context = Context::until(RequestId(7), START.instant);
        Project::new(crate::time::Timestamp(0), context, goal, mesh(), Arc::default(), Admitted::everybody())
            .unwrap()
            .cannot_become(&cell)
            .is_some()
    };
    assert_eq!([1, 3, 5].map(&mut refused), [true, false, true]);
}

#[test]
fn a_gate_that_names_what_does_not_count_leaves_the_word_to_the_other() {
    let mut story = Story::begin();
    let asked = story.asked();
    let request = asked[0].1.request;
    story.market_answers(request);
    let forged = Candidate { offer: story.gates[0].candidate().offer, ..story.gates[1].candidate() };
    story.gate_answers(asked[0].0, request, vec![(forged, vec![story.gates[1].address()])]);
    assert_eq!(story.drain(), []);
}

#[test]
fn a_plan_goes_on_if_the_app_to_be_near_does_not_answer() {
    let here = TestNode::new("ada", "ada-1", "attic", "FR");
    let mut sponsor = Sponsor::new(here.identity.clone(), mesh(), "localhost".into(), None);
    sponsor.locate(Arc::default(), Some(CellId::of(b"db")));
    let context = Context::until(RequestId(7), START.instant + Duration::from_secs(10));
    sponsor.handle_input(START, Input::Start { context, goal: Box::new(Goal::Plan { policy: Box::new(policy()) }) });
    let mut story = Story { sponsor, here, ..Story::begin() };
    let [Output::Call { call, .. }] = story.drain()[..] else { panic!("it asks where that app runs") };
    let late = after(GATHER_MAX * PATIENT_TIMES);
    story.sponsor.handle_timeout(late);
    let [Output::AskHere { request, .. }] = story.drain()[..] else { panic!("it gathers candidates") };
    story.sponsor.handle_input(late, Input::Called { call, result: Err(Refusal::definite(Code::Timeout, "late")) });
    assert_eq!(story.drain(), []);
    story.market_answers(request);
    assert!(is_planned(&story.drain()));
}
