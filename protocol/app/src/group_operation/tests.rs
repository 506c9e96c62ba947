//! A conductor on the real states of a main app and its tier, with crashes, and requests and answers that get lost.

use bocage_base::{
    random::{Rng, Seed},
    time::Now,
};
use bocage_cell::{
    cell::{
        AuthorityAction, CellGenesis, Command, Delegation, Outcome, Release, Role, Secrets, State, TenantAction, Token,
        TokenRole,
        fixture::{self, FOUNDED, Founding, Host},
        rollout::{Intent, Revision},
        state::RULES_MAX,
    },
    internal::{
        group_operation::{Participant, Request, STAGING_LASTS, Staging},
        operation::ORDER_LASTS,
    },
};
use bocage_membership::identity::{Keypair, Signed};

use super::*;

const MAIN: usize = 0;
const TIER: usize = 1;
const ID: ContentHash = ContentHash([7; 32]);
const STAGING: Staging = Staging { operation: ID, replaces: None };
/// The value of a release or secret with which the tier does not start.
const BROKEN: &str = "broken";
/// A value with which it neither starts nor fails.
const HANGING: &str = "hanging";

struct Group {
    foundings: Vec<Founding>,
    cells: Vec<State>,
    conductors: Vec<Conductor>,
    signer: Keypair,
    second: u64,
    ops: u64,
    rng: Rng,
    /// The share of the conductor's requests that fail, in percent. Half of those are applied all the same.
    loss: u64,
    is_tier_cut_off: bool,
}

impl Group {
    /// Both parts serve the release "old", without secrets. A new tier has only been created.
    fn new(is_tier_new: bool) -> Self {
        let hosts = fixture::hosts(6);
        let mut foundings = vec![Founding::of(&hosts[..3]), Founding::of(&hosts[3..])];
        for (founding, name) in foundings.iter_mut().zip(["shop", "shop-web"]) {
            (founding.release.app, founding.release.env) = (name.into(), vec![("V".into(), "old".into())]);
        }
        foundings[TIER].instances = hosts[3..5].to_vec();
        let cells = vec![found(&foundings[MAIN], false), found(&foundings[TIER], is_tier_new)];
        let (signer, rng) = (foundings[MAIN].tenant.keys.clone(), Seed([0; 32]).rng());
        let conductors = vec![Conductor::default(), Conductor::default()];
        let mut group =
            Self { foundings, cells, conductors, signer, second: 0, ops: 0, rng, loss: 0, is_tier_cut_off: false };
        group.run(1);
        group
    }

    fn now(&self) -> Now {
        let elapsed = Duration::from_secs(self.second);
        Now { instant: Instant::START + elapsed, wall: FOUNDED + elapsed }
    }

    fn apply(&mut self, cell: usize, command: Command) -> Result<(), Refusal> {
        let mut entry = fixture::entry(&self.cells[cell], command);
        entry.stamp = entry.stamp.max(self.now().wall);
        let state = &mut self.cells[cell];
        let outcome = state.apply(state.applied() + 1, &entry).outcome;
        *state = State::decode(&state.encode()).unwrap();
        if let Outcome::Refused(refusal) = outcome { Err(refusal) } else { Ok(()) }
    }

    fn sign(&mut self, cell: usize, intent: Intent, action: TenantAction) -> Result<(), Refusal> {
        self.ops += 1;
        let (tenant, op) = (&self.foundings[cell].tenant, fixture::op(&self.ops.to_string(), 1));
        let command = tenant.sign(Some(self.cells[cell].cell()), op, self.now().wall, action).open().unwrap();
        self.apply(cell, Command::Tenant { signed: intent.sign(&self.signer, command), receipts: Vec::new() })
    }

    fn stage(&mut self, cell: usize, action: TenantAction) -> Result<(), Refusal> {
        let mut intent = Intent::default();
        intent.staging = Some(STAGING);
        self.sign(cell, intent, action)
    }

    fn release(&self, cell: usize, value: &str) -> TenantAction {
        let env = vec![("V".into(), value.into())];
        TenantAction::Release(Box::new(Release { env, ..self.foundings[cell].release.clone() }))
    }

    fn secret(&self, cell: usize, value: &str) -> TenantAction {
        TenantAction::Secrets(Secrets {
            key_generation: self.cells[cell].description().secrets.key_generation + 1,
            wraps: vec![(self.foundings[cell].voters[0].node(), value.into())],
            own: value.into(),
            values: vec![("S".into(), value.into())],
        })
    }

    fn order(&self, kind: Kind, steps: &[u32]) -> Order {
        let participant = |app: Description| Participant {
            cell: app.cell,
            revision: Revision::new(app.current, app.secrets.key_generation),
            is_new: app.rollout().unwrap().phase == rollout::Phase::Staged,
            is_surplus: false,
            name: app.app,
        };
        Order {
            id: ID,
            kind,
            issued: self.now().wall,
            parts: self.cells.iter().map(State::description).map(participant).collect(),
            steps: steps.to_vec(),
            drivers: self.foundings[MAIN].voters.iter().map(Host::node).collect(),
            can_undo: true,
            replaces: None,
        }
    }

    fn ask(&mut self, request: &Request) -> Result<(), Refusal> {
        self.sign(MAIN, Intent::default(), request.action())
    }

    fn begin(&mut self, order: &Order) -> Result<(), Refusal> {
        self.ask(&Request::Begin(Signed::seal(&self.signer, order)))
    }

    /// The main app gets "new" and then the tier its value, as a release or a secret.
    fn change(&mut self, kind: Kind, of_tier: &str) -> Order {
        for (cell, value) in [(MAIN, "new"), (TIER, of_tier)] {
            let action = if kind == Kind::Secrets { self.secret(cell, value) } else { self.release(cell, value) };
            self.stage(cell, action).unwrap();
        }
        let order = self.order(kind, &[0, 1]);
        self.begin(&order).unwrap();
        order
    }

    fn visit(&mut self, by: &Host, order: &Order, verb: Verb) -> Result<(), Refusal> {
        let visit = Visit { order: Signed::seal(&self.signer, order), verb };
        self.apply(TIER, Command::Report(by.identity().seal(&visit.report(self.cells[TIER].cell()))))
    }

    /// Each part's release and secret.
    fn values(&self) -> Vec<String> {
        let value = |app: Description| {
            let secret = app.secrets.values.first().map(|(_, value)| String::from_utf8_lossy(value).into_owned());
            let env = app.env.first().filter(|_| app.removed.is_none()).map_or("gone", |(_, value)| value);
            format!("{env}{}", secret.map(|secret| format!("+{secret}")).unwrap_or_default())
        };
        self.cells.iter().map(State::description).map(value).collect()
    }

    fn operation(&self) -> GroupOperation {
        GroupOperation::of(&self.cells[MAIN].description()).unwrap()
    }

    fn error(&self) -> Option<String> {
        assert_eq!(self.operation().next(), None, "it has ended");
        self.operation().failure.map(|failure| failure.error)
    }

    /// One of the tier's two replicas renews its lease.
    fn serve(&mut self, replica: usize, release: u64, stuck: Option<&str>) {
        self.ops += 1;
        let renewal = self.foundings[TIER].instances[replica].serving(&self.cells[TIER], self.ops, release, stuck);
        self.apply(TIER, renewal).unwrap();
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.second += 1;
            for cell in [MAIN, TIER] {
                self.judge(cell);
                self.settle(cell);
            }
        }
    }

    /// As the part's own nodes would.
    fn judge(&mut self, cell: usize) {
        let (app, value) = (self.cells[cell].description(), self.values().remove(cell));
        let starting = app.rollout().filter(|it| it.phase == rollout::Phase::Starting && app.removed.is_none());
        let Some(mut verdict) = starting.filter(|_| !value.contains(HANGING)) else { return };
        verdict.phase =
            if value.contains(BROKEN) { rollout::Phase::Failed("no".into()) } else { rollout::Phase::Healthy };
        let report = HostReport { cell: app.cell, line: app.line, action: verdict.replacing(&app).action() };
        self.apply(cell, Command::Report(self.foundings[cell].voters[1].identity().seal(&report))).unwrap();
    }

    /// As the daemon executes a controller, on the cell's leader.
    fn settle(&mut self, cell: usize) {
        let host = self.foundings[cell].voters[0].clone();
        for _ in 0..50 {
            let app = Description { leader: Some(host.node()), ..self.cells[cell].description() };
            let view = View::new(&app, host.node(), self.now(), true);
            match self.conductors[cell].step(&view, &()) {
                Action::Read => {}
                Action::Write(write) => {
                    let report = HostReport { cell: app.cell, line: app.line, action: write.action() };
                    if self.errand(&host, Errand::Send(report)).is_err() {
                        return;
                    }
                }
                Action::Run(errand) => {
                    let result = self.errand(&host, errand);
                    self.conductors[cell].finished(result);
                }
                _ => return,
            }
        }
        panic!("the controller does not settle");
    }

    fn errand(&mut self, by: &Host, errand: Errand) -> ErrandResult {
        let (Errand::Look(id) | Errand::Send(HostReport { cell: id, .. })) = errand;
        let cell = self.cells.iter().position(|state| state.cell() == id).unwrap();
        let (is_lost, lost) = (self.rng.below(100) < self.loss, Err(Refusal::indefinite(Code::Timeout, "lost")));
        if (cell == TIER && self.is_tier_cut_off) || (is_lost && self.rng.below(2) == 0) {
            return lost;
        }
        let result = match errand {
            Errand::Look(_) => Ok(Some(self.cells[cell].description())),
            Errand::Send(report) => self.apply(cell, Command::Report(by.identity().seal(&report))).map(|()| None),
        };
        if is_lost { lost } else { result }
    }
}

fn found(founding: &Founding, is_staged: bool) -> State {
    let mut genesis = CellGenesis { rules: RULES_MAX, ..founding.genesis() };
    let mut intent = Intent::default();
    (intent.awaits_secrets, intent.staging) = (is_staged, Some(STAGING));
    genesis.release = intent.sign(&founding.tenant.keys, genesis.release.open().unwrap());
    let (purpose, tenant) = (ContentHash(genesis.release.hash()), founding.tenant.tenant_id());
    for (founders, role) in [(&mut genesis.voters, Role::Vote), (&mut genesis.instances, Role::Instance)] {
        for (founder, host) in founders.iter_mut().zip(&founding.voters) {
            founder.grant = host.grant(purpose, role, tenant, &founding.release.policy);
        }
    }
    State::found(&genesis).unwrap()
}

#[test]
fn a_change_reaches_all_parts_or_none_whatever_is_lost() {
    for (kind, of_tier, expected) in [
        (Kind::Deploy, "new", "new"),
        (Kind::Deploy, BROKEN, "old"),
        (Kind::Secrets, "new", "old+new"),
        (Kind::Secrets, BROKEN, "old"),
    ] {
        for seed in 0..4 {
            let mut group = Group::new(false);
            (group.rng, group.loss) = (Seed([seed; 32]).rng(), u64::from(seed) * 15);
            group.change(kind, of_tier);
            assert_eq!(group.values(), ["old", "old"], "staging changes nothing");
            while group.operation().next().is_some() {
                assert!(group.second < 300, "{kind} of {of_tier}, seed {seed}");
                group.run(2);
                if group.rng.below(100) < group.loss {
                    group.conductors[MAIN] = Conductor::default();
                }
            }
            assert_eq!(group.values(), [expected, expected], "{kind} of {of_tier}, seed {seed}");
            assert_eq!(group.error().as_deref(), (of_tier == BROKEN).then_some("shop-web: it did not start"));
        }
    }
}

#[test]
fn an_open_part_refuses_other_changes_by_name_until_it_is_cancelled() {
    let mut group = Group::new(false);
    group.change(Kind::Deploy, HANGING);
    group.run(5);
    assert_eq!(group.values(), ["new", HANGING]);
    for cell in [MAIN, TIER] {
        for action in [group.release(cell, "other"), group.secret(cell, "other")] {
            let refusal = group.sign(cell, Intent::default(), action).unwrap_err();
            assert!(refusal.detail.contains("shop has an unfinished deploy"), "{refusal}");
        }
    }
    group.sign(TIER, Intent::default(), TenantAction::Scale { min: 1, max: 4 }).unwrap();
    group.ask(&Request::Cancel(ID)).unwrap();
    group.run(5);
    assert_eq!((group.values(), group.error().unwrap()), (vec!["old".into(); 2], "it was cancelled".into()));
    assert_eq!(group.cells[TIER].policy().scale.max, 4, "the scale that the tenant has set stays");
    group.sign(TIER, Intent::default(), group.release(TIER, "other")).unwrap();
}

#[test]
fn a_step_waits_for_the_second_replica() {
    type Then = fn(&mut Group);
    let crashes_unseen: Then = |group| {
        group.serve(1, 1, Some("it exited"));
        group.serve(1, 1, None);
    };
    let cases: [(&str, Then, [&str; 2]); 3] = [
        ("it follows", |group| group.serve(1, 2, None), ["new", HANGING]),
        ("it never does", |group| group.run(STRAGGLING_MAX.as_secs()), ["new", HANGING]),
        ("it crashes between two looks", crashes_unseen, ["old", "old"]),
    ];
    for (case, then, expected) in cases {
        let mut group = Group::new(false);
        group.serve(0, 1, None);
        group.serve(1, 1, None);
        group.change(Kind::Deploy, HANGING);
        group.run(5);
        group.serve(0, 2, None);
        group.run(30);
        assert!(group.operation().next().is_some(), "{case}");
        then(&mut group);
        group.run(5);
        assert_eq!(group.values(), expected, "{case}");
        assert_eq!(group.operation().failure.is_some(), expected == ["old", "old"], "{case}");
        assert!(expected == ["old", "old"] || group.operation().next().is_none(), "{case}");
    }
}

#[test]
fn a_rollback_of_one_part_undoes_the_others() {
    let mut group = Group::new(false);
    group.change(Kind::Deploy, HANGING);
    group.run(5);
    group.sign(TIER, Intent::default(), TenantAction::Rollback { to: 1 }).unwrap();
    group.run(5);
    assert_eq!((group.values(), group.error().is_some()), (vec!["old".into(); 2], true));
}

#[test]
fn nothing_runs_if_a_part_has_changed_since_it_was_staged() {
    let mut group = Group::new(false);
    group.change(Kind::Deploy, "new");
    group.sign(TIER, Intent::default(), group.secret(TIER, "other")).unwrap();
    group.run(3);
    assert_eq!((group.values(), group.cells[MAIN].description().current), (vec!["old".into(), "old+other".into()], 1));
    assert_eq!(group.error().unwrap(), "shop-web: another command has changed the app meanwhile");
}

#[test]
fn a_part_takes_visits_only_from_drivers_in_order_and_while_it_is_open() {
    let mut group = Group::new(false);
    let (order, driver, other) = (
        group.change(Kind::Deploy, "new"),
        group.foundings[MAIN].voters[2].clone(),
        group.foundings[TIER].voters[0].clone(),
    );
    assert_eq!(group.visit(&other, &order, Verb::Open).unwrap_err().code, Code::Unauthorised);
    assert!(group.visit(&driver, &order, Verb::Run(1)).is_err(), "it is not open");
    let forged = Order { drivers: vec![other.node()], ..order.clone() };
    let tenant = std::mem::replace(&mut group.signer, Keypair::from_secret(&[9; 32]));
    assert!(group.visit(&other, &forged, Verb::Open).is_err());
    assert!(group.visit(&other, &Order { kind: Kind::Purge, ..forged }, Verb::Commit).is_err());
    group.signer = tenant;
    group.visit(&driver, &order, Verb::Open).unwrap();
    assert!(group.visit(&driver, &order, Verb::Run(0)).is_err(), "that is the main app's step");

    group.run(6);
    assert_eq!(group.error(), None);
    let _ = [Verb::Open, Verb::Run(1), Verb::Undo].map(|verb| group.visit(&driver, &order, verb));
    assert_eq!((group.values(), group.cells[TIER].description().current), (vec!["new".into(); 2], 2));
}

#[test]
fn a_part_that_was_cut_off_is_undone_when_it_returns() {
    let mut group = Group::new(false);
    group.change(Kind::Deploy, HANGING);
    group.run(5);
    group.is_tier_cut_off = true;
    group.run(200);
    assert!(group.operation().is_stalled());
    assert_eq!(group.values(), ["old", HANGING]);
    group.is_tier_cut_off = false;
    group.run(5);
    assert_eq!((group.values(), group.error().unwrap()), (vec!["old".into(); 2], "shop-web does not answer".into()));
}

#[test]
fn a_new_tier_starts_only_in_its_step_and_goes_with_an_undo() {
    for (value, expected) in [("new", ["new", "old+new"]), (BROKEN, ["old", "gone+broken"])] {
        let mut group = Group::new(true);
        group.stage(MAIN, group.release(MAIN, "new")).unwrap();
        group.stage(TIER, group.secret(TIER, value)).unwrap();
        assert_eq!(group.cells[TIER].description().rollout().unwrap().phase, rollout::Phase::Staged);
        group.begin(&group.order(Kind::Deploy, &[0, 1])).unwrap();
        group.run(8);
        group.second += ORDER_LASTS.as_secs() * 3;
        group.run(2);
        assert_eq!(group.values(), expected);
        assert!(!group.cells[TIER].description().is_erased(), "an undo never purges an app that has run");
    }
}

#[test]
fn a_first_deploy_that_fails_in_its_tier_keeps_both_apps() {
    let mut group = Group::new(true);
    group.cells[MAIN] = found(&group.foundings[MAIN], true);
    group.stage(MAIN, group.secret(MAIN, "new")).unwrap();
    group.stage(TIER, group.secret(TIER, BROKEN)).unwrap();
    group.begin(&Order { can_undo: false, ..group.order(Kind::Deploy, &[1, 0]) }).unwrap();
    group.run(6);
    assert_eq!(group.error().unwrap(), "shop-web: it did not start");
    assert_eq!(group.values(), ["old", "old+broken"]);
}

#[test]
fn staging_that_is_never_ordered_expires() {
    let mut group = Group::new(true);
    group.stage(MAIN, group.release(MAIN, "new")).unwrap();
    assert_eq!(Part::of(&group.cells[MAIN].description()).unwrap().contents.len(), 1);
    let late = group.order(Kind::Deploy, &[0]);
    group.second += STAGING_LASTS.as_secs() - 5;
    group.run(1);
    assert_eq!(group.values(), ["old", "old"]);
    group.run(10);
    assert!(group.cells[TIER].description().is_erased());
    assert_eq!(Part::of(&group.cells[MAIN].description()).unwrap().contents, []);
    assert!(group.begin(&late).is_err());
}

#[test]
fn a_surplus_tier_is_deleted_only_once_all_steps_have_succeeded() {
    for (value, expected) in [("new", ["new", "gone"]), (BROKEN, ["old", "old"])] {
        let mut group = Group::new(false);
        group.stage(MAIN, group.release(MAIN, value)).unwrap();
        group.stage(TIER, TenantAction::Remove).unwrap();
        let mut order = group.order(Kind::Deploy, &[0]);
        order.parts[TIER].is_surplus = true;
        group.begin(&order).unwrap();
        group.run(6);
        let driver = group.foundings[MAIN].voters[0].clone();
        let _ = [Verb::Open, Verb::Commit].map(|verb| group.visit(&driver, &order, verb));
        assert_eq!(group.values(), expected);
    }
}

#[test]
fn a_deletion_supersedes_a_deploy_and_takes_the_main_app_last() {
    for kind in [Kind::Delete, Kind::Purge] {
        let mut group = Group::new(false);
        group.change(Kind::Deploy, HANGING);
        group.run(5);
        group.is_tier_cut_off = true;
        group.begin(&Order { id: ContentHash([8; 32]), ..group.order(kind, &[]) }).unwrap();
        group.run(70);
        assert_eq!(group.values(), ["new", HANGING]);
        group.is_tier_cut_off = false;
        group.run(3);
        assert_eq!(group.values(), ["gone", "gone"]);
        assert!(group.cells.iter().all(|cell| cell.description().is_erased() == (kind == Kind::Purge)));
    }
}

#[test]
fn a_deployer_changes_a_group_but_neither_deletes_it_nor_undoes_the_tenants_change() {
    let (mut group, keys) = (Group::new(false), Keypair::from_secret(&[9; 32]));
    let tenant = group.signer.clone();
    for cell in [MAIN, TIER] {
        group.sign(cell, Intent::default(), group.foundings[cell].tenant.claim(&group.cells[cell])).unwrap();
        let (id, expires) = (group.cells[cell].cell(), FOUNDED + ORDER_LASTS);
        let delegation = Delegation { cell: id, key: keys.public(), name: String::new(), expires };
        let action = AuthorityAction::Delegate(Token::new(delegation, Some(TokenRole::Deployer)).sign(&tenant));
        group.sign(cell, Intent::default(), TenantAction::Authority(Box::new(action))).unwrap();
    }
    group.signer = keys.clone();
    assert_eq!(group.begin(&group.order(Kind::Delete, &[])).unwrap_err().code, Code::Unauthorised);
    assert_eq!(group.stage(TIER, group.secret(TIER, "x")).unwrap_err().code, Code::Unauthorised);
    group.change(Kind::Deploy, "new");
    group.run(6);
    assert_eq!((group.values(), group.error()), (vec!["new".into(); 2], None));

    group.signer = tenant;
    let (mut intent, id) = (Intent::default(), ContentHash([8; 32]));
    intent.staging = Some(Staging { operation: id, replaces: None });
    group.sign(MAIN, intent, group.secret(MAIN, HANGING)).unwrap();
    group.begin(&Order { id, ..group.order(Kind::Secrets, &[0]) }).unwrap();
    group.run(3);
    group.signer = keys;
    assert_eq!(group.ask(&Request::Cancel(id)).unwrap_err().code, Code::Unauthorised);
    assert!(group.sign(MAIN, Intent::default(), TenantAction::Rollback { to: 1 }).is_err());
}
