//! Which authorisations a failed order gives up. Pebble does not show that, so a scripted CA does.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bocage_tls::{Acme, LocalCa, Order};
use hyper::body::{Body as _, Incoming};
use hyper::{Request, Response};
use serde_json::json;

use crate::{edge, strings};

/// `late` is pending when it is first read, and valid afterwards. The others keep the status that they are named after.
const NAMES: [&str; 4] = ["invalid", "late", "pending", "valid"];

#[derive(Default)]
struct Ca {
    url: String,
    /// The size of a request that only reads an authorisation. A larger one has a payload, which deactivates it.
    read_bytes: BTreeMap<String, u64>,
    deactivated: Vec<String>,
}

impl Ca {
    fn answer(&mut self, request: &Request<Incoming>) -> Response<String> {
        let (url, path) = (self.url.clone(), request.uri().path());
        let body = match path {
            "/" => json!({"newNonce": format!("{url}/nonce"), "newAccount": format!("{url}/account"),
                "newOrder": format!("{url}/order")}),
            "/nonce" | "/account" => json!({"status": "valid"}),
            "/order" => json!({"status": "pending", "finalize": format!("{url}/finalize"),
                "authorizations": NAMES.map(|name| format!("{url}/{name}"))}),
            _ => {
                let name = &path[1..];
                let status = self.status(name, request.body().size_hint().lower());
                json!({"status": status, "identifier": {"type": "dns", "value": format!("{name}.test")},
                    "challenges": [{"type": "http-01", "url": url, "token": "a", "status": "pending"}]})
            }
        };
        let response = Response::builder().header("replay-nonce", "a").header("location", format!("{url}{path}"));
        response.body(if request.method() == "HEAD" { String::new() } else { body.to_string() }).unwrap()
    }

    fn status<'a>(&mut self, name: &'a str, request_bytes: u64) -> &'a str {
        match self.read_bytes.insert(name.into(), request_bytes) {
            Some(read_bytes) if request_bytes > read_bytes => {
                self.deactivated.push(name.into());
                "deactivated"
            }
            None if name == "late" => "pending",
            Some(_) if name == "late" => "valid",
            _ => name,
        }
    }
}

#[tokio::test]
async fn a_failed_order_deactivates_only_its_valid_authorisations() {
    let (root, ca) = (LocalCa::generate().unwrap(), Arc::new(Mutex::new(Ca::default())));
    let (identity, served) = (root.issue(&strings(&["127.0.0.1"])).unwrap(), ca.clone());
    let address = edge(Some(identity), move |request| served.lock().unwrap().answer(&request)).await;
    ca.lock().unwrap().url = format!("https://{address}");
    let root_pem = Some(root.certificate_pem().into());
    let acme = Acme { directory: format!("https://{address}/"), root_pem, contact: None, external_account: None };

    let (account, names) = (acme.register().await.unwrap(), NAMES.map(|name| format!("{name}.test")));
    let mut order = Order::new(&names);
    order.deactivates = true;
    let error = acme.submit(&account, order, async |_| Err("no quorum".into())).await.unwrap_err();
    assert!(error.to_string().contains("no quorum"), "{error}");
    assert_eq!(ca.lock().unwrap().deactivated, ["late", "valid"]);
}
