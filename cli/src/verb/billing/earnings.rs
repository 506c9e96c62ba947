//! `bocage earnings`: what an operator has earned from each app.

use std::process::ExitCode;

use bocage_client::{
    billing::books::{Books, earning_node, parse_id},
    failure::Failure,
    invocation::Invocation,
    whose::Whose,
};
use clap::Args;

use super::{forecast::MainApps, view::View};
use crate::say;

#[derive(Debug, Args)]
pub(crate) struct Earnings {
    #[command(flatten)]
    view: View,
    #[command(flatten)]
    whose: Whose,
}

impl Earnings {
    pub(crate) async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let mut books = Books::of_operator(earning_node(&self.whose, at).await?, self.view.period.0).await?;
        let node = books.control.status().await?;
        self.view.sign(&mut books).await?;
        at.say.step(format!("Earnings of {}:", say::printable(&node.operator)));
        let ledger = std::mem::take(&mut books.fetched);
        self.view.show(&books, ledger, Some(parse_id(&node.operator_id)?), &MainApps::new())
    }
}
