//! Nets what billing hosters owe the operators that hosted their tenants.
//!
//! Netting is bilateral, because two hosters hold all statements between them but nobody holds all of the mesh's.

use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    cell::billing::{Amount, Month, StatementId},
    codec,
    id::{ContentHash, OperatorId},
    resources::Currency,
};
use serde::{Deserialize, Serialize};

use crate::{Error, Ledger, add, text, unify};

const VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settlement {
    pub version: u32,
    pub period: Month,
    pub currency: Option<Currency>,
    pub transfers: Vec<Transfer>,
    pub statements: BTreeSet<StatementId>,
    /// Those of `statements` that an earlier settlement lacked.
    pub late: BTreeSet<StatementId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    pub from: String,
    pub to: String,
    pub amount_micros: u64,
    /// What `to` owed `from`, already subtracted.
    pub offset_micros: u64,
    /// Equal for both hosters if they used the same statements.
    pub digest: ContentHash,
    pub from_id: OperatorId,
    pub to_id: OperatorId,
}

impl Settlement {
    /// Settles a month, and the statements that were missing from the `previous` settlements.
    pub fn new(ledger: &Ledger, period: Month, previous: &[Self], only: Option<Currency>) -> Result<Self, Error> {
        let (first, mut currency) = (first_month(period, previous)?, only);
        previous.iter().filter_map(|it| it.currency).try_for_each(|it| unify(&mut currency, it))?;
        let (mut statements, mut late) = (BTreeSet::new(), BTreeSet::new());
        let mut pairs = BTreeMap::<_, ([u64; 2], BTreeSet<ContentHash>)>::new();
        for entry in ledger.entries().filter(|it| (first..=period).contains(&it.statement.month())) {
            let statement = &entry.statement;
            let is_open = previous.iter().all(|it| !it.statements.contains(&statement.id));
            let Some(hoster) = statement.billing_hoster.as_ref().filter(|_| is_open) else { continue };
            for line in statement.lines.iter().filter(|line| only.is_none_or(|it| it == line.tariff.currency)) {
                let (debtor, creditor) = (hoster.operator_id, line.tariff.operator_id);
                if debtor == creditor {
                    continue;
                }
                unify(&mut currency, line.tariff.currency)?;
                let mut pair = [(debtor, &hoster.operator), (creditor, &line.tariff.operator)];
                pair.sort_unstable();
                let (owed, hashes) = pairs.entry(pair).or_default();
                add(&mut owed[usize::from(debtor > creditor)], line.amount_micros)?;
                hashes.insert(ContentHash::of(&entry.signed.payload));
                statements.insert(statement.id);
                late.extend((statement.month() < period).then_some(statement.id));
            }
        }
        let transfers = pairs.into_iter().map(|(pair, (owed, hashes))| {
            let (from, to) = if owed[0] >= owed[1] { (0, 1) } else { (1, 0) };
            Transfer {
                from: pair[from].1.clone(),
                to: pair[to].1.clone(),
                amount_micros: owed[from] - owed[to],
                offset_micros: owed[to],
                digest: ContentHash::of(&codec::encode(&hashes)),
                from_id: pair[from].0,
                to_id: pair[to].0,
            }
        });
        Ok(Self { version: VERSION, period, currency, transfers: transfers.collect(), statements, late })
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let parsed = bocage_protocol::text::decode(bytes).and_then(|text| Ok(serde_json::from_str::<Self>(&text)?));
        match parsed {
            Ok(it) if it.version == VERSION => Ok(it),
            Ok(it) => Err(Error::Invalid(format!("the settlement has version {}, not {VERSION}", it.version))),
            Err(error) => Err(Error::Invalid(format!("not the output of `bocage settle -o json`: {error}"))),
        }
    }

    #[must_use]
    pub fn to_csv(&self) -> String {
        let rows = self.transfers.iter().cloned().zip(self.currency.into_iter().cycle()).map(|(it, currency)| {
            [
                self.period.to_string(),
                it.from,
                it.to,
                it.amount_micros.to_string(),
                Amount { micros: it.amount_micros, currency }.decimal(6),
                currency.to_string(),
                it.from_id.to_string(),
                it.to_id.to_string(),
            ]
        });
        text::csv(["period", "from", "to", "amount_micros", "amount", "currency", "from_id", "to_id"], rows)
    }
}

/// With a gap, a late statement that the missing month settled would be paid again.
fn first_month(period: Month, previous: &[Settlement]) -> Result<Month, Error> {
    previous.iter().try_fold(period, |later, _| match later.previous() {
        month if previous.iter().any(|it| it.period == month) => Ok(month),
        month => Err(Error::Invalid(format!(
            "previous settlements must be of the months just before {period}, but {month} is missing"
        ))),
    })
}
