use std::fs;

use super::*;

fn ada() -> Value {
    json!({
        "email": "ada@example.org", "name": " Ada\r\nLtd", "country": "de", "vat_id": "de 123.456", "is_trial": true,
    })
}

#[tokio::test]
async fn concurrent_and_repeated_creation_gives_one_invite_and_one_mail() {
    let mut hoster = Hoster::new("").await;
    let (first, second) = tokio::join!(hoster.api("PUT", "1", ada()), hoster.api("PUT", "1", ada()));
    assert_eq!((first.0.max(second.0), first.0.min(second.0), &first.1), (201, 200, &second.1));
    hoster.restart();
    assert_eq!(hoster.api("PUT", "1", ada()).await, (200, first.1));
    assert_eq!(hoster.mesh().invites.len(), 1);
    assert_eq!(hoster.subjects_after(MINUTE).await, "Your invite");
}

#[tokio::test]
async fn logging_in_makes_the_customer_the_tenants_buyer() {
    let hoster = Hoster::new("").await;
    hoster.api("PUT", "1", ada()).await;
    hoster.api("PUT", "1", json!({ "city": "Köln" })).await;
    assert_eq!(hoster.api("GET", "1/usage", json!({})).await.1["total_micros"], 0);
    hoster.act("1/end-trial").await;
    hoster.mesh().log_in();
    let buyer = hoster.customers.buyer(TENANT).await.unwrap().unwrap();
    assert_eq!([buyer.name, buyer.city, buyer.country, buyer.vat_id], ["Ada Ltd", "Köln", "DE", "DE123456"]);
    assert!(!hoster.mesh().contract.is_trial);
    let (_, usage) = hoster.api("GET", "1/usage?month=2027-1&currency=eur", json!({})).await;
    assert_eq!(json!([usage["month"], usage["currency"], usage["total_micros"]]), json!(["2027-01", "EUR", 5]));
    assert_eq!(hoster.api("PUT", "2", json!({ "email": "b@example.org", "tenant": TENANT })).await.0, 409);
}

#[tokio::test]
async fn before_login_the_actions_withdraw_and_replace_the_invite() {
    let hoster = Hoster::new("").await;
    hoster.api("PUT", "1", ada()).await;
    for (action, state, invites) in [
        ("suspend", "suspended", 0),
        ("resume", "invited", 1),
        ("terminate", "terminated", 0),
        ("suspend", "terminated", 0),
    ] {
        assert_eq!(hoster.act(&format!("1/{action}")).await["state"], state);
        assert_eq!(hoster.api("PUT", "1", ada()).await.1["state"], state);
        assert_eq!(hoster.mesh().invites.len(), invites);
    }
    assert_eq!(hoster.act("1/approve").await["status"], 409);
}

#[tokio::test]
async fn an_expired_invite_is_replaced_on_approval() {
    let hoster = Hoster::new("").await;
    let (_, first) = hoster.api("PUT", "1", ada()).await;
    hoster.mesh().wait(DAY * 7);
    assert_eq!(hoster.api("GET", "1", json!({})).await.1["state"], "expired");
    assert_ne!(hoster.act("1/approve").await["invite"].as_str().unwrap(), first["invite"]);
}

#[tokio::test]
async fn a_login_at_the_last_moment_does_not_escape_termination() {
    let hoster = Hoster::new("").await;
    hoster.api("PUT", "1", ada()).await;
    hoster.mesh().logs_in_during_withdrawal = true;
    let deletion = hoster.mesh().now + DAY * 31;
    assert_eq!(hoster.act("1/terminate").await["deletion_ms"], deletion.0);
}

#[tokio::test]
async fn only_the_newest_token_works_and_only_for_provisioning() {
    let mut hoster = Hoster::with_tenant().await;
    assert_eq!(hoster.api("DELETE", "1", json!({})).await.0, 405);
    assert_eq!(hoster.request("POST", "/v1/provisioning-token", ("a", "b"), "").await.0, 404);
    let newest = hoster.customers.credential.create().await.unwrap();
    let stored = fs::read_to_string(&hoster.customers.credential.0).unwrap();
    for (token, status) in [(hoster.token.clone(), 401), (stored, 401), (String::new(), 401), (newest, 200)] {
        hoster.token = token;
        assert_eq!(hoster.api("GET", "1", json!({})).await.0, status);
    }
    hoster.customers.credential.revoke().await.unwrap();
    assert_eq!(hoster.api("GET", "1", json!({})).await.0, 401);
}

#[tokio::test]
async fn a_bad_request_names_its_mistake_and_creates_nothing() {
    let hoster = Hoster::new("").await;
    for (id, body, expected) in [
        ("..%2Fx", ada(), "letters, digits"),
        ("1", json!({}), "email: this is required"),
        ("1", json!({ "e-mail": "" }), "unknown field \"e-mail\""),
        ("1", json!({ "postcode": 1067 }), "postcode: expected a quoted string"),
        ("1", json!({ "name": "x".repeat(201) }), "at most 200"),
        ("1", json!({ "email": "a@example.org\r\nBcc: b@example.org" }), "invalid email"),
        ("1", json!({ "email": "a@example.org, b@example.org" }), "invalid email"),
        ("1", json!({ "email": "a@[192.0.2.1]" }), "invalid email"),
        ("1", json!({ "email": "root@localhost" }), "invalid email"),
    ] {
        let (status, problem) = hoster.api("PUT", id, body).await;
        assert!(status == 400 && problem["detail"].as_str().unwrap().contains(expected), "{problem}");
    }
    assert_eq!(hoster.act("1/suspend").await["status"], 404);
    assert!(hoster.mesh().invites.is_empty());
}

#[tokio::test]
async fn an_unreadable_record_is_reported_and_never_overwritten() {
    for (contents, expected) in [(r#"{"version": 2}"#, "newer version"), ("{", "2.json")] {
        let mut hoster = Hoster::with_tenant().await;
        let path = hoster.directory.path().join("2.json");
        fs::write(&path, contents).unwrap();
        hoster.restart();
        assert!(hoster.customers.problems().await[0].0.contains(expected));
        assert!(hoster.api("PUT", "2", ada()).await.0 >= 500);
        assert_eq!(fs::read_to_string(path).unwrap(), contents);
        assert_eq!(hoster.api("GET", "1", json!({})).await.1["state"], "active");
    }
}

#[tokio::test]
async fn a_corrected_address_gets_a_new_invite_and_the_old_one_is_withdrawn() {
    let (hoster, correction) = (Hoster::new("download = 'https://a.test/cli'").await, json!({ "email": "b@a.test" }));
    let (_, old) = hoster.api("PUT", "1", ada()).await;
    let (_, new) = hoster.api("PUT", "1", correction.clone()).await;
    assert_ne!(new["invite"], old["invite"]);
    assert_eq!(hoster.api("PUT", "1", correction).await.1, new);
    assert_eq!(hoster.mesh().invites.len(), 1);
    let [mail] = &hoster.mails_after(MINUTE).await[..] else { panic!("expected one mail") };
    assert_eq!(header(mail, "To"), "b@a.test");
    assert!(mail.contains(new["invite"].as_str().unwrap()) && mail.contains("https://a.test/cli"));
}

#[tokio::test]
async fn an_invite_comes_with_the_command_that_installs_the_client() {
    let hoster = Hoster::new("releases = ' https://a.test/bocage/install.sh'").await;
    hoster.api("PUT", "1", ada()).await;
    let [mail] = &hoster.mails_after(MINUTE).await[..] else { panic!("expected one mail") };
    assert!(mail.contains("curl -fsSL https://a.test/bocage/install.sh | sh -s -- https://a.test/bocage"), "{mail}");
    for unfit in ["http://a.test", "https://a.test/$(id)", "https://a.test/?a&b", "a.test"] {
        let error =
            serde_json::from_value::<crate::settings::CustomerSettings>(json!({ "releases": unfit })).unwrap_err();
        assert!(error.to_string().contains("HTTPS address"), "{unfit}");
    }
}

#[tokio::test]
async fn a_repeated_suspension_takes_a_new_reason_before_and_after_login() {
    let hoster = Hoster::with_tenant().await;
    hoster.api("PUT", "2", ada()).await;
    for path in ["1/suspend", "2/suspend"] {
        for (reason, expected) in [(Some("a"), "a"), (Some("b"), "b"), (None, "b")] {
            assert_eq!(hoster.api("POST", path, json!({ "reason": reason })).await.1["reason"], expected);
        }
    }
}
