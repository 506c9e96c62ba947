//! `bocage keys resolve`: an operator answers for what its node said twice.
use std::path::PathBuf;

use bocage_api::{keyfile::Kind, time::wall};
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::{
    identity::{Ruled, Ruling, Signed},
    record::KeyWord,
};
use clap::Args;
use serde_json::json;

use super::{control, folder_around, lineage_of, load_kind, ruling, subject::Subject};
use crate::say::Results as _;

#[derive(Debug, Args)]
#[command(after_help = "Example:
  bocage keys resolve NODE --operator-key operator.key")]
pub(crate) struct Resolve {
    /// Node ID or ID prefix
    node_id: String,
    /// Operator key file
    #[arg(long, value_name = "FILE")]
    operator_key: PathBuf,
}

impl Resolve {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let key = load_kind(&self.operator_key, Kind::Operator)?;
        let lineage = lineage_of(&key, &self.operator_key)?;
        let operator = lineage.genesis.operator();
        let control = control(at, folder_around(&self.operator_key).as_deref(), &key)?;
        let status = control.status().await?;
        let Subject { node, .. } = Subject::find(&self.node_id, &lineage.genesis, Some(&status))?;
        let Some(contradiction) = status.keys.contradicted.iter().find(|one| one.node_id == node.to_string()) else {
            return Err(Failure::new(Exit::NotFound, "not-found", "no equivocation proof found for that node")
                .next("list known equivocations: bocage node status"));
        };
        let before = ruling(&control, operator, node).await?;
        let resolved = contradiction.version.max(before.resolved);
        let statement = Ruling { operator, node, below: before.below, resolved, made: wall() };
        let signed = Signed::seal(&key.keys, &statement);
        control.tell(&KeyWord::Ruling(Ruled { lineage, signed })).await?;
        let said = json!({ "node_id": node, "operator": operator, "resolved": resolved });
        at.say.done(&said, format!("Node {} can receive voters and leases again.", node.short()));
        Ok(())
    }
}
