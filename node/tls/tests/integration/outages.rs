//! Responses that pebble cannot produce: rate limits, maintenance pages and URLs that are not a CA.

use std::time::Duration;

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
