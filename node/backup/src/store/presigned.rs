//! Reads part of an object through a presigned URL. No error names the URL, because that is a credential.
use std::{ops::Range, time::Duration};

use bocage_task::internal::Backoff;
use http::{StatusCode, header::RANGE};
use tokio::time::timeout;

use super::{
    element, is_word,
    transport::{ANSWER_TIMEOUT, STALL_TIMEOUT},
};
use crate::{
    Error, Result,
    error::{MISSING, WRONG_SIZE},
};

/// With pauses that double from a quarter of a second, and so last about a minute in all.
const TRIES_MAX: u32 = 9;
/// Of the body of an error.
const ERROR_BYTES_MAX: u64 = 16 << 10;

/// Repeats a request that may succeed later, because a restore begins again from the start once it has failed.
pub(crate) async fn get_patiently(
    client: &reqwest::Client,
    url: &str,
    object: &str,
    range: Range<u64>,
) -> Result<Vec<u8>> {
    let mut backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(30));
    for _ in 1..TRIES_MAX {
        match get(client, url, object, range.clone()).await {
            Err(Error::Unreachable { .. } | Error::Service { .. }) => backoff.wait().await,
            result => return result,
        }
    }
    get(client, url, object, range).await
}

pub(crate) async fn get(client: &reqwest::Client, url: &str, object: &str, range: Range<u64>) -> Result<Vec<u8>> {
    let endpoint = reqwest::Url::parse(url).map(|url| url.origin().ascii_serialization()).unwrap_or_default();
    let unreachable = |reason: String| Error::Unreachable { endpoint: endpoint.clone(), reason };
    let silent = |_| unreachable("it does not answer".into());
    let failed = |error: reqwest::Error| unreachable(error.without_url().to_string());

    let request = client.get(url).header(RANGE, format!("bytes={}-{}", range.start, range.end.saturating_sub(1)));
    let mut response = timeout(ANSWER_TIMEOUT, request.send()).await.map_err(silent)?.map_err(failed)?;
    let status = response.status();
    let bytes_max = if status.is_success() { range.end - range.start } else { ERROR_BYTES_MAX };
    let mut body = Vec::new();
    while body.len() as u64 <= bytes_max
        && let Some(piece) = timeout(STALL_TIMEOUT, response.chunk()).await.map_err(silent)?.map_err(failed)?
    {
        body.extend_from_slice(&piece);
    }
    if status.is_success() {
        return Ok(body);
    }
    let text = String::from_utf8_lossy(&body);
    let code =
        element(&text, "Code").filter(|code| is_word(code)).map_or_else(|| status.to_string(), ToString::to_string);
    Err(match status {
        _ if code == "InvalidObjectState" => {
            let class = element(&text, "StorageClass").filter(|class| is_word(class));
            Error::Archived { object: object.into(), class: class.map(Into::into) }
        }
        StatusCode::NOT_FOUND => Error::damaged(object, MISSING),
        StatusCode::RANGE_NOT_SATISFIABLE => Error::damaged(object, WRONG_SIZE),
        StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED | StatusCode::BAD_REQUEST => {
            Error::Denied { target: format!("{object} at {endpoint}"), action: "read", code }
        }
        _ => Error::Service { target: endpoint, action: "read", answer: code },
    })
}
