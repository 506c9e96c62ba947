//! Shows the mesh's own errors to browsers as a plain page. An app's responses are never changed.

use std::time::Duration;

use bocage_node_core::runtime::Body;
use http::{HeaderMap, HeaderValue, Response, header};

use super::{frontend, full, headers};

/// The time for a peer to send the body of its error.
const PROBLEM_MAX: Duration = Duration::from_secs(2);

/// Browsers put HTML first when they navigate. Other clients that merely accept it keep getting JSON.
pub(super) fn is_wanted(request: &HeaderMap) -> bool {
    let mut accepted = headers::list(request, header::ACCEPT);
    accepted.next() == Some("text/html") && accepted.next().is_none_or(|second| second == "application/xhtml+xml")
}

/// Whether the mesh made this response. Removes the header by which another node says so.
pub(super) fn take_mark(response: &mut Response<Body>) -> bool {
    if response.status().as_u16() < 400 {
        return false;
    }
    let fields = response.headers_mut();
    let is_own = fields.remove(headers::PROBLEM).is_some() || !fields.contains_key(headers::NODE);
    is_own && fields.get(header::CONTENT_TYPE).is_some_and(|kind| kind == "application/problem+json")
}

pub(super) async fn of(problem: Response<Body>) -> Response<Body> {
    let (mut parts, body) = problem.into_parts();
    let bytes = tokio::time::timeout(PROBLEM_MAX, frontend::read(body)).await.ok().flatten().unwrap_or_default();
    let problem: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let cause = escape(problem["detail"].as_str().unwrap_or("the app's node did not answer").trim_end_matches('.'));
    let advice = if problem["certainty"] != "definite" {
        "If you sent a form, check whether it took effect before you send it again."
    } else if parts.headers.contains_key(header::RETRY_AFTER) {
        "Your request was not processed. Try again later."
    } else {
        "Your request was not processed."
    };
    let status = escape(&parts.status.to_string());
    let page = format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>{status}</title>\n<h1>{status}</h1>\n<p>Cause: {cause}.</p>\n<p>{advice}</p>\n</html>\n"
    );
    parts.headers.remove(header::CONTENT_LENGTH);
    for (name, value) in [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        parts.headers.insert(name, HeaderValue::from_static(value));
    }
    Response::from_parts(parts, full(page))
}

/// For text between tags.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{
        id::NodeId,
        refusal::{Code, Refusal},
    };

    use http_body_util::BodyExt as _;

    use super::*;

    #[tokio::test]
    async fn the_cause_stays_text_and_an_apps_own_problem_is_left_alone() {
        let [mut ours, mut apps] = [(); 2].map(|()| crate::problem(&Refusal::definite(Code::NotFound, "no <b>&")));
        apps.extensions_mut().clear();
        for response in [&mut ours, &mut apps] {
            headers::answered_by(response, &NodeId::default().into());
        }
        assert!(take_mark(&mut ours) && !take_mark(&mut apps));
        let page = of(ours).await.into_body().collect().await.unwrap().to_bytes();
        assert!(String::from_utf8_lossy(&page).contains("<h1>404 Not Found</h1>\n<p>Cause: no &lt;b&gt;&amp;.</p>"));
    }
}
