//! Group commit for an instance's writes.
//!
//! A write is sent at once unless another of its lease is in flight. Then it waits for that one's outcome, at most for
//! [`LINGER_MAX`], and shares a signature and an entry with the others that arrive meanwhile.
use std::{collections::BTreeMap, time::Duration};

use super::{Asked, Due, Leases, Output};
use crate::{
    caller::{Answer, What},
    cell::{Applied, Command, DataBatch, DataGroup, GROUP_BATCHES_MAX, Outcome, Write, state::RULES_OF_GROUPS},
    context::Context,
    id::{InstanceId, RequestId},
    machine::Deadline,
    refusal::{Code, Refusal},
    time::Now,
};

/// How long a write waits for others to join its group.
const LINGER_MAX: Duration = Duration::from_millis(5);
/// Keys and values in one write group. A larger batch is sent alone.
const GROUP_BYTES_MAX: usize = 256 << 10;
/// A group has its first write's deadline, so it takes only writes whose own deadline is at most this much later.
const DEADLINE_SPREAD: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Writes {
    pub(super) waiting: BTreeMap<InstanceId, Waiting>,
    /// The requests of each call, in the order of their batches.
    in_flight: BTreeMap<(InstanceId, u64), Vec<RequestId>>,
}

#[derive(Debug)]
pub(super) struct Waiting {
    context: Context,
    group: DataGroup,
    requests: Vec<RequestId>,
    bytes: usize,
}

impl Waiting {
    fn accepts(&self, context: &Context, batch: &DataBatch, bytes: usize) -> bool {
        let (group, deadline) = (&self.group, self.context.deadline);
        (group.line, group.writer, group.generation) == (batch.line, batch.writer, batch.generation)
            && (deadline..=deadline + DEADLINE_SPREAD).contains(&context.deadline)
            && self.requests.len() < GROUP_BATCHES_MAX
            && self.bytes + bytes <= GROUP_BYTES_MAX
            && group.batches.iter().all(|(op, _)| *op != batch.op)
    }
}

impl Leases {
    pub(super) fn write(
        &mut self,
        now: Now,
        context: Context,
        instance: InstanceId,
        generation: u64,
        writes: Vec<Write>,
    ) {
        let refuse =
            |code, detail| Output::Refuse { request: context.request, refusal: Refusal::definite(code, detail) };
        let Some(held) = self.held.get(&instance).filter(|held| held.generation == generation) else {
            return self.outbox.push(refuse(Code::Fenced, "this instance no longer has a lease on this node"));
        };
        let Some(op) = context.op else { return self.outbox.push(refuse(Code::Invalid, "a write needs an op")) };
        let (cell, bytes) = (instance.cell, writes.iter().map(size).sum());
        let batch = DataBatch { cell, line: held.line, writer: held.writer, instance, generation, op, writes };
        if held.rules < RULES_OF_GROUPS {
            let command = Box::new(Command::Data(self.identity.seal(&batch)));
            return self.outbox.push(Output::Submit { context, cell, command });
        }
        if let Some(waiting) = self.writes.waiting.get_mut(&instance).filter(|it| it.accepts(&context, &batch, bytes)) {
            waiting.group.batches.push((op, batch.writes));
            waiting.requests.push(context.request);
            waiting.bytes += bytes;
            return;
        }
        self.flush(instance);
        let waiting = Waiting { context, group: batch.into(), requests: vec![context.request], bytes };
        self.writes.waiting.insert(instance, waiting);
        let at = now.instant + LINGER_MAX;
        let is_busy = self.writes.in_flight.range((instance, 0)..=(instance, u64::MAX)).next().is_some();
        if is_busy && bytes < GROUP_BYTES_MAX && at < context.deadline {
            self.agenda.set(Due::Writes(instance), Some(Deadline { at, reason: "write group" }));
        } else {
            self.flush(instance);
        }
    }

    /// Sends the waiting writes. If their lease has ended meanwhile, the cell rejects them.
    pub(super) fn flush(&mut self, instance: InstanceId) {
        let Some(Waiting { context, group, requests, .. }) = self.writes.waiting.remove(&instance) else { return };
        self.agenda.set(Due::Writes(instance), None);
        let command = match requests.len() {
            1 => Command::Data(self.identity.seal(&group.into_batches().next().expect("each request has a batch"))),
            _ => Command::Group(self.identity.seal(&group)),
        };
        let call = self.register(Asked::Writes(instance));
        self.writes.in_flight.insert((instance, call), requests);
        self.outbox.push(Output::Call { call, context, cell: instance.cell, what: What::Submit(Box::new(command)) });
    }

    pub(super) fn on_written(&mut self, instance: InstanceId, call: u64, result: Result<Answer, Refusal>) {
        let requests = self.writes.in_flight.remove(&(instance, call)).unwrap_or_default();
        match result.and_then(|answer| split(answer, requests.len())) {
            Ok(outcomes) => {
                for (request, applied) in requests.into_iter().zip(outcomes) {
                    self.outbox.push(Output::Written { request, applied });
                }
            }
            Err(refusal) => {
                for request in requests {
                    self.outbox.push(Output::Refuse { request, refusal: refusal.clone() });
                }
            }
        }
        self.flush(instance);
    }
}

fn split(answer: Answer, batches: usize) -> Result<Vec<Applied>, Refusal> {
    match answer {
        Answer::Applied(Applied { index, outcome: Outcome::Group(outcomes) }) if outcomes.len() == batches => {
            Ok(outcomes.into_iter().map(|outcome| Applied { index, outcome }).collect())
        }
        Answer::Applied(applied) if batches == 1 || matches!(applied.outcome, Outcome::Refused(_)) => {
            Ok(vec![applied; batches])
        }
        _ => Err(Refusal::indefinite(Code::Unsupported, "unexpected response type from the cell")),
    }
}

/// At least the size of its encoding.
fn size(write: &Write) -> usize {
    let bytes = match write {
        Write::Set { key, value, .. } | Write::Swap { key, value: Some(value), .. } => key.len() + value.len(),
        Write::Delete { key, .. } | Write::Swap { key, .. } | Write::Increment { key, .. } => key.len(),
    };
    32 + write.store().len() + bytes
}

#[cfg(test)]
mod tests {
    use std::{ops::Range, sync::Arc};

    use super::{
        super::{
            Input,
            tests::{at, step},
        },
        *,
    };
    use crate::{
        cell::{State, fixture},
        machine::Machine as _,
    };

    struct Holder(Leases, State);

    impl Holder {
        fn on(rules: u32) -> Self {
            let hosts = fixture::hosts(1);
            let mut state = State::found(&fixture::Founding::of(&hosts).genesis()).unwrap();
            let support = hosts[0].support(&state, state.replica_of(hosts[0].node()).unwrap(), rules);
            state.apply(state.applied() + 1, &fixture::entry(&state, support));
            let mut leases = Leases::open(hosts[0].identity(), &BTreeMap::new(), at(0));
            step(&mut leases, 0, Input::Described { description: Arc::new(state.description()), local: true });
            Self(leases, state)
        }

        /// Each request adds one to a counter and stores a value.
        fn write(&mut self, requests: Range<u64>, deadline_ms: u64, bytes: usize) -> Vec<Output> {
            let instance = self.1.leases().next().unwrap().instance;
            let write = |request: u64| {
                let op = Some(fixture::op(&request.to_string(), 1));
                let context = Context { op, ..Context::until(RequestId(request), at(deadline_ms).instant) };
                let add = Write::Increment { store: "s".into(), key: "count".into(), delta: 1 };
                let writes = vec![add, fixture::set("s", "k", &"x".repeat(bytes))];
                step(&mut self.0, 0, Input::Write { context, instance, generation: 1, writes })
            };
            requests.flat_map(write).collect()
        }

        /// Commits until nothing is left, and returns how many requests each entry answered.
        fn commit(&mut self, mut outputs: Vec<Output>) -> Vec<usize> {
            let mut answered = BTreeMap::new();
            while !outputs.is_empty() {
                match outputs.remove(0) {
                    Output::Call { call, what: What::Submit(command), .. } => {
                        let index = self.1.applied() + 1;
                        let outcome = self.1.apply(index, &fixture::entry(&self.1, *command)).outcome;
                        let result = Ok(Answer::Applied(Applied { index, outcome }));
                        outputs.extend(step(&mut self.0, 0, Input::Called { call, result }));
                    }
                    Output::Written {
                        request,
                        applied: Applied { index, outcome: Outcome::Written { counters, .. } },
                    } => {
                        assert_eq!(counters, [request.0.cast_signed()]);
                        *answered.entry(index).or_default() += 1;
                    }
                    other => panic!("{other:?}"),
                }
            }
            answered.into_values().collect()
        }
    }

    #[test]
    fn concurrent_writes_share_entries_up_to_the_limits() {
        for (count, bytes, entries) in [(1, 1, &[1][..]), (300, 1, &[1, 256, 43]), (6, 100 << 10, &[1, 2, 2, 1])] {
            let mut holder = Holder::on(RULES_OF_GROUPS);
            let sent = holder.write(1..count + 1, 5_000, bytes);
            assert_eq!(holder.commit(sent), entries);
        }
    }

    #[test]
    fn a_repeated_op_or_another_deadline_starts_a_new_group() {
        let mut holder = Holder::on(RULES_OF_GROUPS);
        let sent = [(1..4, 5_000), (3..5, 5_000), (5..7, 9_000), (7..9, 1_000)];
        let sent = sent.map(|(requests, deadline)| holder.write(requests, deadline, 1)).concat();
        assert_eq!(holder.commit(sent), [1, 2, 2, 2, 2]);
    }

    #[test]
    fn a_group_does_not_wait_for_a_slow_commit_and_its_failure_reaches_all() {
        let mut holder = Holder::on(RULES_OF_GROUPS);
        assert_eq!(holder.write(1..4, 5_000, 1).len(), 1);
        holder.0.handle_timeout(at(5));
        let Some(Output::Call { call, .. }) = holder.0.poll_output() else { panic!("nothing was sent") };
        let refusal = Refusal::indefinite(Code::Timeout, "late");
        let expected = [2, 3].map(|request| Output::Refuse { request: RequestId(request), refusal: refusal.clone() });
        assert_eq!(step(&mut holder.0, 6, Input::Called { call, result: Err(refusal) }), expected);
    }

    #[test]
    fn an_older_cell_gets_no_groups() {
        let sent = Holder::on(RULES_OF_GROUPS - 1).write(1..4, 5_000, 1);
        assert!(matches!(sent[..], [Output::Submit { .. }, Output::Submit { .. }, Output::Submit { .. }]));
    }
}
