//! Finds who answers for a hostname: its tenant, its billing hoster and the operators that host it.

use std::collections::BTreeMap;

use bocage_formats::fill;
use bocage_protocol::{
    app::contract::hold,
    cell::Description,
    command::Command,
    id::{NodeId, OperatorId, TenantId},
    refusal::{Code, Refusal},
};
use bocage_task::blocking;
use futures::future::{OptionFuture, join_all};
use minicbor::{Decode, Encode};

use super::{Contracts, peers::Call};
use crate::settings::Hosting;

pub use bocage_api::contracts::{Contact, Whois};

/// Hosting operators that one lookup lists.
const LISTED_MAX: usize = 64;

/// An operator, one of its nodes and its name.
type Party = (OperatorId, (NodeId, String));

#[derive(Default, Encode, Decode)]
pub(super) struct Parties {
    #[n(0)]
    hoster: Option<Party>,
    #[n(1)]
    may_hold: bool,
    #[n(2)]
    is_held: bool,
    #[n(3)]
    pub(super) operators: BTreeMap<OperatorId, (NodeId, String)>,
}

impl Contracts {
    /// With `is_brief`, it only finds the app.
    pub(crate) async fn whois(&self, host: &str, is_brief: bool) -> Result<Whois, Refusal> {
        let apps = &self.host.apps;
        if apps.node.table().route(host).is_none() {
            apps.ask(Command::Resolve { host: host.into() }).await?;
        }
        let route = apps.node.table().route(host).cloned();
        let route =
            route.ok_or_else(|| Refusal::definite(Code::NotFound, format!("no app serves {host} in this mesh")))?;
        let app = self.apps_of(route.tenant).await?.into_iter().find(|it| it.cell == route.cell && !is_brief);
        let call = Call::Parties(route.cell);
        let parties = OptionFuture::from(app.as_ref().map(|app| self.call_app::<Parties>(app, &call))).await.flatten();
        let (complete, Parties { hoster, may_hold, is_held, operators }) =
            (parties.is_some(), parties.unwrap_or_default());
        let (billing_hoster, operators) = tokio::join!(
            OptionFuture::from(hoster.map(|it| self.contact(it))),
            join_all(operators.into_iter().take(LISTED_MAX).map(|it| self.contact(it)))
        );
        Ok(fill!(Whois {
            app: route.app,
            cell: route.cell,
            tenant_id: route.tenant,
            complete,
            billing_hoster,
            may_hold,
            held: is_held,
            operators,
        }))
    }

    /// Rejects a hold that no app would obey. An unreachable app may.
    pub(super) async fn check_hold(&self, tenant: TenantId, name: Option<&str>) -> Result<(), Refusal> {
        let mut problem = name.map(|name| (Code::NotFound, format!("tenant {} has no app {name:?}", tenant.short())));
        for app in self.apps_of(tenant).await? {
            if name.is_some_and(|name| name != app.app) {
                continue;
            }
            let why = match self.call_app::<Parties>(&app, &Call::Parties(app.cell)).await {
                Some(Parties { hoster: None, .. }) => "it has no billing hoster".into(),
                Some(Parties { hoster: Some((operator, (_, name))), .. }) if operator != self.billing.operator => {
                    format!("only its billing hoster {name:?} can")
                }
                Some(Parties { may_hold: false, .. }) => "its invite did not allow holds".into(),
                _ => return Ok(()),
            };
            let advice = "To stop it on your own node: bocage node refuse";
            problem = Some((Code::Unauthorised, format!("cannot hold {}: {why}. {advice}", app.app)));
        }
        problem.map_or(Ok(()), |(code, detail)| Err(Refusal::definite(code, detail)))
    }

    pub(super) fn parties(&self, app: &Description) -> Parties {
        let members = app.members.iter().map(|it| (it.operator, (it.node, it.operator_name.clone())));
        Parties {
            hoster: app.account().and_then(|it| it.hoster.clone()).map(|it| (it.operator_id, (it.node, it.operator))),
            may_hold: app.account().is_some_and(|it| it.clauses().may_hold),
            is_held: hold(app, self.host.directives.of(app).as_ref()).is_some(),
            operators: members
                .chain(app.leases.iter().map(|it| (it.operator, (it.node, it.operator_name.clone()))))
                .collect(),
        }
    }

    async fn contact(&self, (operator_id, (node, operator)): Party) -> Contact {
        let (legal_name, email) = self.call(node, &Call::Contact).await.unwrap_or_default();
        fill!(Contact { operator, operator_id, legal_name, email })
    }

    pub(super) async fn own_contact(&self) -> (String, String) {
        let folder = self.host.folder.clone();
        let seller = blocking(move || Hosting::read(&folder).unwrap_or_default().billing).await;
        (seller.name, seller.email)
    }
}
