//! Why an ACME operation failed, and when to try again.

use std::time::Duration;

use instant_acme::{Error, Identifier, Problem};

use crate::printable;

/// Messages quote the CA, which may quote a web page, and callers replicate them.
const MESSAGE_CHARS_MAX: usize = 800;
/// instant-acme tries three nonces per call. A CA that rejects half of all nonces fails one call in eight.
const NONCE_ROUNDS_MAX: u32 = 64;
const OUTAGE_PAUSE: Duration = Duration::from_secs(1);

/// A failed registration or order. `Display` gives the tenant one line of cause and, if known, one line of advice.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct AcmeError {
    pub(super) kind: Kind,
    message: String,
    retry_after: Option<Duration>,
    /// Each hostname at fault, with its own message.
    failed_names: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// An outage, which does not count against the CA's limits.
    Transient,
    BadNonce,
    AccountGone,
    AlreadyRevoked,
    Rejected,
}

impl AcmeError {
    /// The wait that the CA asked for, at most a week.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        self.retry_after
    }

    /// Whether the account is unknown, deactivated, damaged or for another CA. The remedy is to register again.
    #[must_use]
    pub fn is_account_gone(&self) -> bool {
        self.kind == Kind::AccountGone
    }

    /// A hostname that the CA rejected or could not validate. An order without it may succeed.
    #[must_use]
    pub fn failed_name(&self) -> Option<&str> {
        self.failed_names().next().map(|(name, _)| name)
    }

    /// Every such hostname, with the reason for it.
    pub fn failed_names(&self) -> impl Iterator<Item = (&str, &str)> {
        self.failed_names.iter().map(|(name, reason)| (name.as_str(), reason.as_str()))
    }

    /// How long to wait after `failures` consecutive failures, including this one. Never below [`Self::retry_after`].
    ///
    /// After an outage, the delay doubles from 2 seconds to 10 minutes. After a rejection it grows from 30 seconds to
    /// an hour, because Let's Encrypt allows five failed validations per name and hour. After three weeks it becomes a
    /// day, because Let's Encrypt pauses a name that keeps failing more often than that.
    #[must_use]
    pub fn retry_delay(&self, failures: u32) -> Duration {
        let earlier = failures.saturating_sub(1);
        let seconds = match self.kind {
            Kind::Transient | Kind::BadNonce | Kind::AccountGone => (2_u64 << earlier.min(9)).min(600),
            Kind::Rejected if earlier < 21 * 24 => (30 * 4_u64.pow(earlier.min(4))).min(3600),
            Kind::Rejected | Kind::AlreadyRevoked => 24 * 3600,
        };
        Duration::from_secs(seconds).max(self.retry_after.unwrap_or_default())
    }

    pub(super) fn new(kind: Kind, message: impl AsRef<str>) -> Self {
        Self {
            kind,
            message: printable(message.as_ref(), MESSAGE_CHARS_MAX),
            retry_after: None,
            failed_names: Vec::new(),
        }
    }

    pub(super) fn rejected(message: impl AsRef<str>) -> Self {
        Self::new(Kind::Rejected, message)
    }

    /// Treated as a rejection, because a validation may still fail.
    pub(super) fn timeout() -> Self {
        Self::rejected("the exchange with the CA did not finish in time")
    }

    pub(super) fn fix(self, advice: &str) -> Self {
        Self { message: format!("{}\n{advice}", self.message), ..self }
    }

    pub(super) fn wait(self, retry_after: Option<Duration>) -> Self {
        Self { retry_after, ..self }
    }

    pub(super) fn problem(problem: &Problem) -> Self {
        let (code, detail) = code_and_detail(problem);
        let lower = detail.to_ascii_lowercase();
        let kind = match code {
            "badNonce" => Kind::BadNonce,
            "alreadyRevoked" => Kind::AlreadyRevoked,
            "accountDoesNotExist" => Kind::AccountGone,
            // RFC 8555 has no code of its own for a closed account, or for an account URL that now has another key.
            "unauthorized"
                if lower.starts_with("account") && (lower.contains("deactivated") || lower.contains("not valid")) =>
            {
                Kind::AccountGone
            }
            "malformed" if lower.contains("jws verification error") => Kind::AccountGone,
            _ => Kind::Rejected,
        };
        let mut error = Self::new(kind, format!("the CA rejected the request: {detail}"));
        // A limit is no fault of a name, and another CA may well accept it.
        for subproblem in problem.subproblems.iter().filter(|_| code != "rateLimited") {
            if let Some(Identifier::Dns(name)) = &subproblem.identifier {
                let reason = format!("the CA rejected the request: {}", subproblem.detail.as_deref().unwrap_or(detail));
                error.failed_names.push((name.clone(), printable(&reason, MESSAGE_CHARS_MAX)));
            }
        }
        match code {
            "externalAccountRequired" => error.fix("The operator must configure the CA's external account key."),
            _ => error,
        }
    }

    pub(super) fn validation(name: String, problem: &Problem) -> Self {
        let (code, detail) = code_and_detail(problem);
        let error = Self::rejected(format!("the CA could not validate {name}: {detail}")).fix(match code {
            "caa" => "Allow this CA and account in the domain's CAA records.",
            _ => "Check that all of the domain's A and AAAA records point at this app, and that port 80 is reachable.",
        });
        Self { failed_names: vec![(name, error.message.clone())], ..error }
    }

    pub(super) fn and(mut self, other: Self) -> Self {
        self.failed_names.extend(other.failed_names);
        self
    }
}

fn code_and_detail(problem: &Problem) -> (&str, &str) {
    let code = problem.r#type.as_deref().unwrap_or("no reason given").trim_start_matches("urn:ietf:params:acme:error:");
    (code, problem.detail.as_deref().unwrap_or(code))
}

impl From<Error> for AcmeError {
    fn from(error: Error) -> Self {
        if let Error::Other(other) = &error
            && let Some(from_transport) = other.downcast_ref::<Self>()
        {
            return from_transport.clone();
        }
        match error {
            Error::Api(problem) => Self::problem(&problem),
            Error::Timeout(_) => Self::timeout(),
            other => Self::rejected(format!("unexpected response from the CA: {other}")),
        }
    }
}

/// The retries left for one call.
pub(super) struct Retries {
    nonces: u32,
    outages: u32,
}

impl Retries {
    pub(super) fn new(outages: u32) -> Self {
        Self { nonces: NONCE_ROUNDS_MAX, outages }
    }

    /// Returns `Ok` when it is time to repeat the call.
    pub(super) async fn spend(&mut self, error: AcmeError) -> Result<(), AcmeError> {
        let pause = error.retry_after.unwrap_or(OUTAGE_PAUSE);
        if error.kind == Kind::BadNonce && self.nonces > 0 {
            self.nonces -= 1;
        } else if error.kind == Kind::Transient && self.outages > 0 && pause <= OUTAGE_PAUSE * 30 {
            self.outages -= 1;
            tokio::time::sleep(pause).await;
        } else {
            return Err(error);
        }
        Ok(())
    }
}

/// Awaits an instant-acme call, and repeats it after bad nonces and up to `$outages` outages. It is a macro because
/// the future of an async closure that borrows mutably cannot be declared `Send`.
macro_rules! retrying {
    ($call:expr) => {
        retrying!($call, 0)
    };
    ($call:expr, $outages:expr) => {{
        let mut retries = $crate::acme::error::Retries::new($outages);
        loop {
            let error = match $call.await {
                Ok(value) => break Ok(value),
                Err(error) => $crate::AcmeError::from(error),
            };
            if let Err(error) = retries.spend(error).await {
                break Err(error);
            }
        }
    }};
}
pub(super) use retrying;
