//! The billing part of a cell's replicated state, and the reports that change it.

use std::collections::BTreeMap;

use bocage_base::{
    id::{MeshId, NodeId, TenantId},
    resources::{Currency, Money},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use super::{
    Amount, Attestation, Attested, BillingHoster, Line, Mandate, Month, Statement, StatementId, Tariff, Voter,
};
use crate::cell::{Description, data::DataBug};

/// Stopped meters of one app. Beyond it a statement is due, which drops them.
const STOPPED_METERS_MAX: usize = 128;
/// All meters of one app. Further use is not billed until the next statement.
const METERS_MAX: usize = 2_048;

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Action {
    /// Starts the meters.
    #[n(0)]
    Open,
    #[n(1)]
    Read(#[n(0)] Reading),
    /// Asks for a statement now.
    #[n(2)]
    Request,
    /// Drafts a statement that is due, without waiting for the remaining voters' readings.
    #[n(3)]
    Draft,
    #[n(4)]
    Sign(#[n(0)] Attestation),
    /// Any node may relay the tenant's terms.
    #[n(5)]
    Agree(#[n(0)] Mandate),
    /// From the billing hoster's node: gives notice of a suspension, or lifts it if there is no reason.
    #[n(6)]
    Suspend {
        /// Must rise, so that an old order cannot be replayed.
        #[n(0)]
        serial: u64,
        #[n(1)]
        reason: Option<String>,
    },
}

/// One voter's view of all meters.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Reading {
    #[n(0)]
    pub vote: Vote,
    /// Each meter's total time, so a repeated or lost reading does no harm.
    #[n(1)]
    pub totals_ms: BTreeMap<u64, u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Vote {
    /// A higher round than the account's asks the other voters for their readings.
    #[n(0)]
    pub round: u64,
    #[n(1)]
    pub wall: Timestamp,
    /// By this voter's clock, the statement's period is over.
    #[n(2)]
    pub is_due: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Meter {
    #[n(0)]
    pub tariff: Tariff,
    /// The round in which it stopped.
    #[n(1)]
    pub stopped: Option<u64>,
    /// In the order of [`Account::voters`].
    #[n(2)]
    pub reported_ms: Vec<u64>,
    /// The most that a quorum has reported.
    #[n(3)]
    pub accrued_ms: u64,
    /// The part of that in signed statements.
    #[n(4)]
    pub stated_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Suspension {
    #[n(0)]
    pub reason: String,
    #[n(1)]
    pub from: Timestamp,
    /// Once it is in force: the `min` and `max` to restore.
    #[n(2)]
    pub scale: Option<(u32, u32)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Account {
    #[n(0)]
    pub mesh: MeshId,
    /// The next statement, and the start of its period.
    #[n(1)]
    pub next: StatementId,
    #[n(2)]
    pub since: Timestamp,
    #[n(3)]
    pub round: u64,
    #[n(4)]
    pub voters: Vec<(Voter, Vote)>,
    #[n(5)]
    pub meters: BTreeMap<u64, Meter>,
    /// The highest meter number so far.
    #[n(6)]
    pub numbered: u64,
    #[n(7)]
    pub is_requested: bool,
    /// Requested statements on the day of `since`.
    #[n(8)]
    pub requests: u32,
    /// The app was deleted, so the next draft is the last.
    #[n(9)]
    pub is_ending: bool,
    #[n(10)]
    pub is_closed: bool,
    /// The statement that is being signed, and the round of its readings.
    #[n(11)]
    pub draft: Option<(Attested, u64)>,
    /// The newest signed statement. Voters store it before they sign the next.
    #[n(12)]
    pub last: Option<(StatementId, Attested)>,
    /// The sum of the statements of this month.
    #[n(13)]
    pub stated_micros: BTreeMap<Currency, u64>,
    #[n(14)]
    pub mandate: Option<Mandate>,
    #[n(15)]
    pub budget: Option<Money>,
    #[n(16)]
    pub hoster: Option<BillingHoster>,
    #[n(17)]
    pub suspension: Option<Suspension>,
    #[n(18)]
    pub suspension_serial: u64,
}

impl Account {
    /// The next statement, with these totals for its meters.
    pub fn statement(
        &self,
        tenant: TenantId,
        app: &str,
        until: Timestamp,
        total_ms: impl Fn(u64, &Meter) -> u64,
    ) -> Statement {
        let lines = self.meters.iter().map(|(number, meter)| {
            let (earlier_ms, duration_ms) = (meter.stated_ms, total_ms(*number, meter).saturating_sub(meter.stated_ms));
            let amount_micros = meter.tariff.amount(earlier_ms, duration_ms);
            Line { meter: *number, tariff: meter.tariff.clone(), earlier_ms, duration_ms, amount_micros }
        });
        Statement {
            id: self.next,
            mesh: self.mesh,
            tenant,
            app: app.to_owned(),
            from_ms: self.since.min(until),
            until_ms: until,
            is_final: self.is_ending,
            voters: self.voters.iter().map(|(voter, _)| *voter).collect(),
            lines: lines.filter(|line| line.duration_ms > 0).collect(),
            billing_hoster: self.hoster.clone(),
            mandate: self.mandate.clone(),
        }
    }

    /// This month's cost with these totals, and the budget. `None` without a budget.
    pub fn spending(&self, total_ms: impl Fn(u64, &Meter) -> u64) -> Option<(u64, Amount)> {
        let budget = Amount::from(self.budget?);
        let stated = self.stated_micros.get(&budget.currency).copied().unwrap_or(0);
        let open = self.meters.iter().filter(|(_, it)| it.tariff.currency == budget.currency);
        let open =
            open.map(|(number, it)| it.tariff.amount(it.stated_ms, total_ms(*number, it).saturating_sub(it.stated_ms)));
        Some((open.fold(stated, u64::saturating_add), budget))
    }

    #[must_use]
    pub fn is_over_budget(&self) -> bool {
        self.spending(|_, meter| meter.accrued_ms).is_some_and(|(spent, budget)| spent >= budget.micros)
    }

    /// The node's index in [`Self::voters`].
    #[must_use]
    pub fn seat(&self, node: NodeId) -> Option<usize> {
        self.voters.iter().position(|(voter, _)| voter.node == node)
    }

    /// Whether a statement can be drafted from the readings of this round.
    #[must_use]
    pub fn is_due(&self) -> bool {
        let is_over = self.votes().filter(|vote| vote.is_due).count() > self.voters.len() / 2;
        let is_full = self.meters.values().filter(|meter| meter.stopped.is_some()).count() > STOPPED_METERS_MAX;
        self.draft.is_none() && self.clock().is_some() && (self.is_requested || self.is_ending || is_over || is_full)
    }

    /// The latest wall time that a quorum reached in this round.
    pub(in crate::cell) fn clock(&self) -> Option<Timestamp> {
        vouched(self.votes().map(|vote| vote.wall).collect(), self.voters.len())
    }

    pub(in crate::cell) fn votes(&self) -> impl Iterator<Item = &Vote> {
        self.voters.iter().map(|(_, vote)| vote).filter(|vote| vote.round == self.round && vote.round > 0)
    }

    pub(in crate::cell) const fn start_round(&mut self) {
        self.round = self.round.saturating_add(1);
    }

    pub(in crate::cell) fn read(&mut self, seat: usize, reading: &Reading) {
        self.round = self.round.max(reading.vote.round);
        self.voters[seat].1 = reading.vote;
        for (number, total_ms) in &reading.totals_ms {
            let Some(meter) = self.meters.get_mut(number) else { continue };
            meter.reported_ms.resize(self.voters.len(), 0);
            meter.reported_ms[seat] = *total_ms;
            let voters = if DataBug::LongestTime.is_planted() { 1 } else { self.voters.len() };
            meter.accrued_ms = meter.accrued_ms.max(vouched(meter.reported_ms.clone(), voters).unwrap_or(0));
        }
    }

    /// Discards the readings and signatures of a different set of voters.
    pub(in crate::cell) fn set_voters(&mut self, voters: &[Voter]) {
        if self.voters.iter().map(|(voter, _)| voter).ne(voters) {
            self.voters = voters.iter().map(|voter| (*voter, Vote::default())).collect();
            self.meters.values_mut().for_each(|meter| meter.reported_ms.clear());
            self.is_requested |= self.draft.take().is_some();
        }
    }

    /// Runs a meter for each of these, and stops the others.
    pub(in crate::cell) fn set_tariffs(&mut self, tariffs: Vec<Tariff>) {
        let mut wanted: BTreeMap<_, _> = tariffs.into_iter().map(|it| ((it.node, it.item.clone()), it)).collect();
        for meter in self.meters.values_mut() {
            let key = (meter.tariff.node, meter.tariff.item.clone());
            if wanted.get(&key) == Some(&meter.tariff) {
                wanted.remove(&key);
                meter.stopped = None;
            } else {
                meter.stopped.get_or_insert(self.round);
            }
        }
        for tariff in wanted.into_values().take(METERS_MAX.saturating_sub(self.meters.len())) {
            self.numbered = self.numbered.saturating_add(1);
            self.meters.insert(
                self.numbered,
                Meter { tariff, stopped: None, reported_ms: Vec::new(), accrued_ms: 0, stated_ms: 0 },
            );
        }
    }

    pub(in crate::cell) fn sign(&mut self, attestation: Attestation) -> Result<(), String> {
        let unsigned = self.draft.as_mut().filter(|(draft, _)| !draft.is_signed_by(attestation.signer()));
        let (draft, _) = unsigned.ok_or("no statement needs this signature")?;
        let statement = draft.open()?;
        attestation.verify(&draft.payload, &statement)?;
        draft.attestations.push(attestation);
        if let Some((signed, round)) =
            self.draft.take_if(|(draft, _)| draft.attestations.len() > statement.voters.len() / 2)
        {
            self.book(&statement, round);
            self.last = Some((statement.id, signed));
        }
        Ok(())
    }

    fn book(&mut self, statement: &Statement, round: u64) {
        for line in &statement.lines {
            self.meters.entry(line.meter).and_modify(|it| it.stated_ms = it.stated_ms.saturating_add(line.duration_ms));
            let sum = self.stated_micros.entry(line.tariff.currency).or_default();
            *sum = sum.saturating_add(line.amount_micros);
        }
        self.meters.retain(|_, it| it.stopped.is_none_or(|stopped| stopped >= round) || it.accrued_ms > it.stated_ms);
        self.voters.iter_mut().for_each(|(_, vote)| vote.is_due = false);
        self.next.number = self.next.number.saturating_add(1);
        self.is_closed = statement.is_final;
        self.start_period(statement.until_ms);
    }

    pub(in crate::cell) fn start_period(&mut self, since: Timestamp) {
        const DAY_MS: u64 = 86_400_000;
        if Month::of(since) != Month::of(self.since) {
            self.stated_micros.clear();
        }
        if since.0 / DAY_MS != self.since.0 / DAY_MS {
            self.requests = 0;
        }
        self.since = since;
    }
}

/// The highest value that a quorum of `voters` has reached. No minority can raise it.
pub(in crate::cell) fn vouched<T: Ord>(mut values: Vec<T>, voters: usize) -> Option<T> {
    values.sort_unstable();
    values.into_iter().nth_back(voters / 2)
}

impl Description {
    /// `None` until the app is metered, and for nodes outside the app.
    #[must_use]
    pub fn account(&self) -> Option<&Account> {
        self.hosting.as_ref()?.account.as_deref()
    }
}
