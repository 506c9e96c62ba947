//! The steps of `bocage node leave` that concern customers and money.

use bocage_api::billing::Suspended;
use bocage_client::{
    billing::books::Books,
    control::{self, Control},
    failure::Failure,
    invocation::Invocation,
};
use bocage_node::contracts::{Contract, Order};
use http::Method;

use crate::say;

pub(super) const MONEY: &str = "Then invoice your customers (bocage invoice) and settle with the other hosters (bocage \
    settle).";

pub(super) async fn customers(control: &Control) -> Result<Vec<Contract>, Failure> {
    control.get("/v1/contracts").await
}

/// Tells each customer's apps that their billing hoster leaves. Returns how many apps it still bills.
pub(super) async fn announce(control: &Control, at: &Invocation, customers: &[Contract]) -> Result<usize, Failure> {
    let (order, mut billed) = (serde_json::to_vec(&Order::Leave).expect("it is plain JSON"), 0);
    for Contract { tenant_id, .. } in customers {
        let answer = control.call(Method::POST, &format!("/v1/contracts/{tenant_id}"), order.clone().into()).await?;
        let Suspended { applied, unreachable, .. } = control::read(&answer)?;
        billed += applied.len() + unreachable.len();
        if !applied.is_empty() {
            at.say.step(format!("told tenant {}: {}", tenant_id.short(), say::printable(&applied.join(", "))));
        }
        if !unreachable.is_empty() {
            let apps = say::printable(&unreachable.join(", "));
            say::warning(format!("tenant {} was not reached ({apps}): write to them", tenant_id.short()));
        }
    }
    Ok(billed)
}

/// Has every app sign for its use until now, so that this node holds all that it has earned.
pub(super) async fn close_books(control: Control) -> Result<(), Failure> {
    Books::of_operator(control, None).await?.sign(|_| true).await
}
