//! Finds out how a service wants its bucket named: in the path or in the hostname, and only once.
use reqwest::Url;

use crate::{
    Error, Result, Target,
    store::{S3, Store as _},
};

/// Returns `target`, or the spelling of it at which the service lists the bucket.
///
/// The endpoint is tried as given first, because `s3://backup` at `https://backup.example.org` may well be right.
/// Requests go to the endpoint's host, and to the bucket's subdomain of it if the service asks for that.
pub async fn locate(target: Target, client: &reqwest::Client) -> Result<Target> {
    let (mut tried, mut error) = match list(&target, client).await {
        Ok(()) => return Ok(target),
        Err(error @ Error::Unreachable { .. }) => return Err(error),
        Err(error) => (target, error),
    };
    if let Some(corrected) = tried.without_repeated_bucket() {
        match list(&corrected, client).await {
            Ok(()) => return Ok(corrected),
            Err(other) if matches!(error, Error::NotABucket { .. }) || matches!(other, Error::PathStyle { .. }) => {
                (tried, error) = (corrected, other);
            }
            Err(_) => {}
        }
    }
    match tried.with_bucket_in_host() {
        Some(hosted) if matches!(error, Error::PathStyle { .. }) => list(&hosted, client).await.map(|()| hosted),
        Some(_) | None => Err(error),
    }
}

/// The hosts to which requests for `target` may go, those of [`locate`] included.
#[must_use]
pub fn hostnames(target: &Target) -> Vec<String> {
    let host = |target: Target| Some(Url::parse(target.endpoint()).ok()?.host_str()?.to_owned());
    [Some(target.clone()), target.with_bucket_in_host()].into_iter().flatten().filter_map(host).collect()
}

/// The request with which opening a repository starts, so it needs no further rights.
async fn list(target: &Target, client: &reqwest::Client) -> Result<()> {
    S3::new(target, client.clone())?.page("keys", None, None).await.map(drop)
}
