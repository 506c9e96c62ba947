//! How hostnames and their certificates are shown.

use std::fmt::Write as _;

use bocage_api::{
    domains::{Domain, Domains, proof_token},
    time::wall,
};
use bocage_dns::PROOF_LABEL;
use bocage_protocol::id::TenantId;
use serde::Serialize;

use crate::say;

pub(crate) fn table(domains: &[Domain]) -> String {
    let mut text = say::table(["HOSTNAME", "DNS", "CERTIFICATE"], domains.iter().map(row));
    for domain in domains {
        let Some(problem) = &domain.problem else { continue };
        let _ = writeln!(text, "\n{}: {}", say::red(&domain.name), say::printable(problem));
        if let Some(retry) = domain.retry_ms {
            let failures = say::counted(domain.failures as usize, "failed attempt");
            let _ = writeln!(text, "After {failures}, the next is at {}.", say::time(retry));
        }
    }
    text
}

pub(super) fn in_full(all: &Domains) -> String {
    let accounts: Vec<_> = all.accounts.iter().map(|uri| format!("\nACME account, for CAA: {uri}")).collect();
    table(&all.domains) + &say::printable(&say::lines(&accounts))
}

fn row(domain: &Domain) -> [String; 3] {
    let unicode = bocage_dns::display(&domain.name);
    let name = if unicode == domain.name { unicode } else { format!("{unicode} ({})", domain.name) };
    let dns = match domain.proven {
        _ if domain.taken => "taken by another app",
        _ if !domain.custom => "mesh zone",
        Some(true) => "proven",
        Some(false) => "not proven",
        None => "unchecked",
    };
    let certificate = match &domain.certificate {
        Some(it) if it.expires_ms <= wall().0 => format!("expired {}", say::time(it.expires_ms)),
        Some(it) => {
            let state = if domain.failures > 0 { ", renewal failing" } else { "" };
            format!("{} ({}), until {}{state}", say::printable(&it.issuer), it.source, say::time(it.expires_ms))
        }
        None if domain.automatic && domain.problem.is_none() => "pending".to_owned(),
        None => "none".to_owned(),
    };
    [name, dns.to_owned(), certificate]
}

/// The result of a check, with the records that are still needed.
#[derive(Serialize)]
pub(super) struct Checked {
    #[serde(flatten)]
    pub(super) all: Domains,
    records: Vec<Record>,
}

#[derive(Serialize)]
struct Record {
    name: String,
    r#type: &'static str,
    value: String,
}

impl Checked {
    /// `host` is the app's own hostname.
    pub(super) fn of(all: Domains, host: &str, tenant: TenantId) -> Self {
        let token = proof_token(host.split('.').next().unwrap_or_default(), tenant);
        let mut records = Vec::new();
        for Domain { name, proven, addresses, .. } in all.domains.iter().filter(|domain| domain.custom) {
            if *proven != Some(true) || !addresses.iter().any(|address| all.edges.contains(address)) {
                records.push(Record { name: name.clone(), r#type: "CNAME", value: format!("{host}.") });
            }
            if *proven != Some(true) {
                records.push(Record { name: format!("{PROOF_LABEL}.{name}"), r#type: "TXT", value: token.clone() });
            }
        }
        Self { all, records }
    }

    pub(super) fn text(&self) -> String {
        let state = table(&self.all.domains);
        if self.records.is_empty() {
            return state;
        }
        let rows = self.records.iter().map(|it| [it.name.clone(), it.r#type.to_owned(), it.value.clone()]);
        let edges =
            if self.all.edges.is_empty() { "the mesh's public edges".to_owned() } else { self.all.edges.join(", ") };
        format!(
            "{state}\nCreate these DNS records:\n\n{}\nA CNAME record is enough by itself. An apex domain cannot have \
             one: it needs the TXT record,\nand an ALIAS record or address records for {edges}.\n",
            say::table(["NAME", "TYPE", "VALUE"], rows),
        )
    }
}
