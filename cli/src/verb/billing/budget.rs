//! `bocage budget APP [AMOUNT]`: shows or sets an app's monthly budget.

use bocage_client::{
    authority::Owned,
    billing::{self, terms},
    failure::{Exit, Failure},
    group::Group,
    invocation::Invocation,
};
use bocage_protocol::{cell::billing::Amount, quantity, resources::Money};
use clap::Args;

use crate::say::Results as _;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage budget guestbook 20 EUR
  bocage budget guestbook none

From 80% of the budget, status, deploy and bill warn. At 100% the app stops growing, but keeps running.
A budget counts the operators' prices. Your billing hoster's margin and VAT come on top.")]
pub(crate) struct Budget {
    /// App name
    app: String,
    /// Amount per calendar month, such as 20 EUR, or `none`
    amount: Vec<String>,
}

impl Budget {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let change = (!self.amount.is_empty()).then(|| parse(&self.amount.join(" "))).transpose()?;
        let app = Owned::find(at, &self.app).await?;
        let group = if change.is_some() { Group::of(&app).await? } else { Group::glance(&app).await };
        let tiers: Vec<_> = group.iter().flat_map(|group| &group.tiers).map(|tier| &tier.app).collect();
        if let Some(budget) = change {
            for part in [&app].into_iter().chain(tiers.iter().copied()) {
                terms::amend(part, |terms| terms.budget = budget).await?;
            }
        }
        let mut standing = app.control.app_status(app.cell).await?.billing;
        for tier in tiers {
            billing::add_tier(&mut standing, &tier.control.app_status(tier.cell).await?.billing);
        }
        let amounts = standing.budget.as_ref().and_then(|it| {
            let currency = it.currency.parse().ok()?;
            Some([it.limit_micros, it.spent_micros].map(|micros| Amount { micros, currency }))
        });
        at.say.result(&standing, |_| match amounts {
            Some([limit, spent]) => {
                format!("{limit} a month before margin and VAT, with {spent} used at the last hourly reading\n")
            }
            None => format!("{} has no budget\n", self.app),
        });
        billing::warn(&self.app, &standing);
        Ok(())
    }
}

fn parse(text: &str) -> Result<Option<Money>, Failure> {
    if text.eq_ignore_ascii_case("none") {
        return Ok(None);
    }
    let money = quantity::monthly_price(&format!("{text}/month")).or_else(|_| quantity::monthly_price(text));
    money.map(Some).map_err(|error| Failure::new(Exit::Usage, "budget", error.to_string()))
}
