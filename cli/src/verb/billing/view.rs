//! The flags and output that `bill` and `earnings` share.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    path::PathBuf,
    process::ExitCode,
    str::FromStr,
};

use bocage_api::{durable, time::wall};
use bocage_billing::{
    Ledger, Report, Row, Selection, file, margin,
    text::{percent, plain},
};
use bocage_client::{
    billing::books::Books,
    failure::{Exit, Failure},
};
use bocage_protocol::{
    cell::billing::{Amount, Month, Statement},
    id::OperatorId,
    quantity,
    resources::Currency,
};
use clap::Args;
use serde_json::json;

use super::forecast::{self, MainApps};
use crate::say::{self, Format};

#[derive(Debug, Args)]
pub(super) struct View {
    /// Month in UTC, such as 2027-01, or `current`, `last` or `all`
    #[arg(long, alias = "month", default_value = "current", value_name = "MONTH")]
    pub(super) period: Period,
    /// First have the voters sign a statement for the use until now
    #[arg(long)]
    sign: bool,
    /// Write the signed statements to a file (implies --sign, except for a past month)
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
    /// Include only amounts in this currency
    #[arg(long, value_name = "CODE", value_parser = quantity::currency)]
    currency: Option<Currency>,
}

/// `None`: all months.
#[derive(Clone, Copy, Debug)]
pub(super) struct Period(pub(super) Option<Month>);

impl FromStr for Period {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.eq_ignore_ascii_case("all") { Ok(Self(None)) } else { month(text).map(|it| Self(Some(it))) }
    }
}

pub(super) fn month(text: &str) -> Result<Month, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "current" => Ok(Month::of(wall())),
        "last" => Ok(Month::of(wall()).previous()),
        text => text.parse(),
    }
}

impl View {
    pub(super) async fn sign(&self, books: &mut Books) -> Result<(), Failure> {
        books.sign(|it| self.sign || (self.export.is_some() && self.includes(it.month()))).await
    }

    fn includes(&self, month: Month) -> bool {
        self.period.0.is_none_or(|period| period == month)
    }

    pub(super) fn show(
        &self,
        books: &Books,
        mut ledger: Ledger,
        operator: Option<OperatorId>,
        mains: &MainApps,
    ) -> Result<ExitCode, Failure> {
        let say = books.control.say;
        ledger.retain(|it| self.includes(it.month()));
        if let Some(path) = &self.export {
            // Renaming would replace a link, a pipe or a device.
            let is_special = path.symlink_metadata().is_ok_and(|it| !it.is_file());
            let text = file::export(&ledger);
            let written = if is_special { std::fs::write(path, text) } else { durable::write(path, text) };
            written.map_err(|error| Failure::io(path.display(), &error))?;
            say.step(format!(
                "Wrote {} to {}.",
                say::counted(ledger.entries().len(), "signed statement"),
                path.display()
            ));
        }
        // Just after a month ends, its last estimate also holds the first use of the next.
        let open = books.estimates.values().map(|it| &it.statement);
        let open: Vec<_> =
            open.filter(|it| self.includes(it.month()) || self.includes(Month::of(it.until_ms))).cloned().collect();
        let report = Report::new(&ledger, &open, Selection { operator, currency: self.currency })?;
        let period = self.period.0.map_or_else(|| "all months".to_owned(), String::from);
        let mut passed_on = operator.map(|it| Report::passed_on(&ledger, &open, it)).transpose()?.unwrap_or_default();
        passed_on.retain(|it| self.currency.is_none() || it.currency == self.currency);
        let is_running_month = self.period.0 == Some(Month::of(wall()));
        let subtotals = forecast::subtotals(&report, if is_running_month { &open } else { &[] }, mains);
        match say.format {
            Format::Table => {
                let mut text = table(&report, &period, operator.is_some());
                text.extend(margin_line(&report, ledger.statements().chain(&open), operator));
                text.extend(operator.is_none().then(|| forecast::text(&report, &subtotals)));
                text.extend(passed_on.iter().filter_map(passed_on_table));
                say::to_stdout(&text);
            }
            Format::Csv => say::to_stdout(&report.to_csv()),
            Format::Json => {
                let mut value = json!(report);
                (value["period"], value["statements"]) = (json!(self.period.0), json!(ledger.entries().len()));
                value["margin_micros"] = json!(report.margin_micros());
                if operator.is_some() {
                    value["passed_on"] = json!(passed_on);
                } else {
                    (value["forecast_micros"], value["subtotals"]) =
                        (json!(forecast::total(&subtotals)), json!(subtotals));
                }
                say::json(&value);
            }
        }
        super::warn_of_unconfirmed(&ledger);
        books.warn();
        if books.problems.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        let what = format!("the report is incomplete for {}", say::counted(books.problems.len(), "app"));
        Err(Failure::explained(Exit::Partial, "incomplete", what).next("see the warnings, and try again later"))
    }
}

fn table(report: &Report, period: &str, for_operator: bool) -> String {
    let Some(currency) = report.currency else { return format!("No use in {period}.\n") };
    let amount = |micros| Amount { micros, currency };
    let width = amount(report.total_micros).decimal(6).len();
    // Leaves out the moment between a requested statement and this report.
    let is_shown = |it: &&Row| !it.estimate || it.amount_micros > 0 || it.duration_ms >= 5_000;
    let rows = report.lines.iter().filter(|it| is_shown(it) || (for_operator && it.item == margin::ITEM)).map(|it| {
        let seconds = it.duration_ms / 1_000;
        let time = format!("{}h {:02}m {:02}s", seconds / 3_600, seconds / 60 % 60, seconds % 60);
        [
            plain(&it.app),
            if for_operator { it.tenant_id.short() } else { plain(&it.operator) },
            plain(&it.item),
            if it.item == margin::ITEM { "-".into() } else { time },
            format!("{:>width$} {currency}", amount(it.amount_micros).decimal(6)),
            if it.estimate { "estimate" } else { "signed" }.to_owned(),
            plain(&it.billed_by),
        ]
    });
    let party = if for_operator { "TENANT" } else { "OPERATOR" };
    let mut text = say::table(["APP", party, "ITEM", "TIME", "AMOUNT", "STATUS", "BILLED BY"], rows);
    let [total, signed, estimated] = [report.total_micros, report.signed_micros, report.estimated_micros].map(amount);
    let _ = writeln!(text, "\ntotal for {period}: {total} before VAT ({signed} signed, {estimated} estimated)");
    text
}

fn margin_line<'a>(
    report: &Report,
    statements: impl Iterator<Item = &'a Statement>,
    operator: Option<OperatorId>,
) -> Option<String> {
    let own =
        statements.filter(|it| operator.is_none() || it.billing_hoster.as_ref().map(|it| it.operator_id) == operator);
    let rates: BTreeSet<_> = own.map(|it| it.clauses().margin_basis_points).filter(|it| *it > 0).collect();
    let rates: Vec<_> = rates.into_iter().map(|it| percent(it) + "%").collect();
    let amount = Amount { micros: report.margin_micros(), currency: report.currency? };
    (!rates.is_empty())
        .then(|| format!("of which margin: {amount} ({} on the operators' prices)\n", rates.join(" or ")))
}

fn passed_on_table(report: &Report) -> Option<String> {
    let currency = report.currency?;
    let mut sums = BTreeMap::<_, u64>::new();
    for row in &report.lines {
        *sums.entry((row.tenant_id, &row.app, &row.operator, row.operator_id)).or_default() += row.amount_micros;
    }
    let rows = sums.into_iter().map(|((tenant, app, operator, _), micros)| {
        [plain(app), tenant.short(), plain(operator), format!("{} {currency}", Amount { micros, currency }.decimal(6))]
    });
    let (table, total) =
        (say::table(["APP", "TENANT", "OPERATOR", "AMOUNT"], rows), Amount { micros: report.total_micros, currency });
    Some(format!("\nYou also invoice your tenants for {total}, which you owe to other operators:\n{table}"))
}
