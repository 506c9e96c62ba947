//! The sign-up page. The form only causes a mail with a link, and its response is the same for known and new addresses.
//! The link shows the form again, because a stranger may have filled it in, and mail scanners open links.

mod limiter;
mod pages;

use std::{net::IpAddr, time::Duration};

use axum::{
    Form, Router,
    extract::Path,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{IntoResponse as _, Response},
    routing::get,
};
use bocage_protocol::{
    refusal::{Code, Refusal},
    time::Timestamp,
};
use serde::{Deserialize, Serialize};

pub(crate) use self::limiter::Limiter;
use self::pages::{Application, Message};
use crate::{
    Customers, Details, State, api::Shared, credential, customer::Customer, provider::Config, random, register::Slot,
    settings::Signup, wording,
};

const LINK_LIFETIME: Duration = Duration::from_hours(24);
/// Links that one mailbox gets until a day has passed without one.
const LINKS_MAX: u32 = 3;
/// Sign-ups that wait for confirmation or approval. At the limit the page takes no more.
const WAITING_MAX: usize = 5_000;

/// The newest link that was mailed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Confirmation {
    digest: String,
    sent: Timestamp,
    count: u32,
}

impl Confirmation {
    pub(crate) fn has_expired(&self, now: Timestamp) -> bool {
        now.since(self.sent) >= LINK_LIFETIME
    }
}

type Page = Result<Response, Message>;
/// The customer's id and the secret.
type Link = Path<(String, String)>;

pub(crate) fn routes() -> Router {
    let style = ([(header::CONTENT_TYPE, "text/css")], include_str!("../../templates/style.css"));
    Router::new()
        .route("/", get(blank).post(apply))
        .route("/confirm/{id}/{secret}", get(review).post(confirm))
        .route("/operators", get(operators))
        .route("/style.css", get(style))
        .route("/favicon.ico", get(StatusCode::NO_CONTENT))
}

pub(crate) async fn protect(mut response: Response) -> Response {
    let policy = "default-src 'none'; style-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

async fn operators(customers: Shared) -> Page {
    Ok(pages::operators(&customers.provider.operators().await?))
}

async fn blank(customers: Shared) -> Page {
    Ok(Application::default().page(&customers.signup_config().await?, false))
}

async fn apply(customers: Shared, headers: HeaderMap, Form(mut form): Form<Application>) -> Page {
    let config = customers.signup_config().await?;
    // Another site could spread sign-ups over its visitors' networks, so they must submit the form here themselves.
    let is_foreign = headers.get("sec-fetch-site").is_some_and(|it| it == "cross-site" || it == "same-site");
    if !form.validate() || is_foreign {
        return Ok(form.page(&config, false));
    }
    let client = headers.get("x-real-ip").and_then(|it| it.to_str().ok()?.parse().ok());
    let mut limiter = customers.signups.lock().await;
    if let Err(wait) =
        limiter.admit(client.unwrap_or(IpAddr::from([0; 4])), &config.customers, customers.provider.now())
    {
        return Ok(([(header::RETRY_AFTER, wait.as_secs() + 1)], pages::TOO_MANY).into_response());
    }
    customers.send_link(&config, form.details).await?;
    Ok(pages::CHECK_MAIL.into_response())
}

async fn review(customers: Shared, link: Link) -> Page {
    let (config, (_, customer)) = (customers.signup_config().await?, customers.follow(link).await?);
    Ok(if is_applying(&customer) {
        Application::of(customer.details).page(&config, true)
    } else {
        outcome(&customer, &config)
    })
}

async fn confirm(customers: Shared, link: Link, Form(mut form): Form<Application>) -> Page {
    let (config, (mut slot, mut customer)) = (customers.signup_config().await?, customers.follow(link).await?);
    if !is_applying(&customer) {
        return Ok(outcome(&customer, &config));
    }
    form.details.email.clone_from(&customer.details.email);
    if !form.validate() {
        return Ok(form.page(&config, true));
    }
    let now = customers.provider.now();
    (customer.details, customer.terms) = (form.details, Some((config.customers.terms.clone(), now)));
    if config.customers.signup == Signup::Open {
        customers.invite(&mut customer, &config).await?;
    } else {
        (customer.state, customer.invite) = (State::Pending, None);
        customer.outbox.post(&config, wording::application(&customer), now);
    }
    slot.save(&customer).await?;
    Ok(outcome(&customer, &config))
}

fn is_applying(customer: &Customer) -> bool {
    matches!(customer.state, State::Unconfirmed | State::Expired)
}

fn outcome(customer: &Customer, config: &Config) -> Response {
    match (&customer.invite, customer.state) {
        (Some(invite), _) => pages::invite(&customer.details.name, invite, config.customers.install_command()),
        (None, State::Pending) => pages::PENDING.into_response(),
        (None, _) => pages::KNOWN.into_response(),
    }
}

impl Customers {
    async fn signup_config(&self) -> Result<Config, Message> {
        Some(self.provider.config().await?).filter(|it| it.customers.signup != Signup::Off).ok_or(pages::CLOSED)
    }

    async fn send_link(&self, config: &Config, details: Details) -> Result<(), Refusal> {
        if self.register.select(|it| matches!(it.state, State::Unconfirmed | State::Pending)).len() >= WAITING_MAX {
            return Err(Refusal::definite(Code::Full, format!("{WAITING_MAX} sign-ups are waiting")));
        }
        let (mailbox, now) = (details.mailbox(), self.provider.now());
        let known = self.register.select(|it| it.mailbox == mailbox).pop();
        let id = known.unwrap_or_else(|| format!("c-{}", random::<8>()));
        let mut slot = self.register.lock(&id).await?;
        let mut customer = slot.stored.clone().unwrap_or_else(|| Customer::new(&id, now));
        let count = customer.confirmation.take().filter(|it| !it.has_expired(now)).map_or(1, |it| it.count + 1);
        if count > LINKS_MAX {
            return Ok(());
        }
        if customer.state == State::Unconfirmed {
            (customer.details, customer.is_trial) = (details, true);
        }
        let secret = random::<20>();
        customer.confirmation = Some(Confirmation { digest: credential::digest(&secret), sent: now, count });
        let link = format!("{}/confirm/{id}/{secret}", config.origin);
        customer.outbox.post(config, wording::confirmation(config, &link), now);
        slot.save(&customer).await
    }

    async fn follow(&self, Path((id, secret)): Link) -> Result<(Slot, Customer), Message> {
        let is_valid = |customer: &Customer| {
            let link = customer.confirmation.as_ref().filter(|it| !it.has_expired(self.provider.now()));
            link.is_some_and(|it| credential::matches(&secret, &it.digest))
        };
        // Checked before the lock too, so that strangers cannot queue for it.
        self.register.read(&id).await.ok().flatten().filter(is_valid).ok_or(pages::BAD_LINK)?;
        Some(self.load(&id).await?).filter(|it| is_valid(&it.1)).ok_or(pages::BAD_LINK)
    }
}
