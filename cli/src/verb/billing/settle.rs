//! `bocage settle`: what hosters owe each other for a month.

use std::{collections::BTreeSet, path::PathBuf};

use bocage_api::time::wall;
use bocage_billing::{Settlement, text::plain};
use bocage_client::{
    billing::books::{Books, earning_node},
    failure::Failure,
    invocation::Invocation,
    whose::Whose,
};
use bocage_protocol::{
    cell::billing::{Amount, Month},
    quantity,
    resources::Currency,
};
use clap::Args;

use super::view;
use crate::say::{self, Format, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage settle --period 2027-01 -o json > 2027-01.json
  bocage settle --period 2027-02 --previous 2027-01.json
  bocage settle mine.json theirs.json --period last")]
pub(crate) struct Settle {
    /// Exported statements, which may overlap [default: those on your node]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Month in UTC, such as 2027-01, or `current` or `last`
    #[arg(long, alias = "month", default_value = "current", value_name = "MONTH", value_parser = view::month)]
    period: Month,
    /// JSON output for an earlier month, whose late statements then roll forward (repeatable)
    #[arg(long, value_name = "FILE")]
    previous: Vec<PathBuf>,
    /// Include only amounts in this currency
    #[arg(long, value_name = "CODE", value_parser = quantity::currency)]
    currency: Option<Currency>,
    /// Also count the files' statements whose voters the tenant has not confirmed
    #[arg(long, requires = "files")]
    allow_unconfirmed: bool,
    #[command(flatten)]
    whose: Whose,
}

impl Settle {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let previous =
            self.previous.iter().map(|path| super::read(path, Settlement::parse)).collect::<Result<Vec<_>, _>>()?;
        let mut ledger = if self.files.is_empty() {
            Books::of_operator(earning_node(&self.whose, at).await?, previous.is_empty().then_some(self.period))
                .await?
                .fetched
        } else {
            // Without a node, nothing shows that two signers are two members of the mesh.
            let mut left_out = BTreeSet::new();
            let ledger = super::read_statements(&self.files, |ledger, entry| {
                if self.allow_unconfirmed || entry.is_confirmed() {
                    return ledger.merge(entry);
                }
                left_out.insert(entry.statement.id);
                Ok(())
            })?;
            bocage_client::billing::warn_of_left_out(left_out.len());
            ledger
        };
        bocage_client::billing::shed_excess(&mut ledger);
        let settlement = Settlement::new(&ledger, self.period, &previous, self.currency)?;
        ledger.retain(|it| settlement.statements.contains(&it.id));
        super::warn_of_unconfirmed(&ledger);
        if self.period >= Month::of(wall()) {
            at.say.step(format!("{} is not over, so more statements will follow.", self.period));
        }
        at.say.result(&settlement, if at.say.format == Format::Csv { Settlement::to_csv } else { table });
        Ok(())
    }
}

fn table(Settlement { period, currency, transfers, statements, late, .. }: &Settlement) -> String {
    let Some(currency) = currency.filter(|_| !transfers.is_empty()) else {
        return format!(
            "Nothing to settle for {period}: no signed statement is of a tenant that another operator invited.\n"
        );
    };
    let rows = transfers.iter().map(|it| {
        let [owed, offset, due] = [it.amount_micros + it.offset_micros, it.offset_micros, it.amount_micros]
            .map(|micros| Amount { micros, currency }.to_string());
        [plain(&it.from), plain(&it.to), owed, offset, due, it.digest.short()]
    });
    let table = say::table(["FROM", "TO", "OWES", "IS OWED", "AFTER OFFSETTING", "DIGEST"], rows);
    format!(
        "{table}\n{period}: {}, {} rolled forward, before VAT\n",
        say::counted(statements.len(), "statement"),
        late.len()
    )
}

#[cfg(test)]
mod tests {
    use bocage_billing::fixture::{ledger, statement};
    use bocage_protocol::cell::fixture::hosts;

    use super::*;

    #[test]
    fn the_column_after_offsetting_shows_what_is_due() {
        let hosts = hosts(2);
        let ledger = ledger(&[statement("shop", 0, &hosts, hosts.first())], &hosts);
        let text = table(&Settlement::new(&ledger, "2027-01".parse().unwrap(), &[], None).unwrap());
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            words.contains("OWES IS OWED AFTER OFFSETTING") && words.contains("0.48 EUR 0.00 EUR 0.48 EUR"),
            "{text}"
        );
    }
}
