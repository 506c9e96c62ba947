//! `bocage whois`: who answers for a hostname.

use bocage_api::contracts::Contact;
use bocage_client::{
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes::explain_old_node,
    whose::Whose,
};
use clap::Args;

use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Whois {
    /// Hostname or URL, as in an abuse report
    host: String,
    #[command(flatten)]
    whose: Whose,
}

impl Whois {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let found = look_up(&self.whose.control(at)?, &self.host, false).await?;
        at.say.result(&found, shown);
        if found.complete {
            return Ok(());
        }
        Err(Failure::explained(Exit::Partial, "incomplete", "the app's nodes are unreachable or too old")
            .next("to stop it on your own node: bocage node refuse"))
    }
}

#[cfg_attr(not(feature = "node"), expect(dead_code, reason = "only hosters' commands use it"))]
pub(super) async fn find_app(control: &Control, typed: &str) -> Result<bocage_api::contracts::Whois, Failure> {
    look_up(control, typed, true).await
}

async fn look_up(control: &Control, typed: &str, is_brief: bool) -> Result<bocage_api::contracts::Whois, Failure> {
    let host = hostname(typed).ok_or_else(|| {
        Failure::new(Exit::Usage, "hostname", format!("{typed:?} contains no hostname"))
            .next("pass one such as shop.example.org")
    })?;
    control.get(&format!("/v1/whois/{host}?brief={is_brief}")).await.map_err(|failure| match failure.exit {
        Exit::NotFound => failure.next("check the spelling, and that the name points at this mesh"),
        _ => explain_old_node(failure),
    })
}

/// Abuse reports write `hxxps://shop[.]example`, so that nobody follows the link.
fn hostname(typed: &str) -> Option<String> {
    let text = typed.trim().trim_matches(['<', '>']).replace("[.]", ".").replace("[:]", ":");
    let rest = text.split_once("://").filter(|(scheme, _)| !scheme.contains('.')).map_or(&text[..], |it| it.1);
    Some(reqwest::Url::parse(&format!("http://{rest}")).ok()?.domain()?.trim_end_matches('.').to_owned())
}

fn shown(found: &bocage_api::contracts::Whois) -> String {
    let contact = |it: &Contact| {
        [&it.operator[..], &it.legal_name, &it.email]
            .into_iter()
            .filter(|it| !it.is_empty())
            .collect::<Vec<_>>()
            .join(", ")
    };
    let mut lines =
        vec![("App", format!("{} ({})", found.app, found.cell.short())), ("Tenant", found.tenant_id.to_string())];
    if let Some(hoster) = &found.billing_hoster {
        let hold = match (found.held, found.may_hold) {
            (true, _) => "in force",
            (false, true) => "the billing hoster can hold it",
            (false, false) => "not allowed by the invite",
        };
        lines.extend([("Billing hoster", contact(hoster)), ("Hold", hold.into())]);
    } else {
        let why = if found.complete {
            "none, so each operator has to refuse it"
        } else {
            "unknown: the app's nodes did not answer"
        };
        lines.push(("Billing hoster", why.into()));
    }
    lines.extend(found.operators.iter().map(|it| ("Hosted by", contact(it))));
    say::fields(&lines)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_hostname_is_found_in_what_abuse_reports_write() {
        for typed in [
            " Shop.Example. ",
            "hxxps://shop[.]example/a",
            "<https://bank.example@shop.example:8443/>",
            "shop.example/?to=http://b.example",
        ] {
            assert_eq!(super::hostname(typed).as_deref(), Some("shop.example"), "{typed}");
        }
        assert_eq!(super::hostname("bücher.example").as_deref(), Some("xn--bcher-kva.example"));
        assert_eq!(["", "a b", "192.0.2.1"].map(super::hostname), [None, None, None]);
    }
}
