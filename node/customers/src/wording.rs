//! The text of mails about an account, and of the conditions.

use std::time::Duration;

use bocage_protocol::time::Timestamp;

use crate::{
    Details, State,
    customer::{Customer, Invite},
    mail::{Audience, Text},
    provider::{Config, Contract},
};

/// The tenant may have transferred some or all of its apps to another hoster.
const APPS: &str = "The apps that we bill you for";
const EXPORT: &str = "You can export your data with `bocage export --all`.";

/// It contains nothing that the visitor typed, so that it cannot carry a message to a stranger.
pub(crate) fn confirmation(config: &Config, link: &str) -> Text {
    let body = format!(
        "This address was entered on the sign-up page of {}. To continue, open this link within a day:\n\n{link}\n\n\
         If that was not you, ignore this mail.",
        config.seller.name
    );
    Text { audience: Audience::Visitor, ..Text::new("Confirm your email address", body) }
}

pub(crate) fn application(customer: &Customer) -> Text {
    let (id, Details { name, street, postcode, city, country, vat_id, email }) = (&customer.id, &customer.details);
    let body = format!(
        "Name: {name}\nAddress: {street}, {postcode} {city}, {country}\nVAT ID: {vat_id}\nEmail: {email}\n\n\
         Run `bocage customers approve {id}` or `bocage customers reject {id}`."
    );
    Text { audience: Audience::Hoster, ..Text::new("A sign-up is waiting for approval", body) }
}

pub(crate) fn invite(config: &Config, invite: &Invite) -> Text {
    let body = format!(
        "Your account is ready. {}\n\nThen run this before {}:\n\nbocage login {}\n\n\
         It works for one key, so keep it private. Your key stays on your computer, and we cannot recover it.\n\n- {}",
        installation(config),
        time(invite.expires),
        invite.text,
        conditions(config, invite.is_trial).join("\n- ")
    );
    Text::new("Your invite", body)
}

fn installation(config: &Config) -> String {
    if let Some(command) = config.customers.install_command() {
        return format!("Install the bocage command on your computer. On Windows, run this in Git Bash.\n\n{command}");
    }
    match &config.customers.download[..] {
        "" => "Install the bocage command on your computer. If you need a copy, reply to this mail.".into(),
        url => format!("Install the bocage command on your computer, from {url}"),
    }
}

/// For a customer who has not logged in.
pub(crate) fn closed(state: State, reason: Option<&str>) -> Text {
    let subject =
        if state == State::Rejected { "Your sign-up was declined".into() } else { format!("Your account is {state}") };
    Text::new(&subject, format!("{subject}. Any invite that you received no longer works.{}", because(reason)))
}

pub(crate) fn contract(contract: &Contract, now: Timestamp) -> Text {
    let (subject, body) = match (contract.suspension_ms.map(Timestamp), contract.deletion_ms.map(Timestamp)) {
        (_, Some(deletion)) if deletion <= now => (
            "Your account is closed",
            format!("The time for exports ended on {}. {APPS} are being deleted.", time(deletion)),
        ),
        (stop, Some(deletion)) => {
            let stop = stop.filter(|it| *it > now).map_or("are stopped".into(), |it| format!("stop on {}", time(it)));
            let deletion = time(deletion);
            let body = format!("{APPS} {stop}. They and all their data will be deleted on {deletion}. {EXPORT}");
            ("Your contract is terminated", body)
        }
        (Some(stop), None) if stop > now => {
            ("Notice of suspension", format!("{APPS} will stop on {}. Your data is kept. {EXPORT}", time(stop)))
        }
        (Some(_), None) => ("Your account is suspended", format!("{APPS} are stopped. Your data is kept. {EXPORT}")),
        (None, None) => ("Your account is active again", "We have lifted the suspension of your account.".into()),
    };
    Text::new(subject, body + &because(contract.reason.as_deref()))
}

fn because(reason: Option<&str>) -> String {
    reason.map(|it| format!("\n\nReason: {}", bocage_billing::text::plain(it))).unwrap_or_default()
}

/// What an invite states, as sentences.
pub(crate) fn conditions(config: &Config, is_trial: bool) -> Vec<String> {
    let (trial, margin) = (config.customers.trial(), f64::from(config.clauses.margin_basis_points) / 100.0);
    let mut all = vec![
        format!("You pay the prices of the operators that run your apps, plus our margin of {margin}% and any VAT."),
        match config.seller.notice {
            Duration::ZERO => "We may suspend your apps without notice.".into(),
            notice => format!("We give {} of notice before we suspend your apps.", period(notice)),
        },
        if config.clauses.may_hold {
            "We may hold an app without notice, for example after abuse. It stops, and its data is kept.".into()
        } else {
            "We have no right to hold an app across the mesh.".into()
        },
    ];
    let lead = Some(Duration::from_millis(config.clauses.operator_notice_ms)).filter(|it| !it.is_zero());
    all.extend(lead.map(|it| format!("A new operator is announced {} before it may hold your data.", period(it))));
    all.extend(is_trial.then(|| {
        format!(
            "You start with a trial quota of {}, with up to {} of memory and {} of disk per app. \
             Use is billed as usual.",
            counted(trial.apps.into(), "app"),
            size(trial.memory_bytes),
            size(trial.disk_bytes)
        )
    }));
    all
}

pub(crate) fn time(time: Timestamp) -> String {
    let time = i64::try_from(time.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.unwrap_or(jiff::Timestamp::MAX).strftime("%F at %R UTC").to_string()
}

fn period(time: Duration) -> String {
    let mut units = [(86_400, "day"), (3_600, "hour"), (60, "minute")].into_iter();
    let (seconds, unit) = units.find(|it| time.as_secs().is_multiple_of(it.0)).unwrap_or((1, "second"));
    counted(time.as_secs() / seconds, unit)
}

fn size(bytes: u64) -> String {
    let mut units = [(1 << 30, "GiB"), (1_000_000_000, "GB"), (1 << 20, "MiB")].into_iter();
    let (size, unit) = units.find(|it| bytes.is_multiple_of(it.0)).unwrap_or((1_000_000, "MB"));
    format!("{} {unit}", bytes / size)
}

pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
