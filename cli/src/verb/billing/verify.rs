//! `bocage bill verify FILE`: checks exported statements offline.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use bocage_billing::{Entry, Ledger, Report, Selection, text::plain};
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::{cell::billing::Amount, quantity, resources::Currency};
use clap::Args;
use serde_json::json;

use crate::say::{self, Format};

#[derive(Debug, Args)]
pub(super) struct Verify {
    /// Files from `bocage bill --export` or `bocage earnings --export`
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Also accept statements whose voters the tenant has not confirmed
    #[arg(long)]
    allow_unconfirmed: bool,
    /// Add only amounts in this currency
    #[arg(long, value_name = "CODE", value_parser = quantity::currency)]
    currency: Option<Currency>,
}

impl Verify {
    pub(super) fn run(self, at: &Invocation) -> Result<(), Failure> {
        let ledger = super::read_statements(&self.files, Ledger::insert)?;
        let report = Report::new(&ledger, &[], Selection { operator: None, currency: self.currency })?;
        if let Some(app) = ledger.unconfirmed().first().filter(|_| !self.allow_unconfirmed) {
            let what = format!(
                "statements of {app:?} have valid signatures, but from voters that its tenant has not confirmed"
            );
            return Err(Failure::new(Exit::Failed, "unconfirmed", what)
                .next("pass --allow-unconfirmed, and compare the signers with `bocage operator list`"));
        }
        for (a, b) in ledger.statements().zip(ledger.statements().skip(1)) {
            if a.id.series == b.id.series && b.id.number - a.id.number > 1 {
                say::warning(format!(
                    "the statements of {:?} between {} and {} are missing",
                    a.app, a.id.number, b.id.number
                ));
            }
        }
        let signers: BTreeMap<_, _> = ledger.entries().flat_map(Entry::signers).collect();
        let count = ledger.entries().len();
        match at.say.format {
            Format::Csv => say::to_stdout(&report.to_csv()),
            Format::Json => {
                let mut value = json!(report);
                (value["statements"], value["signers"]) = (json!(count), json!(signers));
                value["margin_micros"] = json!(report.margin_micros());
                say::json(&value);
            }
            Format::Table => {
                let total = report
                    .currency
                    .map(|currency| format!(", {} in total", Amount { micros: report.total_micros, currency }));
                let mut lines = vec![say::counted(count, "valid statement") + &total.unwrap_or_default()];
                lines
                    .extend(ledger.statements().map(|it| format!("for tenant {}", it.tenant)).collect::<BTreeSet<_>>());
                lines.extend(signers.iter().map(|(id, name)| format!("signed by  {id} ({})", plain(name))));
                say::to_stdout(&say::lines(&lines));
            }
        }
        Ok(())
    }
}
