//! The steps of an order, in sequence.

use std::time::Duration;

use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Error, Identifier, NewOrder,
    Order, OrderStatus, RetryPolicy,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::pki_types::DnsName;
use tokio::time::{Instant, sleep};

use super::{AcmeError, Challenge, Kind, ORDER_NAMES_MAX, ORDER_TIME_MAX, retrying};
use crate::Identity;

const POLL: RetryPolicy =
    RetryPolicy::new().initial_delay(Duration::from_millis(100)).backoff(1.5).timeout(ORDER_TIME_MAX);
/// Failed requests tolerated while polling. Abandoning an order that late wastes a rate-limited validation or issuance.
const POLL_OUTAGES_MAX: u32 = 3;
/// The wait for the other validations of an order after one has failed.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(40);
/// Tokens are 43 characters in practice.
const TOKEN_BYTES_MAX: usize = 256;

pub(super) fn checked_names(names: &[String]) -> Result<Vec<String>, AcmeError> {
    let mut names: Vec<_> = names.iter().map(|name| name.trim_end_matches('.').to_ascii_lowercase()).collect();
    names.sort();
    names.dedup();
    if !(1..=ORDER_NAMES_MAX).contains(&names.len()) {
        let count = names.len();
        return Err(AcmeError::rejected(format!("a certificate needs 1 to {ORDER_NAMES_MAX} hostnames, not {count}")));
    }
    if let Some(name) = names.iter().find(|name| DnsName::try_from(name.as_str()).is_err()) {
        return Err(AcmeError::rejected(format!("cannot order a certificate for {name:?}"))
            .fix("Use an ASCII hostname. Wildcards and IP addresses need a certificate of your own."));
    }
    Ok(names)
}

pub(super) async fn create(
    account: &Account,
    names: &[String],
    replaces: Option<CertificateIdentifier<'_>>,
) -> Result<Order, AcmeError> {
    let identifiers: Vec<_> = names.iter().cloned().map(Identifier::Dns).collect();
    if let Some(old) = replaces {
        let renewal = NewOrder::new(&identifiers).replaces(old);
        match retrying!(account.new_order(&renewal)) {
            // The CA lacks ARI, or the certificate is another account's, or is already replaced.
            Err(error) if error.kind == Kind::Rejected && error.retry_after().is_none() => {}
            result => return result,
        }
    }
    retrying!(account.new_order(&NewOrder::new(&identifiers)))
}

/// The challenges of all authorisations that the CA did not reuse.
pub(super) async fn challenges(order: &mut Order) -> Result<Vec<Challenge>, AcmeError> {
    retrying!(fetch_authorizations(order))?;
    let mut challenges = Vec::new();
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let name = authorization.identifier().to_string();
        let Some(challenge) = authorization.challenge(ChallengeType::Http01).filter(|c| is_token(&c.token)) else {
            return Err(AcmeError::rejected(format!("the CA offers no usable HTTP-01 challenge for {name}")));
        };
        let response = challenge.key_authorization().as_str().to_owned();
        challenges.push(Challenge { name, token: challenge.token.clone(), response });
    }
    Ok(challenges)
}

/// The order caches each authorisation, so a repeated call continues where the last one failed.
async fn fetch_authorizations(order: &mut Order) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    while authorizations.next().await.transpose()?.is_some() {}
    Ok(())
}

fn is_token(token: &str) -> bool {
    (1..=TOKEN_BYTES_MAX).contains(&token.len())
        && token.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}

/// Asks the CA to fetch the challenges, and waits for the result.
pub(super) async fn validate(account: &Account, order: &mut Order) -> Result<(), AcmeError> {
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.status == AuthorizationStatus::Pending
            && let Some(mut challenge) = authorization.challenge(ChallengeType::Http01)
            && challenge.status == ChallengeStatus::Pending
        {
            retrying!(challenge.set_ready())?;
        }
    }
    let error = match retrying!(order.poll_ready(&POLL), POLL_OUTAGES_MAX) {
        Ok(OrderStatus::Ready) => return Ok(()),
        Ok(_) => AcmeError::rejected("the CA could not validate the hostnames"),
        Err(error) if order.state().status == OrderStatus::Invalid => error,
        Err(error) => return Err(error),
    };
    Err(failed_validation(account, order.url()).await.unwrap_or(error))
}

/// An invalid order rarely has a reason of its own. Loading it again drops the cached, pending authorisations.
///
/// The first failure invalidates the order, but the CA also counts those that end later.
async fn failed_validation(account: &Account, url: &str) -> Option<AcmeError> {
    let (deadline, mut pause, mut found) = (Instant::now() + SETTLE_TIME_MAX, Duration::from_millis(250), None);
    while let Ok(mut order) = retrying!(account.order(url.to_owned()))
        && retrying!(fetch_authorizations(&mut order)).is_ok()
    {
        let states: Vec<_> = order.state().authorizations.iter().filter_map(|it| it.state.as_ref()).collect();
        let errors = states.iter().filter_map(|state| {
            let problem = state.challenges.iter().find_map(|challenge| challenge.error.as_ref())?;
            Some(AcmeError::validation(state.identifier().to_string(), problem))
        });
        found = errors.reduce(AcmeError::and);
        if states.iter().all(|it| it.status != AuthorizationStatus::Pending) || Instant::now() + pause > deadline {
            break;
        }
        sleep(pause).await;
        pause *= 2;
    }
    found
}

/// Gives up the order's valid authorisations, with which the account could get certificates for weeks without a
/// challenge. A pending one gives no such power, and Let's Encrypt counts its deactivation as a failed validation.
pub(super) async fn deactivate(order: &mut Order) {
    // Polling has dropped the cached ones.
    let _ = retrying!(fetch_authorizations(order), POLL_OUTAGES_MAX);
    let mut authorizations = order.authorizations();
    while let Some(Ok(mut authorization)) = authorizations.next().await {
        // An order that failed before it was polled has cached their states from before the validation.
        if authorization.status == AuthorizationStatus::Pending {
            let _ = retrying!(authorization.refresh(), POLL_OUTAGES_MAX);
        }
        if authorization.status == AuthorizationStatus::Valid {
            let _ = retrying!(authorization.deactivate(), POLL_OUTAGES_MAX);
        }
    }
}

pub(super) async fn finalize(order: &mut Order, names: &[String]) -> Result<Identity, AcmeError> {
    let (request, key_pem) = signing_request(names)
        .map_err(|error| AcmeError::rejected(format!("cannot create a certificate request: {error}")))?;
    if let Err(error) = retrying!(order.finalize_csr(&request)) {
        // If only the response was lost, the CA is already issuing the certificate.
        if error.kind != Kind::Transient || retrying!(order.refresh(), POLL_OUTAGES_MAX)?.status == OrderStatus::Ready {
            return Err(error);
        }
    }
    let chain = retrying!(order.poll_certificate(&POLL), POLL_OUTAGES_MAX)?;
    let identity = Identity::from_pem(chain.as_bytes(), key_pem.as_bytes())
        .map_err(|error| AcmeError::rejected(format!("the CA issued an unusable certificate: {error}")))?;
    match names.iter().find(|name| !identity.covers(name)) {
        Some(name) => Err(AcmeError::rejected(format!("the CA issued a certificate without {name}"))),
        None => Ok(identity),
    }
}

fn signing_request(names: &[String]) -> Result<(Vec<u8>, String), rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(names)?;
    // A common name is optional, and cannot hold a hostname longer than 64 bytes.
    params.distinguished_name = DistinguishedName::new();
    Ok((params.serialize_request(&key)?.der().to_vec(), key.serialize_pem()))
}
