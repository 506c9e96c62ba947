//! An app's billing terms, and the statements that a tenant or an operator holds.

pub mod terms;
pub mod books;

use bocage_api::billing::Standing;
use bocage_billing::{Error, Ledger, text::plain};
use bocage_protocol::cell::billing::Amount;

use crate::{
    failure::{Exit, Failure},
    say,
};

/// The share of a budget, in percent, from which it warns.
const BUDGET_WARNING: u128 = 80;

/// Warns of a budget that is nearly used, and of a suspension.
pub fn warn(app: &str, standing: &Standing) {
    let app = plain(app);
    if let Some(budget) = &standing.budget
        && let Ok(currency) = budget.currency.parse()
        && u128::from(budget.spent_micros) * 100 >= u128::from(budget.limit_micros) * BUDGET_WARNING
    {
        let [spent, limit] = [budget.spent_micros, budget.limit_micros].map(|micros| Amount { micros, currency });
        let effect = if spent.micros >= limit.micros { "cannot grow" } else { "will stop growing at the limit" };
        say::warning(format!(
            "{app} has used {spent} of its monthly budget of {limit}, and {effect}: bocage budget {app} AMOUNT"
        ));
    }
    if let Some(notice) = &standing.suspension {
        let (hoster, from) = (plain(standing.billing_hoster.as_deref().unwrap_or_default()), say::time(notice.from_ms));
        let state = if notice.in_force { "has suspended" } else { "will suspend" };
        say::warning(format!(
            "{hoster} {state} {app} from {from}: {}. Its data stays available: bocage export {app}",
            plain(&notice.reason)
        ));
    }
}

/// Counts what a tier has spent towards its main app's budget.
pub fn add_tier(main: &mut Standing, tier: &Standing) {
    if let (Some(whole), Some(part)) = (&mut main.budget, &tier.budget)
        && whole.currency == part.currency
    {
        whole.spent_micros = whole.spent_micros.saturating_add(part.spent_micros);
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let code = match error {
            Error::Invalid(_) | Error::Overflow => "invalid",
            Error::Duplicated(_) => "duplicated",
            Error::Replayed(..) => "replayed",
            Error::MixedCurrencies(..) => "mixed-currencies",
            Error::Io(..) => "io",
        };
        Self::new(Exit::Failed, code, plain(&error.to_string()))
    }
}

pub fn warn_of_left_out(count: usize) {
    if count > 0 {
        let statements = say::counted(count, "unconfirmed statement");
        say::warning(format!("left out {statements}, whose signers may not be the app's voters"));
    }
}

pub fn shed_excess(ledger: &mut Ledger) {
    let count = ledger.shed_excess();
    if count > 0 {
        say::warning(format!("left out {} with amounts or times too large to add", say::counted(count, "statement")));
    }
}
