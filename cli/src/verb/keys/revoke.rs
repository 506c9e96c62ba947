//! `bocage keys revoke`: an operator throws one of its nodes out of the mesh.
use std::path::PathBuf;

use bocage_node::{keyfile::Kind, settings::wall};
use bocage_protocol::{
    identity::{FOR_EVER, Ruled, Ruling, Signed},
    record::KeyWord,
};
use clap::Args;
use serde_json::json;

use super::{control, folder_around, lineage_of, load_kind, ruling, subject::Subject};
use crate::{failure::Failure, invocation::Invocation};

#[derive(Debug, Args)]
#[command(after_help = "Example:
  bocage keys revoke NODE --operator-key operator.key")]
pub(crate) struct Revoke {
    /// Which node: its id, or how that begins
    node_id: String,
    /// The operator's key file
    #[arg(long, value_name = "FILE")]
    operator_key: PathBuf,
    /// Void only certificates of a lower serial, so that the node may go on with a later one: bocage node renew says its serial [default: all, for ever]
    #[arg(long, value_name = "SERIAL")]
    below: Option<u64>,
}

impl Revoke {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let key = load_kind(&self.operator_key, Kind::Operator)?;
        let lineage = lineage_of(&key, &self.operator_key)?;
        let operator = lineage.genesis.operator();
        let control = control(at, folder_around(&self.operator_key).as_deref(), &key)?;
        // Another's node need not tell him how it fares, and takes his word all the same.
        let status = control.status().await.ok();
        let Subject { node, is_known } = Subject::find(&self.node_id, &lineage.genesis, status.as_ref())?;
        if !is_known {
            let name = &lineage.genesis.name;
            at.say.step(format!(
                "warning: the node asked has no link to that one: this counts only if it is a node of {name}"
            ));
        }
        let before = ruling(&control, operator, node).await?;
        let below = self.below.unwrap_or(FOR_EVER).max(before.below);
        let statement = Ruling { operator, node, below, resolved: before.resolved, made: wall() };
        let signed = Signed::seal(&key.keys, &statement);
        control.tell(&KeyWord::Ruling(Ruled { lineage, signed })).await?;
        let short = node.short();
        let what = if below == FOR_EVER {
            format!(
                "Node {short} is revoked: its key counts nowhere any more.\n  the mesh is told; cells move what it held \
                 elsewhere\n  a new node in its place:  bocage node init"
            )
        } else {
            format!(
                "Certificates of node {short} below serial {below} are void.\n  the mesh is told; if it has no later one \
                 yet:  bocage node renew"
            )
        };
        at.say.done(&json!({ "node_id": node, "operator": operator, "below": below }), what);
        Ok(())
    }
}
