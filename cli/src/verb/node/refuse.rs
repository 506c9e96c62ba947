//! `bocage node refuse`: stops one node from running, forwarding and resolving an app.

use bocage_client::{
    control::Repeat,
    failure::Failure,
    invocation::Invocation,
    old_nodes::explain_old_node,
    whose::{Whose, is_id},
};
use bocage_node::hoster::Refused;
use bocage_protocol::id::TenantId;
use clap::Args;
use serde_json::json;

use super::hosted::{Hosted, only};
use crate::{
    say::{self, Results as _},
    verb::whois,
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage node refuse https://login.example.org/bank --reason 'phishing, report 4711'
  bocage node refuse shop --undo")]
pub(crate) struct Refuse {
    /// Hostname or URL of any app in the mesh, or a name or cell ID from `bocage node apps`
    app: String,
    /// Reason, signed by your node and shown to the tenant
    #[arg(long, value_name = "TEXT", required_unless_present = "undo")]
    reason: Option<String>,
    /// Serve the app again
    #[arg(long, conflicts_with = "reason")]
    undo: bool,
    #[command(flatten)]
    whose: Whose,
}

impl Refuse {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let control = self.whose.control(at)?;
        let (tenant, app) = if self.app.contains('.') {
            whois::find_app(&control, &self.app).await.map(|it| (it.tenant_id, it.app))?
        } else {
            self.find(&Hosted::load(&self.whose, at).await?)?
        };
        let body = json!(Refused::new(tenant, app.clone(), self.reason)).to_string();
        control.post("/v1/node/refusals", body.into(), Repeat::Safely).await.map_err(explain_old_node)?;
        let name = format!("{} of tenant {}", say::printable(&app), tenant.short());
        let text = if self.undo {
            format!("This node no longer refuses {name}.")
        } else {
            format!("This node has stopped running, forwarding and resolving {name}. Other nodes still serve it.")
        };
        at.say.done(&json!({ "app": app, "tenant_id": tenant, "refused": !self.undo }), text);
        Ok(())
    }

    fn find(&self, hosted: &Hosted) -> Result<(TenantId, String), Failure> {
        let path = |(tenant, app): &(TenantId, String)| format!("{tenant}/{app}");
        let here =
            hosted.apps.iter().filter_map(|it| Some((&it.cell[..], (it.tenant_id.parse().ok()?, it.app.clone()))));
        let refused: Vec<_> = hosted
            .conditions
            .refused
            .iter()
            .flat_map(|(tenant, apps)| apps.keys().map(|app| (*tenant, app.clone())))
            .collect();
        let known =
            here.filter(|(_, it)| !self.undo || refused.contains(it)).chain(refused.iter().map(|it| ("", it.clone())));
        let found: std::collections::BTreeSet<_> = known
            .filter(|(cell, it)| it.1 == self.app || path(it) == self.app || is_id(cell, &self.app))
            .map(|it| it.1)
            .collect();
        only(found.into_iter().collect(), if self.undo { "refused app" } else { "app" }, &self.app, path)
    }
}
