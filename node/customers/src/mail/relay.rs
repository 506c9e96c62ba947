//! The hoster's SMTP relay.

use std::{
    fs,
    net::IpAddr,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use axum::http::uri::Authority;
use bocage_protocol::quantity;
use lettre::{
    AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor,
    message::{
        Mailbox, SinglePart,
        header::{HeaderName, HeaderValue},
    },
    transport::smtp::{
        authentication::Credentials,
        client::{Certificate, Tls, TlsParameters},
        extension::ClientId,
    },
};
use serde::{Deserialize, Deserializer};

use super::outbox::{Audience, Mail};
use crate::{Details, provider::Config};

/// `[mail]`
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MailSettings {
    #[serde(deserialize_with = "relay")]
    relay: (String, Option<u16>),
    #[serde(default, deserialize_with = "security")]
    security: Option<Security>,
    #[serde(deserialize_with = "mailbox")]
    from: Mailbox,
    username: Option<String>,
    password_file: Option<PathBuf>,
    /// A PEM file of further roots to trust.
    root: Option<PathBuf>,
    #[serde(default = "a_minute", deserialize_with = "duration")]
    pub(crate) outage_after: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Security {
    Starttls,
    Tls,
    None,
}

pub(super) struct Failure {
    pub(super) detail: String,
    /// Other mails may still be accepted.
    pub(super) is_about_mail: bool,
}

impl MailSettings {
    /// Reads the files that the settings name, without contacting the relay.
    pub fn check(&self, directory: &Path) -> Result<(), String> {
        self.transport(directory).map(drop)
    }

    fn transport(&self, directory: &Path) -> Result<AsyncSmtpTransport<Tokio1Executor>, String> {
        let read = |key, file: &PathBuf| {
            let path = directory.join(file);
            fs::read_to_string(&path).map_err(|error| format!("mail.{key}: cannot read {}: {error}", path.display()))
        };
        let (host, port) = &self.relay;
        let mut tls = TlsParameters::builder(host.clone());
        if let Some(root) = &self.root {
            let root = Certificate::from_pem(read("root", root)?.as_bytes());
            tls = tls.add_root_certificate(root.map_err(|error| format!("mail.root: {error}"))?);
        }
        let tls = tls.build().map_err(|error| format!("[mail]: {error}"))?;
        let security = self.security.unwrap_or(if *port == Some(465) { Security::Tls } else { Security::Starttls });
        let (tls, usual_port) = match security {
            Security::Starttls => (Tls::Required(tls), 587),
            Security::Tls => (Tls::Wrapper(tls), 465),
            Security::None => (Tls::None, 25),
        };
        let builder = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(host)
            .port(port.unwrap_or(usual_port))
            .hello_name(ClientId::Domain(self.from.email.domain().into()))
            .tls(tls);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        match (&self.username, &self.password_file) {
            (None, None) => Ok(builder.build()),
            (Some(_), Some(_)) if security == Security::None && !is_local => {
                Err(r#"mail.security = "none" would send the password unencrypted: use "starttls" or "tls""#.into())
            }
            (Some(user), Some(file)) => {
                let password = read("password_file", file)?.trim_matches(['\u{feff}', '\r', '\n']).into();
                Ok(builder.credentials(Credentials::new(user.trim().into(), password)).build())
            }
            _ => Err("mail.username and mail.password_file must be set together".into()),
        }
    }

    /// Plain text only, and nothing of the customer's in a header but the address.
    fn message(&self, config: &Config, to: &Details, mail: &Mail) -> Result<Message, String> {
        let (text, contact) = (&mail.text, config.seller.email.parse().unwrap_or_else(|_| self.from.clone()));
        let recipient = match text.audience {
            Audience::Hoster => contact.clone(),
            Audience::Customer | Audience::Visitor => crate::details::address(&to.email)?.into(),
        };
        let greeting = format!("Hello {}", if text.audience == Audience::Customer { &to.name } else { "" });
        Message::builder()
            .from(self.from.clone())
            .reply_to(contact)
            .to(recipient)
            .subject(&text.subject)
            .date(SystemTime::UNIX_EPOCH + Duration::from_millis(mail.written.0))
            .message_id(Some(format!("<{}@{}>", mail.id, self.from.email.domain())))
            .raw_header(HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".into()))
            .singlepart(SinglePart::plain(format!("{},\n\n{}\n\n{}\n", greeting.trim(), text.body, config.seller.name)))
            .map_err(|error| error.to_string())
    }
}

pub(super) async fn send(config: &Config, to: &Details, mail: &Mail, patience: Duration) -> Result<(), Failure> {
    let general = |detail| Failure { detail, is_about_mail: false };
    let settings = config.mail.clone().ok_or_else(|| general("bocage.toml has no [mail] section".into()))?;
    let message = settings.message(config, to, mail).map_err(|detail| Failure { detail, is_about_mail: true })?;
    let (directory, host) = (config.directory.clone(), settings.relay.0.clone());
    let transport = bocage_task::blocking(move || settings.transport(&directory)).await.map_err(general)?;
    let sent = tokio::time::timeout(patience, Box::pin(transport.send(message))).await.map_err(|_| {
        general(format!("relay {host} did not answer in {} s: check its port and mail.security", patience.as_secs()))
    })?;
    sent.map(drop).map_err(|error| Failure {
        detail: format!("relay {host}: {}", explain(&error)),
        is_about_mail: match error.status() {
            // These concern the connection or the login (RFC 5321, RFC 4954).
            Some(code) => !matches!(u16::from(code), 421 | 454 | 530..=538),
            // A relay without SMTPUTF8 cannot take this address.
            None => error.is_client() && !to.email.is_ascii(),
        },
    })
}

fn explain(error: &lettre::transport::smtp::Error) -> String {
    let text = bocage_billing::text::plain(error.to_string().trim_start_matches("internal client error: "));
    let hint = r#"; check the port, and that mail.security ("starttls", "tls" or "none") matches it"#;
    format!("{text:.500}{}", if error.status().is_none() { hint } else { "" })
}

fn relay<'de, D: Deserializer<'de>>(d: D) -> Result<(String, Option<u16>), D::Error> {
    quantity::deserialize(d, |text| match text.trim().parse::<Authority>() {
        Ok(it) if !text.contains('@') && !it.host().is_empty() && (it.port().is_some() || it == it.host()) => {
            Ok((it.host().trim_matches(['[', ']']).to_lowercase(), it.port_u16()))
        }
        _ => Err(r#"the relay is a hostname with an optional port, such as "smtp.example.org:587""#),
    })
}

fn security<'de, D: Deserializer<'de>>(d: D) -> Result<Option<Security>, D::Error> {
    quantity::deserialize(d, |text| match text.trim().to_lowercase().as_str() {
        "starttls" => Ok(Some(Security::Starttls)),
        "tls" | "ssl" => Ok(Some(Security::Tls)),
        "none" => Ok(Some(Security::None)),
        _ => Err(r#"security must be "starttls", "tls" or "none""#),
    })
}

/// The name needs no quotes, even with a comma in it.
fn mailbox<'de, D: Deserializer<'de>>(d: D) -> Result<Mailbox, D::Error> {
    quantity::deserialize(d, |text| {
        let (name, address) = text.trim().strip_suffix('>').and_then(|it| it.rsplit_once('<')).unwrap_or(("", text));
        let name = Some(bocage_billing::text::plain(name.trim().trim_matches('"'))).filter(|it| !it.is_empty());
        let mailbox = address.trim().parse().map(|address| Mailbox::new(name, address));
        mailbox.map_err(|_| format!("invalid sender {text:?}: write one such as \"Alder <hosting@example.org>\""))
    })
}

fn duration<'de, D: Deserializer<'de>>(d: D) -> Result<Duration, D::Error> {
    quantity::deserialize(d, quantity::duration)
}

fn a_minute() -> Duration {
    Duration::from_mins(1)
}
