use super::*;
use crate::mail::{Outbox, Text};

async fn with_two_invites() -> Hoster {
    let hoster = Hoster::new("").await;
    for id in ["ada", "bob"] {
        hoster.api("PUT", id, json!({ "email": format!("{id}@example.org") })).await;
    }
    hoster
}

#[tokio::test]
async fn mail_outlasts_a_failing_relay_and_restarts() {
    let mut hoster = with_two_invites().await;
    lock(&hoster.relay.state).rejects = Some(("MAIL", "530 log in first"));
    assert!(!hoster.customers.send_due(0).await);
    assert_eq!(lock(&hoster.relay.state).connections, 1);
    hoster.restart();
    assert!(hoster.customers.problems().await[0].0.contains("log in first"));
    lock(&hoster.relay.state).rejects = None;
    assert_eq!(hoster.subjects_after(MINUTE).await, "Your invite|Your invite");
    hoster.restart();
    assert_eq!(hoster.subjects_after(DAY).await, "");
    assert_eq!(hoster.customers.problems().await, []);
}

#[tokio::test]
async fn a_rejected_address_delays_nobody_else_and_can_be_corrected() {
    let hoster = with_two_invites().await;
    lock(&hoster.relay.state).rejects = Some(("ada@", "550 no such user"));
    assert_eq!(header(&hoster.mails_after(MINUTE).await[0], "To"), "bob@example.org");
    assert_eq!((lock(&hoster.relay.state).connections, hoster.customers.mail_backlog()), (2, (1, 1)));
    hoster.api("PUT", "ada", json!({ "email": "new@example.org" })).await;
    assert_eq!(header(&hoster.mails_after(Duration::ZERO).await[0], "To"), "new@example.org");
}

#[tokio::test]
async fn a_relay_without_starttls_gets_nothing() {
    let hoster = with_two_invites().await;
    hoster.mesh().config.mail = Some(hoster.relay.settings("starttls"));
    assert_eq!(hoster.subjects_after(MINUTE).await, "");
    let error = hoster.customers.send_test("a@example.org").await.unwrap_err().detail;
    assert!(error.contains("STARTTLS") && error.contains("mail.security") && !error.contains("internal"), "{error}");
}

#[test]
fn a_full_outbox_keeps_the_important_notice() {
    let mut outbox = Outbox::default();
    for number in 0..1_000 {
        outbox.notify(Some(Text::new("", format!("({number})"))), number == 0);
    }
    let body = outbox.next(Timestamp(0)).unwrap().text.body;
    assert!(body.starts_with("(0)\n\n(901)") && body.contains("900 notices did not fit"), "{body}");
}
