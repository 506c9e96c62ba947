//! Responses that pebble cannot produce: rate limits, maintenance pages and URLs that are not a CA.

use std::time::{Duration, UNIX_EPOCH};

use bocage_tls::{Acme, LocalCa};
use hyper::Response;

use crate::{edge, strings};

async fn answering(status: u16, retry_after: &'static str, body: &str) -> Acme {
    let ca = LocalCa::generate().unwrap();
    let response = Response::builder().status(status).header("retry-after", retry_after).body(body.to_owned()).unwrap();
    let address = edge(Some(ca.issue(&strings(&["127.0.0.1"])).unwrap()), move |_| response.clone()).await;
    let root_pem = Some(ca.certificate_pem().into());
    Acme { directory: format!("https://{address}/"), root_pem, contact: None, external_account: None }
}

#[tokio::test]
async fn retry_after_is_honoured_up_to_a_week() {
    let problem = r#"{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too\nmany"}"#;
    for (header, hours) in [("7200", 2), ("18446744073709551615", 168), ("Fri, 31 Dec 9999 23:59:59 GMT", 168)] {
        let error = answering(429, header, problem).await.register().await.unwrap_err();
        assert_eq!(error.to_string(), "the CA rejected the request: too many");
        let wait = Duration::from_hours(hours);
        assert_eq!((error.retry_after(), error.retry_delay(1)), (Some(wait), wait));
    }
}

#[tokio::test]
async fn only_outages_are_retried_within_seconds() {
    for (status, body, cause, seconds) in [
        (503, "<h1>Maintenance</h1>", "503 Service Unavailable", 2),
        (404, "{}", "404 Not Found", 30),
        (200, "<h1>Welcome</h1>", "not an ACME directory", 30),
        (200, r#"{"newNonce": "a b", "newAccount": "", "newOrder": ""}"#, "not an ACME directory", 30),
        (200, &" ".repeat(2 << 20), "exceeds", 30),
    ] {
        let error = answering(status, "soon", body).await.register().await.unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
        assert_eq!(error.retry_delay(1).as_secs(), seconds, "{error}");
    }
}

#[tokio::test]
async fn mistakes_in_the_settings_are_named() {
    let acme = answering(200, "", "").await;
    acme.check().unwrap();
    for (wrong, cause) in [
        (Acme { directory: "lets encrypt".into(), ..acme.clone() }, "not an https:// URL"),
        (Acme { directory: acme.directory.replace("https", "http"), ..acme.clone() }, "not an https:// URL"),
        (Acme { root_pem: Some("root.pem".into()), ..acme.clone() }, "no BEGIN CERTIFICATE"),
        (Acme { external_account: Some(("kid".into(), "?".into())), ..acme.clone() }, "not base64"),
    ] {
        assert!(wrong.check().unwrap_err().to_string().contains(cause), "{cause}");
    }
    let error = Acme { root_pem: None, ..acme }.register().await.unwrap_err();
    assert!(error.to_string().contains("UnknownIssuer"), "{error}");
}

#[tokio::test]
async fn a_rate_limit_is_not_the_fault_of_its_names() {
    for (code, expected) in [("rejectedIdentifier", 2), ("rateLimited", 0)] {
        let names = ["a.test", "b.test"].map(|it| serde_json::json!({"identifier": {"type": "dns", "value": it}}));
        let problem = serde_json::json!({"type": format!("urn:ietf:params:acme:error:{code}"), "subproblems": names});
        let error = answering(400, "", &problem.to_string()).await.register().await.unwrap_err();
        assert_eq!(error.failed_names().count(), expected, "{code}");
    }
}

#[tokio::test]
async fn renewal_information_is_read_if_the_ca_has_any() {
    let certificate = LocalCa::generate().unwrap().issue(&strings(&["shop.test"])).unwrap();
    assert_eq!(answering(200, "", "{}").await.renewal_info(&certificate).await.unwrap(), None);
    let hour = |hours| UNIX_EPOCH + Duration::from_hours(hours);
    for (status, end, expected) in [(200, 3, Some(hour(2)..hour(3))), (200, 1, None), (404, 3, None)] {
        let window = serde_json::json!({"start": "1970-01-01T02:00:00Z", "end": format!("1970-01-01T0{end}:00:00Z")});
        let endpoint = answering(status, "21600", &format!(r#"{{"suggestedWindow": {window}}}"#)).await;
        let mut acme = answering(200, "", &format!(r#"{{"renewalInfo": "{}"}}"#, endpoint.directory)).await;
        acme.root_pem.as_mut().unwrap().extend(endpoint.root_pem.unwrap());
        let info = acme.renewal_info(&certificate).await.ok().map(Option::unwrap);
        assert_eq!(info.map(|it| (it.window, it.retry_after)), expected.map(|it| (it, Some(Duration::from_hours(6)))));
    }
}
