//! An entry of an app's access log.

use std::{borrow::Cow, fmt};

use http::{HeaderName, Request, header};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Access log entries in one response.
pub const VISITS_PAGE_MAX: usize = 1_000;

const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// Each text of an entry. A longer one is cut.
const TEXT_BYTES_MAX: usize = 256;
/// Beside all that is not ASCII.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'"').add(b'\\').add(b'<').add(b'>');

/// A request that reached an instance. Its texts are the visitor's, percent-encoded to printable ASCII.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Visit {
    /// Rises on each node, and is at least a thousand times `at`.
    pub id: u64,
    /// When the response ended, in milliseconds since the Unix epoch.
    pub at: u64,
    pub client: String,
    pub method: String,
    pub host: String,
    /// Without the query, which often holds credentials.
    pub path: String,
    /// 499 if the client left before the response began.
    pub status: u16,
    /// Of the response's body.
    pub sent_bytes: u64,
    pub duration_ms: u64,
    /// Without the query.
    pub referrer: String,
    pub user_agent: String,
    /// Requests around this one that came too fast to be logged.
    pub skipped: u64,
}

impl Visit {
    #[doc(hidden)]
    pub fn of<B>(request: &Request<B>) -> Self {
        let field =
            |name: HeaderName| request.headers().get(name).map(header::HeaderValue::as_bytes).unwrap_or_default();
        Self {
            client: text(field(REAL_IP)),
            method: text(request.method().as_str().as_bytes()),
            host: text(request.uri().host().unwrap_or_default().as_bytes()),
            path: text(request.uri().path().as_bytes()),
            status: 499,
            referrer: text(field(header::REFERER).split(|byte| b"?#".contains(byte)).next().unwrap_or_default()),
            user_agent: text(field(header::USER_AGENT)),
            ..Self::default()
        }
    }
}

/// One line, without the time. It encodes the texts again, because the reader need not trust the node.
impl fmt::Display for Visit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [client, method, host, path, referrer, agent] =
            [&self.client, &self.method, &self.host, &self.path, &self.referrer, &self.user_agent]
                .map(|it| text(it.as_bytes()));
        let Self { status, sent_bytes, duration_ms, .. } = self;
        write!(f, r#"{client} "{method} {path}" {status} {sent_bytes} {duration_ms}ms "{referrer}" "{agent}" {host}"#)
    }
}

#[inline]
fn text(bytes: &[u8]) -> String {
    let mut text = Cow::from(percent_encode(&bytes[..bytes.len().min(TEXT_BYTES_MAX)], ESCAPED)).into_owned();
    text.truncate(TEXT_BYTES_MAX);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_visitors_text_stays_text_and_queries_are_left_out() {
        let request = Request::get("http://shop/a?token=1").header("referer", "http://b/?key=2");
        let mut visit = Visit::of(&request.header("user-agent", &b"\" <b>\t\x9b"[..]).body(()).unwrap());
        visit.client = "\n\x1b".into();
        assert_eq!(visit.to_string(), r#"%0A%1B "GET /a" 499 0 0ms "http://b/" "%22 %3Cb%3E%09%9B" shop"#);
        assert_eq!(text(&[0xff; 9_000]).len(), TEXT_BYTES_MAX);
    }
}
