use bocage_base::codec;
use bocage_membership::identity::Signed;

use super::{super::*, *};
use crate::cell::{DataGroup, GROUP_BATCHES_MAX, OVERWRITTEN, Write};

fn add() -> Write {
    Write::Increment { store: "s".into(), key: "count".into(), delta: 1 }
}

fn swap(store: &str, key: &str, expected: u64) -> Write {
    Write::Swap { store: store.into(), key: key.into(), expected, value: Some("new".into()) }
}

fn written(version: u64, counters: &[i64]) -> Outcome {
    Outcome::Written { version, counters: counters.into() }
}

impl Story {
    /// One batch for each write.
    fn group(&mut self, writes: impl IntoIterator<Item = Write>) -> DataGroup {
        let batches: Vec<_> = writes.into_iter().map(|write| (self.op(), vec![write])).collect();
        DataGroup { batches, ..self.host(0).batch(&self.state, fixture::op("unused", 1), Vec::new()).into() }
    }

    fn submit(&mut self, signer: usize, group: &DataGroup) -> Vec<Outcome> {
        match self.apply(Command::Group(Signed::seal(&self.host(signer).keys, group))) {
            Outcome::Group(outcomes) => outcomes,
            other => vec![other],
        }
    }
}

#[test]
fn each_batch_has_its_own_outcome_and_is_applied_once() {
    let mut story = Story::of(3).by_the_newest_rules();
    let group = story.group([add(), swap("s", "k", 0), swap("s", "k", 0), fixture::set("s", "", "v"), add()]);
    let (outcomes, index) = (story.submit(0, &group), story.state.applied());
    let conflict = Outcome::Conflict { version: index };
    assert_eq!(outcomes[..3], [written(index | OVERWRITTEN, &[1]), written(index, &[]), conflict]);
    definite(&refusal(outcomes[3].clone()), Code::Invalid);
    assert_eq!(outcomes[4], written(index, &[2]));

    let mut regrouped = story.group([add()]);
    regrouped.batches.extend(group.batches.clone());
    assert_eq!(story.submit(0, &regrouped), [&[written(index + 1, &[3])], &outcomes[..]].concat());
    for (batch, outcome) in group.into_batches().zip(outcomes) {
        assert_eq!(story.apply(Command::Data(Signed::seal(&story.host(0).keys, &batch))), outcome);
    }
}

#[test]
fn only_the_last_writer_of_a_key_can_swap_it() {
    let mut story = Story::of(3).by_the_newest_rules();
    let group = story.group(["first", "second"].map(|value| fixture::set("s", "k", value)));
    let swaps = story.submit(0, &group).into_iter().map(|outcome| match outcome {
        Outcome::Written { version, .. } => swap("s", "k", version),
        other => panic!("{other:?}"),
    });
    let group = story.group(swaps);
    assert!(matches!(story.submit(0, &group)[..], [Outcome::Conflict { .. }, Outcome::Written { .. }]));
}

#[test]
fn recorded_responses_can_share_a_version() {
    let mut story = Story::of(3).by_the_newest_rules();
    let mut version = 0;
    for _ in 0..3 {
        let group = story.group(["a", "b"].map(|key| swap(RESPONSES_STORE, key, version)));
        version = story.state.applied() + 1;
        assert_eq!(story.submit(0, &group), [written(version, &[]), written(version, &[])]);
        assert_eq!(State::decode(&story.state.encode()).unwrap().responses, story.state.responses);
    }
}

#[test]
fn a_group_needs_the_lease_and_its_rules_and_keeps_to_its_limits() {
    let mut story = Story::of(3).by_rules(RULES_OF_GROUPS - 1);
    let right = story.group([add(), add()]);
    definite(&refusal(story.submit(0, &right).remove(0)), Code::Unsupported);
    let mut story = story.by_the_newest_rules();
    for (signer, group, code) in [
        (1, right.clone(), Code::Unauthorised),
        (0, DataGroup { cell: CellId([7; 32]), ..right.clone() }, Code::Unauthorised),
        (0, DataGroup { line: 2, ..right.clone() }, Code::Fenced),
        (0, DataGroup { writer: 2, ..right.clone() }, Code::Fenced),
        (0, DataGroup { generation: 2, ..right.clone() }, Code::Fenced),
        (0, DataGroup { batches: vec![right.batches[0].clone(); 2], ..right.clone() }, Code::Invalid),
        (0, story.group(vec![add(); GROUP_BATCHES_MAX + 1]), Code::Invalid),
    ] {
        for outcome in story.submit(signer, &group) {
            definite(&refusal(outcome), code);
        }
        assert_eq!(story.state.bytes(), 0);
    }
}

#[test]
fn nested_outcomes_do_not_decode() {
    let decoded = |outcome: &Outcome| codec::decode::<Outcome>("outcome", &codec::encode(outcome)).ok();
    let flat = Outcome::Group(vec![written(1, &[2]), Outcome::Done]);
    assert_eq!(decoded(&flat).as_ref(), Some(&flat));
    assert_eq!(decoded(&Outcome::Group(vec![flat])), None);
}
