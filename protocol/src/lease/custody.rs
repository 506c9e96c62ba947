//! Secrets of the apps that have a replica or lease here. An instance does not start before their data key is wrapped for this
//! node; and this node, where it has the key, wraps it for others or has it replaced, in its turn.
//!
//! All members see what is due. The first of them does it at once, each other one only if it is still due when those before it had
//! their time. Everybody tries each thing once, whether the cell sleeps or not, and again only while the cell is awake: so
//! what nobody can do keeps no cell awake. Who holds a lease alone seals for nobody: it knows the cell by the word of a single member,
//! who could name anybody as a holder.
use std::time::Duration;

use super::{Asked, Due, Leases, Output, Phase};
use crate::{
    caller::What,
    cell::{Care, Command, DataKey, Description, Rewrap, Wrapping, state::RULES_OF_DATA_KEYS},
    id::{CellId, InstanceId, NodeId},
    io::{Order, Seal},
    machine::Deadline,
    notice::Notice,
    time::{Instant, Now},
};

/// A member leaves so long to each that comes before it.
const PATIENCE: Duration = Duration::from_secs(2);
/// What is still due is tried again after this.
const TRIED_FOR: Duration = Duration::from_secs(30);
/// An instance waits so long for the data key. Longer than three members that are silent take.
pub const KEY_WAIT: Duration = Duration::from_secs(30);
/// A host without a replica asks so often whether it has come.
const ASKS_EVERY: Duration = Duration::from_secs(1);

/// What is due for the secrets of one cell.
#[derive(Debug)]
pub(super) struct Turn {
    key: DataKey,
    care: Care,
    /// When this node does it.
    at: Instant,
    /// It did before.
    tried: bool,
}

/// An instance that waits for the data key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    gives_up: Instant,
    asks: Instant,
}

/// What is due for an app's secrets that this node can do, and how many come before it.
fn due(description: &Description, me: NodeId) -> Option<(Care, u32)> {
    let secrets = &description.secrets;
    let concerns = !secrets.values.is_empty() && description.removed.is_none();
    if !concerns || description.rules < RULES_OF_DATA_KEYS {
        return None;
    }
    let care = secrets.care(&description.holders())?;
    let before = description.keepers().iter().position(|keeper| *keeper == me)?;
    Some((care, u32::try_from(before).unwrap_or(u32::MAX)))
}

impl Leases {
    /// Looks at what is due for a cell's secrets.
    pub(super) fn care(&mut self, now: Now, cell: CellId) {
        let me = self.identity.node();
        let seen = self.cells.get(&cell).filter(|seen| seen.local);
        let description = seen.map(|seen| seen.told.read());
        let found = description.and_then(|description| Some((description.secrets.key(), due(&description, me)?)));
        let Some((key, (care, before))) = found else {
            self.turns.remove(&cell);
            return self.agenda.set(Due::Secrets(cell), None);
        };
        let known = self.turns.get(&cell).is_some_and(|turn| turn.key == key && turn.care == care);
        if !known {
            let at = now.instant + PATIENCE * before;
            self.turns.insert(cell, Turn { key, care, at, tried: false });
        }
        self.arm_turn(cell);
    }

    fn arm_turn(&mut self, cell: CellId) {
        let turn = self.turns.get(&cell).filter(|turn| !turn.tried || !self.sleeps(cell));
        let deadline = turn.map(|turn| Deadline { at: turn.at, reason: "an app's secrets need a data key" });
        self.agenda.set(Due::Secrets(cell), deadline);
    }

    /// It is this node's turn, and nobody did it meanwhile.
    pub(super) fn take_turn(&mut self, now: Now, cell: CellId) {
        let (Some(turn), Some(seen)) = (self.turns.get_mut(&cell), self.cells.get(&cell)) else { return };
        turn.tried = true;
        turn.at = now.instant + TRIED_FOR;
        let seal = Seal { cell, secrets: seen.told.read().secrets.clone(), care: turn.care.clone() };
        self.outbox.push(Output::Run(Order::Seal(Box::new(seal))));
        self.arm_turn(cell);
    }

    /// This node sealed what was due; the cell decides whether it still is.
    pub(super) fn sealed(&mut self, now: Now, cell: CellId, key: DataKey, wrapping: Wrapping) {
        let Some(seen) = self.cells.get(&cell) else { return };
        let rewrap = Rewrap { cell, line: seen.told.read().line, key, wrapping };
        let command = Command::Rewrap(self.identity.seal(&rewrap));
        self.call(Asked::Rewrap(cell), now.instant + TRIED_FOR, cell, What::Submit(Box::new(command)));
    }

    /// An instance without the data key waits for it, and says so.
    pub(super) fn wait_for_key(&mut self, now: Now, instance: InstanceId) {
        let Some(held) = self.held.get_mut(&instance) else { return };
        if held.phase != Phase::Locked {
            held.wait = None;
            return self.agenda.set(Due::Key(instance), None);
        }
        if held.wait.is_none() {
            let what = "waiting for another node to wrap the app's data key for this node";
            self.outbox.push(Output::Notice(Notice::Instance { instance, what: what.to_owned() }));
        }
        let wait =
            held.wait.get_or_insert_with(|| Wait { gives_up: now.instant + KEY_WAIT, asks: now.instant + ASKS_EVERY });
        let at = wait.gives_up.min(wait.asks);
        self.agenda.set(Due::Key(instance), Some(Deadline { at, reason: "an instance waits for a data key" }));
    }

    /// It asks again, or gives up: then its cell looks for another host, unless it serves as it was before.
    pub(super) fn wait_on(&mut self, now: Now, instance: InstanceId) {
        let Some(held) = self.held.get_mut(&instance) else { return };
        let Some(wait) = held.wait.as_mut() else { return };
        if now.instant < wait.gives_up {
            wait.asks = now.instant + ASKS_EVERY;
            self.wait_for_key(now, instance);
            return self.look(now, instance.cell);
        }
        held.wait = None;
        let seconds = KEY_WAIT.as_secs();
        let why = format!(
            "this node did not receive the data key for the app's secrets within {seconds} s: if no other node can \
             start the app, encrypt them again with bocage restart APP"
        );
        self.fail(now, instance, why);
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::Arc};

    use super::*;
    use crate::{
        cell::{self, Repair, Role, Secrets, State, TenantAction, fixture},
        codec::Blob,
        id::ReplicaId,
        lease::Input,
        machine::Machine as _,
        time::Timestamp,
    };

    fn at(ms: u64) -> Now {
        let after = Duration::from_millis(ms);
        Now { instant: Instant::START + after, wall: Timestamp(fixture::FOUNDED.0) + after }
    }

    /// What a node does in one step, renewals and looks aside: orders, commands for secrets, and what it says.
    fn drained(leases: &mut Leases) -> Vec<String> {
        let of = |output: Output| match output {
            Output::Run(Order::Start(start)) => Some(format!("start with {} secrets", start.secrets.values.len())),
            Output::Run(Order::Seal(seal)) => Some(format!("seal for {}", seal.care.holders.len())),
            Output::Call { what: What::Submit(command), .. } if matches!(*command, Command::Rewrap(_)) => {
                Some("submit".to_owned())
            }
            Output::Notice(Notice::Instance { what, .. }) => Some(what.split(' ').next().unwrap().to_owned()),
            _ => None,
        };
        std::iter::from_fn(|| leases.poll_output()).filter_map(of).collect()
    }

    fn step(leases: &mut Leases, ms: u64, input: Input) -> Vec<String> {
        leases.handle_input(at(ms), input);
        drained(leases)
    }

    /// All that it does until then, with the second in which it does it.
    fn until(leases: &mut Leases, from_ms: u64, ms: u64) -> Vec<(u64, String)> {
        let mut done = Vec::new();
        while let Some(due) = leases.poll_timeout().filter(|due| due.at <= at(ms).instant) {
            let instant = due.at.max(at(from_ms).instant);
            let now = Now { instant, wall: fixture::FOUNDED + instant.since(Instant::START) };
            leases.handle_timeout(now);
            let second = instant.since(Instant::START).as_secs();
            done.extend(drained(leases).into_iter().map(|what| (second, what)));
        }
        done
    }

    fn told(state: &mut State, command: Command) {
        let entry = fixture::entry(state, command);
        let outcome = state.apply(state.applied() + 1, &entry).outcome;
        assert!(!matches!(outcome, cell::Outcome::Refused(_)), "{outcome:?}");
    }

    /// A cell of three with a secret that the voters can open, and a lease of a fourth node that came later.
    fn cell() -> (Vec<fixture::Host>, State) {
        let hosts = fixture::hosts(4);
        let mut founding = fixture::Founding::of(&hosts[..3]);
        founding.release.policy.scale.max = 3;
        let mut state = State::found(&founding.genesis()).unwrap();
        for (n, host) in (1..).zip(&hosts[..3]) {
            let command = host.support(&state, ReplicaId(n), RULES_OF_DATA_KEYS);
            told(&mut state, command);
        }
        let secrets = Secrets {
            key_generation: 1,
            wraps: hosts[..3].iter().map(|host| (host.node(), Blob::from("wrap"))).collect(),
            own: "own".into(),
            values: vec![("TOKEN".into(), "sealed".into())],
        };
        let command = founding.tenant.command(&state, fixture::op("t", 1), TenantAction::Secrets(secrets));
        told(&mut state, command);
        let (candidate, grant) = (hosts[3].candidate(), hosts[3].grant_to(&state, Role::Instance));
        told(&mut state, Command::Repair(Box::new(Repair::GrantLease { candidate, grant, relieves: None })));
        (hosts, state)
    }

    fn described(state: &State, leader: NodeId, local: bool) -> Input {
        let description = Description { leader: Some(leader), ..state.description() };
        Input::Described { description: Arc::new(description), local }
    }

    fn wraps(host: &fixture::Host) -> Wrapping {
        Wrapping::Wraps(vec![(host.node(), "wrap".into())])
    }

    #[test]
    fn one_holder_seals_for_a_newcomer_and_the_next_only_when_that_one_is_silent() {
        let (hosts, state) = cell();
        let leader = hosts[1].node();
        let description = Description { leader: Some(leader), ..state.description() };
        let keepers = description.keepers();
        assert_eq!((keepers.len(), keepers[0]), (3, leader), "the newcomer is none of them");
        for host in &hosts[..3] {
            let place = keepers.iter().position(|keeper| *keeper == host.node()).unwrap() as u64;
            let mut leases = Leases::open(host.identity(), &BTreeMap::new(), at(0));
            step(&mut leases, 0, described(&state, leader, true));
            let first = until(&mut leases, 0, 20_000);
            assert_eq!(first, [(place * 2, "seal for 1".to_owned())], "each in its turn, and once");
            let sealed = Input::Sealed {
                cell: state.cell(),
                key: state.description().secrets.key(),
                wrapping: wraps(&hosts[3]),
            };
            assert_eq!(step(&mut leases, 20_001, sealed), ["submit"]);
        }
    }

    #[test]
    fn nothing_is_done_for_what_is_done_already_nor_again_and_again_while_the_cell_sleeps() {
        let (hosts, mut state) = cell();
        let (leader, cell) = (hosts[0].node(), state.cell());
        let mut sleeper = Leases::open(hosts[1].identity(), &BTreeMap::new(), at(0));
        step(&mut sleeper, 0, described(&state, leader, true));
        step(&mut sleeper, 0, Input::Sleeps { cell, asleep: true });
        assert_eq!(until(&mut sleeper, 0, 3_600_000).len(), 1, "once, should the others be silent");
        assert_eq!(sleeper.poll_timeout(), None);
        step(&mut sleeper, 3_600_000, Input::Sleeps { cell, asleep: false });
        assert_eq!(until(&mut sleeper, 3_600_000, 3_625_000).len(), 1, "once more, and half a minute later again");

        let mut second = Leases::open(hosts[1].identity(), &BTreeMap::new(), at(0));
        step(&mut second, 0, described(&state, leader, true));
        let (key, line) = (state.description().secrets.key(), state.line());
        let rewrap = Rewrap { cell, line, key, wrapping: wraps(&hosts[3]) };
        told(&mut state, Command::Rewrap(hosts[0].identity().seal(&rewrap)));
        step(&mut second, 500, described(&state, leader, true));
        assert_eq!(until(&mut second, 500, 600_000), []);
    }

    /// A newcomer that has the component's bytes and no data key.
    fn newcomer() -> (Leases, Vec<fixture::Host>, State) {
        let (hosts, state) = cell();
        let mut leases = Leases::open(hosts[3].identity(), &BTreeMap::new(), at(0));
        assert_eq!(step(&mut leases, 0, described(&state, hosts[0].node(), false)), ["waiting"]);
        let (content, _) = state.contents().next().unwrap();
        assert_eq!(step(&mut leases, 1, Input::Fetched { content, here: true }), [""; 0], "it does not start without");
        (leases, hosts, state)
    }

    #[test]
    fn an_instance_starts_when_the_data_key_is_there_and_is_not_disturbed_when_others_get_it() {
        let (mut leases, hosts, mut state) = newcomer();
        assert_eq!(until(&mut leases, 1, 5_000), []);
        let (cell, line, key) = (state.cell(), state.line(), state.description().secrets.key());
        let rewrap = Rewrap { cell, line, key, wrapping: wraps(&hosts[3]) };
        told(&mut state, Command::Rewrap(hosts[0].identity().seal(&rewrap)));
        let started = step(&mut leases, 5_001, described(&state, hosts[0].node(), false));
        assert_eq!(started, ["start with 1 secrets"]);
        let mut again = state.description();
        again.applied += 1;
        again.secrets.wraps.push((NodeId([9; 32]), "wrap".into()));
        let description = Arc::new(again);
        assert_eq!(step(&mut leases, 5_002, Input::Described { description, local: false }), [""; 0]);
    }

    #[test]
    fn an_instance_that_nobody_gives_the_data_key_fails_in_time_and_says_why() {
        let (mut leases, _, _) = newcomer();
        assert_eq!(until(&mut leases, 1, 120_000), [(KEY_WAIT.as_secs(), "this".to_owned())]);
    }
}
