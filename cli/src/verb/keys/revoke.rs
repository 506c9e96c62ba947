//! `bocage keys revoke`: an operator throws one of its nodes out of the mesh.
use std::path::PathBuf;

use bocage_api::{keyfile::Kind, time::wall};
use bocage_client::{failure::Failure, invocation::Invocation};
use bocage_protocol::{
    identity::{FOR_EVER, Ruled, Ruling, Signed},
    record::KeyWord,
};
use clap::Args;
use serde_json::json;

use super::{control, folder_around, lineage_of, load_kind, ruling, subject::Subject};
use crate::say::Results as _;

#[derive(Debug, Args)]
#[command(after_help = "Example:
  bocage keys revoke NODE --operator-key operator.key")]
pub(crate) struct Revoke {
    /// Node ID or ID prefix
    node_id: String,
    /// Operator key file
    #[arg(long, value_name = "FILE")]
    operator_key: PathBuf,
    /// Revoke only certificates below this serial, as printed by `bocage node renew` [default: all, permanently]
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
                "warning: cannot verify the owner of an unconnected node; the revocation applies only if it belongs \
                 to {name}"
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
                "Node {short} is revoked permanently.\n  The revocation is published, and its workloads will move to \
                 other nodes.\n  To create a replacement: bocage node init"
            )
        } else {
            format!(
                "Certificates of node {short} below serial {below} are revoked.\n  The revocation is published. If \
                 the node has no newer certificate, run: bocage node renew"
            )
        };
        at.say.done(&json!({ "node_id": node, "operator": operator, "below": below }), what);
        Ok(())
    }
}
