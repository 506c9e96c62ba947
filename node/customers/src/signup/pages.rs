//! The HTML. The templates escape every value.

use askama::Template;
use axum::{
    http::StatusCode,
    response::{Html, IntoResponse, Response},
};
use bocage_billing::text;
use bocage_protocol::{id::OperatorId, refusal::Refusal, time::Timestamp};
use isocountry::CountryCode;
use serde::Deserialize;

use crate::{Details, customer::Invite, details::Mistakes, provider::Config, settings::Signup, wording};

/// Not every country has postcodes.
const REQUIRED: [&str; 5] = ["name", "street", "city", "country", "email"];
/// The label and autofill token for each of [`Details::fields`].
const LABELS: [(&str, &str); 7] = [
    ("Name or company", "name"),
    ("Street and number", "address-line1"),
    ("Postcode", "postal-code"),
    ("City", "address-level2"),
    ("Country", "country"),
    ("VAT ID (optional)", "on"),
    ("Email", "email"),
];

pub(super) const CHECK_MAIL: Message = Message {
    status: StatusCode::OK,
    title: "Check your email",
    text: "Open the link in our newest mail to continue. It works for a day. We send an address at most three a day.",
};
pub(super) const PENDING: Message = Message {
    status: StatusCode::OK,
    title: "Your sign-up is waiting for approval",
    text: "Your address is confirmed. We will send you our decision by email.",
};
pub(super) const KNOWN: Message = Message {
    status: StatusCode::OK,
    title: "You have already signed up",
    text: "If you need help with your account, reply to our mail.",
};
pub(super) const CLOSED: Message =
    Message { status: StatusCode::NOT_FOUND, title: "Sign-up is closed", text: "Ask the hoster for an invite." };
pub(super) const BAD_LINK: Message = Message {
    status: StatusCode::NOT_FOUND,
    title: "This link does not work",
    text: "It is incomplete, has expired or was replaced. Use the link in our newest mail, or sign up again.",
};
pub(super) const TOO_MANY: Message =
    Message { status: StatusCode::TOO_MANY_REQUESTS, title: "Too many sign-ups", text: "Try again in an hour." };

#[derive(Template)]
#[template(path = "message.html")]
pub(super) struct Message {
    status: StatusCode,
    title: &'static str,
    text: &'static str,
}

impl IntoResponse for Message {
    fn into_response(self) -> Response {
        (self.status, Html(self.to_string())).into_response()
    }
}

/// The cause goes to the log, because it may name files and settings.
impl From<Refusal> for Message {
    fn from(error: Refusal) -> Self {
        tracing::warn!(%error, "the sign-up page failed");
        Self { status: StatusCode::SERVICE_UNAVAILABLE, title: "Sign-up is unavailable", text: "Try again later." }
    }
}

/// The form's contents.
#[derive(Default, Deserialize)]
pub(super) struct Application {
    #[serde(flatten)]
    pub(super) details: Details,
    #[serde(default)]
    terms: String,
    #[serde(skip)]
    mistakes: Mistakes,
}

#[derive(Template)]
#[template(path = "form.html")]
struct FormPage<'a> {
    title: String,
    config: &'a Config,
    conditions: Vec<String>,
    fields: Vec<Field>,
    countries: Vec<(&'static str, &'static str)>,
    has_mistakes: bool,
    accepts_terms: bool,
    is_review: bool,
    needs_approval: bool,
}

struct Field {
    key: &'static str,
    label: &'static str,
    autofill: &'static str,
    value: String,
    is_required: bool,
    mistake: Option<String>,
}

impl Application {
    pub(super) fn of(details: Details) -> Self {
        Self { details, ..Self::default() }
    }

    pub(super) fn validate(&mut self) -> bool {
        self.mistakes = self.details.normalise(&REQUIRED);
        if self.terms != "accepted" {
            self.mistakes.insert("terms", String::new());
        }
        self.mistakes.is_empty()
    }

    pub(super) fn page(mut self, config: &Config, is_review: bool) -> Response {
        let has_mistakes = !self.mistakes.is_empty();
        let fields = self.details.fields().into_iter().zip(LABELS).map(|((key, value), (label, autofill))| Field {
            value: std::mem::take(value),
            is_required: REQUIRED.contains(&key),
            mistake: self.mistakes.remove(key),
            key,
            label,
            autofill,
        });
        let mut countries: Vec<_> = CountryCode::iter().map(|it| (it.name(), it.alpha2())).collect();
        countries.sort_unstable();
        let page = FormPage {
            title: if is_review {
                "Confirm your details".into()
            } else {
                format!("Sign up with {}", config.seller.name)
            },
            conditions: wording::conditions(config, true),
            fields: fields.collect(),
            accepts_terms: self.terms == "accepted",
            needs_approval: config.customers.signup == Signup::Approval,
            config,
            countries,
            has_mistakes,
            is_review,
        };
        let status = if has_mistakes { StatusCode::UNPROCESSABLE_ENTITY } else { StatusCode::OK };
        (status, Html(page.to_string())).into_response()
    }
}

#[derive(Template)]
#[template(path = "invite.html")]
struct InvitePage<'a> {
    title: &'a str,
    name: &'a str,
    invite: &'a str,
    expires: String,
    install: Option<String>,
}

pub(super) fn invite(name: &str, invite: &Invite, install: Option<String>) -> Response {
    let expires = wording::time(invite.expires);
    let page = InvitePage { title: "Your invite", name, invite: &invite.text, expires, install };
    Html(page.to_string()).into_response()
}

#[derive(Template)]
#[template(path = "operators.html")]
struct OperatorsPage {
    title: &'static str,
    operators: Vec<(String, OperatorId, String)>,
}

pub(super) fn operators(all: &[(String, OperatorId, Timestamp)]) -> Response {
    let operators = all.iter().map(|(name, id, since)| (text::plain(name), *id, text::date(*since))).collect();
    Html(OperatorsPage { title: "Operators that may hold your data", operators }.to_string()).into_response()
}
