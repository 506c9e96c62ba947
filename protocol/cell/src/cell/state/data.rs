//! Applies instances' writes, which their nodes sign under their leases, each batch exactly once.
use std::collections::BTreeSet;

use bocage_base::{
    planted::{self, Planted},
    refusal::Code,
};
use bocage_membership::identity::{PublicKey, Signed};

use super::{Effects, RESPONSES_STORE, RULES_OF_GROUPS, RULES_OF_HTTP, Refusal, State, keys, no};
use crate::cell::{DataBatch, DataGroup, GROUP_BATCHES_MAX, OVERWRITTEN, Outcome, Write};

impl State {
    pub(super) fn data(&mut self, index: u64, signed: &Signed<DataBatch>) -> Result<Effects, Refusal> {
        let batch = signed.open().map_err(|_| no(Code::Invalid, "a batch of writes cannot be read"))?;
        self.batch(index, signed.key(), &batch).map(Effects::quiet)
    }

    pub(super) fn group(&mut self, index: u64, signed: &Signed<DataGroup>) -> Result<Effects, Refusal> {
        if self.rules < RULES_OF_GROUPS {
            return Err(no(Code::Unsupported, "some of the app's voters are too old for write groups"));
        }
        let group = signed.open().map_err(|_| no(Code::Invalid, "a group of writes cannot be read"))?;
        let ops: BTreeSet<_> = group.batches.iter().map(|(op, _)| (op.session, op.seq)).collect();
        if ops.len() != group.batches.len() || ops.len() > GROUP_BATCHES_MAX {
            return Err(no(
                Code::Invalid,
                format!("a group has at most {GROUP_BATCHES_MAX} batches, with distinct ops"),
            ));
        }
        let batches: Vec<_> = group.into_batches().collect();
        let apply = |batch| self.batch(index, signed.key(), batch).unwrap_or_else(Outcome::Refused);
        let mut outcomes: Vec<_> = batches.iter().map(apply).collect();
        self.mark_overwritten(index, &batches, &mut outcomes);
        Ok(Effects::quiet(Outcome::Group(outcomes)))
    }

    /// A batch that was applied before returns its stored outcome, even if its lease has ended since.
    fn batch(&mut self, index: u64, signer: PublicKey, batch: &DataBatch) -> Result<Outcome, Refusal> {
        if batch.cell != self.cell {
            return Err(no(Code::Unauthorised, "the batch was signed for another cell"));
        }
        if let Some(outcome) =
            self.data_sessions.recall(batch.op, None)?.filter(|_| !planted::has(Planted::LostSession))
        {
            return Ok(outcome.clone());
        }
        self.on_this_line(batch.line)?;
        if batch.writer != self.writer {
            let detail = format!("writer {} is fenced: the cell's is {}", batch.writer, self.writer);
            return Err(no(Code::Fenced, detail));
        }
        self.leases.may_write(batch.instance, batch.generation, signer)?;
        let outcome = match &batch.writes[..] {
            [Write::Swap { store, key, expected, value }]
                if store == RESPONSES_STORE && self.rules >= RULES_OF_HTTP =>
            {
                self.responses.get_or_insert_default().swap(key, *expected, value.clone(), index, self.time)
            }
            writes => self.write(index, writes),
        };
        let outcome = outcome.unwrap_or_else(Outcome::Refused);
        self.data_sessions.remember(batch.op, None, outcome.clone(), self.time);
        Ok(outcome)
    }

    /// All writes of an entry share its index as their version, so only the last writer of a key may be given it.
    fn mark_overwritten(&mut self, index: u64, batches: &[DataBatch], outcomes: &mut [Outcome]) {
        let mut later = BTreeSet::new();
        for (batch, outcome) in batches.iter().zip(outcomes).rev() {
            if let Outcome::Written { version, .. } = outcome
                && *version == index
            {
                if batch.writes.iter().any(|write| later.contains(&keys::place(write))) {
                    *version |= OVERWRITTEN;
                    self.data_sessions.amend(batch.op, *version);
                }
                later.extend(batch.writes.iter().map(keys::place));
            }
        }
    }
}
