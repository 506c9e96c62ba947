//! `bocage customers list`, and how one customer is shown.

use bocage_client::{control::Control, failure::Failure, invocation::Invocation};
use bocage_customers::CustomerView;

use crate::say::{self, Results as _};

pub(super) async fn run(control: &Control, at: &Invocation) -> Result<(), Failure> {
    let mut customers = all(control).await?;
    customers.sort_by_key(|it| it.created_ms);
    at.say.result(&customers, |customers| {
        if customers.is_empty() {
            return "No customers yet. Add one: bocage customers add --help\n".into();
        }
        let row = |it: &CustomerView| {
            let tenant = it.tenant.map(|it| say::short(&it.to_string())).unwrap_or_default();
            [&it.id, &state(it), &it.details.name, &it.details.email, &tenant].map(|it| say::printable(it))
        };
        say::table(["ID", "STATE", "NAME", "EMAIL", "TENANT"], customers.iter().map(row))
    });
    for (id, error) in customers.iter().filter_map(|it| Some((&it.id, it.mail_error.as_ref()?))) {
        say::warning(say::printable(&format!("mail to {id} failed: {error}")));
    }
    Ok(())
}

pub(super) async fn all(control: &Control) -> Result<Vec<CustomerView>, Failure> {
    let mut all = Vec::<CustomerView>::new();
    loop {
        let after = all.last().map_or("", |it| &it.id);
        let page: Vec<CustomerView> = control.get(&format!("/v1/customers?after={after}")).await?;
        if page.is_empty() {
            return Ok(all);
        }
        all.extend(page);
    }
}

pub(super) fn described(customer: &CustomerView) -> String {
    let (details, contract) = (&customer.details, &customer.contract);
    let address = [&details.street, &details.postcode, &details.city, &details.country].map(String::as_str);
    let terms = customer.terms.as_ref().zip(customer.terms_accepted_ms);
    let rows = [
        ("ID", Some(customer.id.clone())),
        ("State", Some(state(customer))),
        ("Reason", contract.reason.clone()),
        ("Suspension", contract.suspension_ms.map(say::time)),
        ("Deletion", contract.deletion_ms.map(say::time)),
        ("Name", Some(details.name.clone())),
        ("Address", Some(address.into_iter().filter(|it| !it.is_empty()).collect::<Vec<_>>().join(", "))),
        ("VAT ID", Some(details.vat_id.clone())),
        ("Email", Some(details.email.clone())),
        ("Mail error", customer.mail_error.clone()),
        ("Terms", terms.map(|(url, at)| format!("{url}, accepted {}", say::time(at)))),
        ("Tenant", customer.tenant.map(|it| it.to_string())),
        ("Expires", customer.invite_expires_ms.map(say::time)),
        ("Invite", customer.invite.clone()),
    ];
    let rows = rows.into_iter().filter_map(|(label, value)| Some((label, value.filter(|it| !it.is_empty())?)));
    say::fields(&rows.collect::<Vec<_>>())
}

fn state(customer: &CustomerView) -> String {
    format!("{}{}", customer.state, if customer.contract.is_trial { " (trial)" } else { "" })
}
