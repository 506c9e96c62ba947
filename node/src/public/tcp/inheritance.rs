//! Gives an app the ports of a deleted app of the same tenant and name, as it gets that app's hostnames.

use std::io;

use bocage_protocol::{
    app::internal::{Inherited, inherit_ports, port_holders},
    cell::Description,
    id::CellId,
};
use futures::future::join_all;

use crate::public::{Public, survey::Call};

impl Public {
    /// Asks this node and its peers, because the ledger that has a port may be on any node.
    pub(super) async fn inherited_ports(&self, app: &Description, endpoints: &[String]) -> io::Result<Inherited> {
        let ask =
            |node| async move { self.call::<Inherited>(node, &Call::Inherit(app.cell, endpoints.to_vec())).await };
        let answers = join_all(self.claimants().await?.into_iter().map(ask)).await;
        let mut inherited: Inherited = answers.into_iter().flatten().flatten().collect();
        inherited.extend(self.pass_ports_on(app.cell, endpoints).await?);
        Ok(inherited)
    }

    /// It reads both apps from their leaders, so no node can have a port moved to another tenant or name.
    pub(in crate::public) async fn pass_ports_on(&self, heir: CellId, endpoints: &[String]) -> io::Result<Inherited> {
        let (apps, ledger) = (&self.host.apps, self.read_ledger().await?);
        if ledger.apps().is_empty() {
            return Ok(Inherited::new());
        }
        let Some(heir) = apps.current(heir).await else { return Ok(Inherited::new()) };
        let cells = port_holders(&ledger, heir.tenant);
        let others = cells.into_iter().filter(|cell| *cell != heir.cell).map(|cell| apps.current(cell));
        let others: Vec<_> = join_all(others).await.into_iter().flatten().collect();
        self.change_ledger(|ledger| inherit_ports(ledger, &heir, &others, endpoints)).await
    }
}
