//! Nodes that pause, over real cells whose leaders do nothing.

use bocage_base::{id::ReplicaId, time::Timestamp};
use bocage_cell::{
    cell::{
        Command, HostReport, State,
        fixture::{self, FOUNDED, Host},
        state::RULES_MAX,
    },
    internal::pause::CLAIM_MAX,
};
use bocage_membership::identity::Signed;

use super::*;

const ABSENCE: Duration = Duration::from_mins(5);

struct Mesh {
    hosts: Vec<Host>,
    cells: Vec<State>,
    pausers: Vec<Pauser>,
    progress: Vec<Progress>,
    /// Their commands are waiting.
    asking: Vec<usize>,
    down: Vec<usize>,
    is_current: bool,
    second: u64,
}

impl Mesh {
    /// Host 0 votes in every cell and runs its instance.
    fn new(standbys: &[&[usize]]) -> Self {
        let hosts = fixture::hosts(5);
        let cell = |standbys: &&[usize]| {
            let voters: Vec<_> = [0].iter().chain(*standbys).map(|host| hosts[*host].clone()).collect();
            let mut state = State::found(&fixture::genesis(&voters)).unwrap();
            for (voter, replica) in voters.iter().zip(1..) {
                let entry = fixture::entry(&state, voter.support(&state, ReplicaId(replica), RULES_MAX));
                state.apply(state.applied() + 1, &entry);
            }
            state
        };
        let (cells, pausers) = (standbys.iter().map(cell).collect(), hosts.iter().map(|it| Pauser::new(it.node())));
        let (pausers, progress) = (pausers.collect(), vec![Progress::Running; hosts.len()]);
        Self { hosts, cells, pausers, progress, asking: Vec::new(), down: Vec::new(), is_current: true, second: 0 }
    }

    fn now(&self) -> Now {
        let passed = Duration::from_secs(self.second);
        Now { instant: Instant::START + passed, wall: FOUNDED + passed }
    }

    fn apps(&self, host: usize) -> Vec<Description> {
        let leader = Some(self.hosts[0].node());
        let apps = self.cells.iter().map(|cell| Description { leader, ..cell.description() });
        apps.filter(|app| app.is_hosted_by(self.hosts[host].node())).collect()
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.down.iter().all(|host| self.hosts[*host].node() != node)
    }

    fn run(&mut self, seconds: u64) -> &mut Self {
        for _ in 0..seconds {
            self.second += 1;
            for host in (0..self.hosts.len()).filter(|host| !self.down.contains(host)).collect::<Vec<_>>() {
                self.step(host);
            }
        }
        self
    }

    fn step(&mut self, host: usize) {
        let (now, apps) = (self.now(), self.apps(host));
        let mut pauser = std::mem::replace(&mut self.pausers[host], Pauser::new(NodeId::default()));
        if self.asking.contains(&host) {
            pauser.order(now.instant, ABSENCE);
        }
        let is_confirmed = matches!(self.progress[host], Progress::Paused(_));
        self.asking.retain(|other| *other != host || !is_confirmed);
        let hosted: Vec<_> = apps.iter().map(|app| Hosted { app, is_current: self.is_current }).collect();
        let (progress, requests) = pauser.step(now, &hosted, &|node| self.is_up(node));
        (self.pausers[host], self.progress[host]) = (pauser, progress);
        for (cell, request) in requests {
            let state = self.cells.iter_mut().find(|state| state.cell() == cell).unwrap();
            let report = Signed::seal(&self.hosts[host].keys, &HostReport { cell, line: 1, action: request.action() });
            let mut entry = fixture::entry(state, Command::Report(report));
            entry.stamp = now.wall;
            state.apply(state.applied() + 1, &entry);
        }
    }

    fn paused(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|host| matches!(self.progress[*host], Progress::Paused(_))).collect()
    }

    fn restart(&mut self, host: usize) {
        (self.pausers[host], self.progress[host]) = (Pauser::new(self.hosts[host].node()), Progress::Running);
    }

    fn stages(&self, host: usize) -> Vec<Option<Stage>> {
        self.apps(host).iter().map(|app| Pauses::of(app).stage_of(self.hosts[host].node())).collect()
    }

    fn hindrances(&self, host: usize) -> Vec<Hindrance> {
        let of = |app| hindrance(app, self.hosts[host].node(), Timestamp::default(), &|node| self.is_up(node));
        self.apps(host).iter().filter_map(of).collect()
    }
}

#[test]
fn nodes_that_ask_at_once_pause_one_after_the_other() {
    let mut mesh = Mesh::new(&[&[1, 2], &[2, 3], &[3, 1]]);
    mesh.asking = vec![1, 2, 3];
    let mut order = Vec::new();
    for _ in 0..3 {
        let [paused] = mesh.run(30).paused()[..] else { panic!("{:?}", mesh.progress) };
        assert_eq!(mesh.stages(paused), [Some(Stage::Absent); 2]);
        order.push(paused);
        mesh.restart(paused);
    }
    order.sort_unstable();
    assert_eq!(order, [1, 2, 3]);
    assert_eq!(mesh.run(3).progress, [Progress::Running; 5]);
}

#[test]
fn nodes_without_a_common_cell_pause_together() {
    let mut mesh = Mesh::new(&[&[1, 2], &[3, 4]]);
    mesh.asking = vec![1, 3];
    assert_eq!(mesh.run(10).paused(), [1, 3]);
}

#[test]
fn a_node_keeps_its_turn_until_its_copy_is_current() {
    let mut mesh = Mesh::new(&[&[1, 2]]);
    mesh.asking = vec![1, 2];
    assert_eq!(mesh.run(10).paused(), [1]);
    mesh.restart(1);
    mesh.is_current = false;
    assert_eq!(mesh.run(2 * CLAIM_MAX.as_secs()).stages(1), [Some(Stage::CatchingUp)]);
    assert_eq!(mesh.hindrances(2), [Hindrance::Turn { by: mesh.hosts[1].node(), back_by: None }]);
    mesh.is_current = true;
    assert_eq!(mesh.run(10).paused(), [2]);
}

#[test]
fn instances_return_one_by_one_once_all_copies_are_current_or_after_a_minute() {
    let mut mesh = Mesh::new(&[&[1, 2], &[1, 3]]);
    mesh.asking = vec![1];
    assert_eq!(mesh.run(10).paused(), [1]);
    // As if both instances had moved away from host 1.
    let mut apps = mesh.apps(1);
    for app in &mut apps {
        let mut pauses = Pauses::of(app);
        pauses.claims[0].is_home = true;
        let record = app.hosting.as_mut().unwrap().annotations.get_mut(Pauses::KEY).unwrap();
        record.value = bocage_base::codec::encode(&pauses);
    }
    let stages_after = |passed: Duration, is_other_current: bool| {
        let hosted =
            [Hosted { app: &apps[0], is_current: true }, Hosted { app: &apps[1], is_current: is_other_current }];
        let (mut pauser, began) = (Pauser::new(mesh.hosts[1].node()), mesh.now());
        pauser.step(began, &hosted, &|_| true);
        let later = Now { instant: began.instant + passed, wall: began.wall + passed };
        let requests: BTreeMap<_, _> = pauser.step(later, &hosted, &|_| true).1.into_iter().collect();
        apps.iter().map(|app| requests[&app.cell].stage.unwrap()).collect::<Vec<_>>()
    };
    let one_returns = stages_after(BUSY_MAX / 2, true);
    assert!(one_returns.contains(&Stage::Returning) && one_returns.contains(&Stage::CatchingUp), "{one_returns:?}");
    assert_eq!(stages_after(BUSY_MAX / 2, false), [Stage::CatchingUp; 2]);
    assert_eq!(stages_after(BUSY_MAX, false), [Stage::Returning, Stage::CatchingUp]);
}

#[test]
fn an_interrupted_command_and_an_unused_pause_end_by_themselves() {
    let mut mesh = Mesh::new(&[&[1, 2]]);
    mesh.asking = vec![1, 2];
    mesh.run(10).asking.clear();
    assert_eq!(mesh.run(ORDER_MAX.as_secs() + 3).stages(2), [None]);
    assert_eq!(mesh.paused(), [1]);
    assert_eq!(mesh.run(ABSENCE.as_secs()).stages(1), [None]);
}

#[test]
fn a_pause_ends_if_its_command_was_interrupted_just_before() {
    let mut mesh = Mesh::new(&[&[1, 2]]);
    mesh.asking = vec![1];
    mesh.run(1).asking.clear();
    assert_eq!(mesh.run(ORDER_MAX.as_secs() - 1).paused(), [1]);
    assert_eq!((mesh.run(4).paused(), mesh.stages(1)), (vec![], vec![None]));
}

#[test]
fn a_fault_holds_a_node_up_and_it_then_blocks_no_other() {
    let mut mesh = Mesh::new(&[&[1, 2], &[1, 3], &[1, 4]]);
    (mesh.asking, mesh.down) = (vec![1], vec![2]);
    mesh.run(10).asking.push(3);
    assert_eq!(mesh.run(10).paused(), [0; 0]);
    assert_eq!(mesh.hindrances(1), [Hindrance::Unreachable(mesh.hosts[2].node())]);
    assert_eq!(mesh.run(FAULT_MAX.as_secs()).paused(), [3]);
    mesh.restart(3);
    mesh.down.clear();
    assert_eq!(mesh.run(15).paused(), [1]);
}

#[test]
fn instances_move_a_few_at_a_time_and_a_component_that_cannot_holds_nothing_up() {
    let mut mesh = Mesh::new(&[&[1, 2], &[1, 3], &[1, 4], &[2, 3]]);
    mesh.asking = vec![0];
    let vacating = mesh.run(15).stages(0).into_iter().filter(|stage| *stage == Some(Stage::Vacating)).count();
    assert_eq!((vacating, mesh.progress[0]), (MOVES_AT_ONCE, Progress::Moving(4)));
    assert_eq!(mesh.run(2 * MOVE_MAX.as_secs()).paused(), [0]);
}

#[test]
fn cells_that_a_pause_cannot_protect_are_named_and_not_claimed() {
    let mut mesh = Mesh::new(&[&[]]);
    mesh.cells.push(State::found(&fixture::genesis(&mesh.hosts[..3])).unwrap());
    let exposures: Vec<_> = mesh.apps(0).iter().map(|app| exposure(app, mesh.hosts[0].node())).collect();
    assert_eq!(exposures, [Some(Exposure::FewVoters), Some(Exposure::OldRules)]);
    (mesh.asking, mesh.down) = (vec![0], vec![1]);
    assert_eq!(mesh.run(5).paused(), [0; 0], "an old cell still needs its quorum");
    mesh.down.clear();
    assert_eq!((mesh.run(5).paused(), mesh.stages(0)), (vec![0], vec![None; 2]));
}
