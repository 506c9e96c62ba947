//! `bocage tenant list`: the contracts of a billing hoster.

use bocage_api::time::wall;
use bocage_client::{
    control::Control, failure::Failure, invocation::Invocation, old_nodes::explain_old_node, whose::Whose,
};
use bocage_node::contracts::Contract;
use clap::Args;

use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    whose: Whose,
}

impl List {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let row = |it: &Contract| {
            let holds: Vec<_> = it.holds.keys().map(|app| if app == "*" { "all apps" } else { app }).collect();
            [it.tenant_id.short(), state(it), holds.join(", ")]
        };
        let all = contracts(&self.whose.control(at)?).await?;
        at.say.result(&all, |all| say::table(["TENANT", "STATE", "HELD"], all.iter().map(row)));
        Ok(())
    }
}

pub(super) async fn contracts(control: &Control) -> Result<Vec<Contract>, Failure> {
    control.get("/v1/contracts").await.map_err(explain_old_node)
}

fn state(contract: &Contract) -> String {
    match (contract.deletion_ms, &contract.suspension) {
        (Some(at), _) if at <= wall().0 => "terminated".into(),
        (Some(at), _) => format!("apps are deleted from {}", say::time(at)),
        (None, Some(notice)) if notice.in_force => "suspended".into(),
        (None, Some(notice)) => format!("suspension from {}", say::time(notice.from_ms)),
        (None, None) => if contract.is_trial { "trial" } else { "active" }.into(),
    }
}
