//! The appointment, replacement and pay of a bucket's holders of shards.

use bocage_base::{codec, refusal::Code};
use bocage_membership::identity::Signed;

use super::{
    Story,
    bucket::bucket,
    definite,
    fixture::{self, Host},
    refusal,
};
use crate::cell::{
    Answer, Command, HostAction, HostReport, Outcome, Query, Release, Role, TenantAction,
    history::Location,
    shards::{Appointment, COLD_AFTER_VARIABLE, HolderFault, ShardReport, Shards},
    state::RULES_OF_INDEX_2,
};

const GIB: u64 = 1 << 30;

impl Story {
    /// Of a bucket that codes, with hosts 3 to 8 as holders 1 to 6.
    fn with_holders() -> Self {
        let mut story = Self::coding();
        let first = story.appointment((0..6).zip(3..));
        assert!(matches!(story.propose(0, first.action()), Outcome::Written { .. }));
        story
    }

    fn coding() -> Self {
        let mut story = bucket(RULES_OF_INDEX_2);
        story.change_release(|it| it.env = vec![(COLD_AFTER_VARIABLE.into(), "60".into())]);
        story
    }

    fn change_release(&mut self, change: impl FnOnce(&mut Release)) {
        let mut release = self.state.capture().release;
        change(&mut release);
        assert!(matches!(self.tenant(TenantAction::Release(release.into())), Outcome::Released(_)));
    }

    fn shards(&self) -> Shards {
        self.state.description().shards().unwrap()
    }

    fn appointment(&self, slots: impl IntoIterator<Item = (u8, usize)>) -> Appointment {
        let (hosts, policy) = (fixture::hosts(12), Shards::policy(self.state.policy(), GIB));
        let grant =
            |host: &Host| host.grant(Shards::purpose(self.state.cell()), Role::Learn, self.state.tenant_id(), &policy);
        let candidates = slots.into_iter().map(|(slot, host)| (slot, hosts[host].candidate(), grant(&hosts[host])));
        Appointment::new(self.shards().numbered, candidates.collect())
    }

    fn propose(&mut self, host: usize, action: HostAction) -> Outcome {
        let report = HostReport { cell: self.state.cell(), line: 1, action };
        self.apply(Command::Report(Signed::seal(&fixture::hosts(12)[host].keys, &report)))
    }

    fn find(&mut self, voters: &[usize], change: impl Fn(&mut ShardReport)) {
        for voter in voters {
            let mut shards = self.shards();
            let report = shards.reports.entry(self.host(*voter).node()).or_default();
            report.serial += 1;
            change(report);
            let action = HostAction::Annotate { key: Shards::KEY.into(), expected: 0, value: codec::encode(&shards) };
            assert!(matches!(self.propose(*voter, action), Outcome::Written { .. }));
        }
    }

    fn holders(&self) -> Vec<u64> {
        self.shards().holders.iter().map(|it| it.number).collect()
    }

    /// The GiB of each running meter.
    fn paid(&self) -> Vec<u64> {
        let meters = self.state.account().unwrap().meters.values();
        let running = meters.filter(|it| it.stopped.is_none() && it.tariff.item == Shards::ITEM);
        running.map(|it| it.tariff.resources.disk_bytes / GIB).collect()
    }
}

#[test]
fn only_six_distinct_operators_with_their_own_grants_become_holders() {
    type Spoil = fn(&Story, &mut Appointment);
    let cases: [(Spoil, Code); 7] = [
        (|_, it| _ = it.candidates.pop(), Code::Conflict),
        (|_, it| it.after = 1, Code::Conflict),
        (|_, it| it.candidates[5].0 = 0, Code::Conflict),
        (|_, it| it.candidates[5].0 = 6, Code::Conflict),
        (|story, it| it.candidates[5] = story.appointment([(5, 3)]).candidates.remove(0), Code::Unplaceable),
        (|story, it| it.candidates[5].2 = fixture::hosts(9)[8].grant_to(&story.state, Role::Learn), Code::Unauthorised),
        (
            |_, it| {
                let mut forged = it.candidates[5].2.envelope().clone();
                forged.signature = it.candidates[4].2.envelope().signature;
                it.candidates[5].2 = forged.into();
            },
            Code::Unauthorised,
        ),
    ];
    let mut story = Story::coding();
    for (spoil, code) in cases {
        let mut appointment = story.appointment((0..6).zip(3..));
        spoil(&story, &mut appointment);
        definite(&refusal(story.propose(0, appointment.action())), code);
    }
    let mut plain = bucket(RULES_OF_INDEX_2);
    definite(&refusal(plain.propose(0, plain.appointment((0..6).zip(3..)).action())), Code::Conflict);
}

#[test]
fn one_voter_can_neither_replace_a_holder_nor_raise_the_bill() {
    let mut story = Story::with_holders();
    story.find(&[1, 2], |it| it.slot_bytes = 2 * GIB);
    story.find(&[0], |it| {
        (it.slot_bytes, it.fewest, it.faults) = (99 * GIB, Some(0), [(1, HolderFault::Altered)].into());
    });
    definite(&refusal(story.propose(0, story.appointment([(0, 9)]).action())), Code::Conflict);
    definite(&refusal(story.propose(3, story.appointment([(0, 9)]).action())), Code::Unauthorised);
    assert_eq!((story.paid(), story.shards().fewest(&story.state.voter_nodes())), (vec![2; 6], None));
}

#[test]
fn a_faulty_holder_goes_unpaid_and_stays_until_its_successor_is_complete() {
    let mut story = Story::with_holders();
    story.find(&[0, 1], |it| (it.slot_bytes, it.faults) = (GIB, [(2, HolderFault::Missing)].into()));
    assert_eq!(story.paid().len(), 5);
    definite(&refusal(story.propose(1, story.appointment([(1, 3)]).action())), Code::Unplaceable);
    story.propose(1, story.appointment([(1, 9)]).action());
    assert_eq!((story.holders(), story.paid().len()), (vec![1, 2, 3, 4, 5, 6, 7], 5));

    story.find(&[0, 1], |it| _ = it.faults.insert(7, HolderFault::Full));
    story.propose(1, story.appointment([(1, 10)]).action());
    story.find(&[0], |it| _ = it.complete.insert(8));
    assert_eq!(story.holders(), [1, 2, 3, 4, 5, 6, 8]);
    story.find(&[2], |it| (it.slot_bytes, it.complete) = (GIB, [8].into()));
    assert_eq!((story.holders(), story.paid().len()), (vec![1, 3, 4, 5, 6, 8], 6));
    assert_eq!(story.shards().dismissed, [fixture::hosts(5)[4].node()]);

    let Answer::Ledger(Some(ledger)) = story.state.answer(&Query::Ledger) else { unreachable!() };
    let tenures = ledger.0.replicas.iter().filter(|it| it.holder.site.0.ends_with(Location::OF_SHARDS));
    let ended: Vec<_> = tenures.clone().filter(|it| it.until.is_some()).map(|it| &it.holder.operator[..]).collect();
    assert_eq!((tenures.count(), ended), (8, vec!["operator 5", "operator 10"]));
}

#[test]
fn a_holder_outside_the_new_home_needs_no_report_to_be_replaced() {
    let mut story = Story::with_holders();
    story.change_release(|it| it.policy.home = ["FR", "DE", "BE", "NL"].map(fixture::law).into());
    assert_eq!(story.shards().vacancies(&story.state.voter_nodes(), story.state.policy()), [1]);
    definite(&refusal(story.propose(0, story.appointment([(1, 9)]).action())), Code::Unplaceable);
    assert!(matches!(story.propose(0, story.appointment([(1, 10)]).action()), Outcome::Written { .. }));
}

#[test]
fn holders_are_released_once_every_voter_has_its_data_back() {
    let mut story = Story::with_holders();
    story.find(&[0, 1, 2], |it| it.released = Some(2));
    story.change_release(|it| it.env.clear());
    story.find(&[0, 1], |it| it.released = Some(3));
    assert_eq!(story.holders().len(), 6);
    story.find(&[2], |it| it.released = Some(3));
    assert_eq!(story.shards(), Shards { numbered: 6, ..Shards::default() });
}
