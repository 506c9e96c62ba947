use super::*;

const FORM: &str = "name=%22%3E%3Cscript%3EEve&street=1+Main+St&city=Cork&country=IE&terms=accepted";
const VISITOR: (&str, &str) = ("x-real-ip", "192.0.2.1");

impl Hoster {
    async fn apply(&self, client: &str, user: &str) -> (u16, String) {
        self.request("POST", "/", ("x-real-ip", client), &format!("{FORM}&email={user}@example.org")).await
    }

    /// Signs up, and returns the path in the mail.
    async fn link(&self) -> String {
        self.apply(VISITOR.1, "ada").await;
        let mail = self.mails_after(MINUTE).await.pop().unwrap();
        assert!(!mail.contains("Eve") && !mail.contains("Cork"), "{mail}");
        mail.lines().find_map(|it| it.strip_prefix("https://a.test")).unwrap().into()
    }
}

#[tokio::test]
async fn a_confirmed_address_gets_one_invite_with_the_stated_quota() {
    let hoster = Hoster::new("signup = 'open'\ntrial_apps = 1\ntrial_memory = '512 MiB'").await;
    let link = hoster.link().await;
    let (_, review) = hoster.request("GET", &link, VISITOR, "").await;
    for expected in ["margin of 12.5%", "14 days of notice", "no right to hold", "1 app,", "512 MiB", "Eve"] {
        assert!(review.contains(expected), "{expected}");
    }
    assert!(hoster.mesh().invites.is_empty(), "opening the link changes nothing");
    let (_, page) = hoster.request("POST", &link, VISITOR, &format!("{FORM}&email=other@example.org")).await;
    assert!(page.contains("bocage login") && !page.contains("<script") && !review.contains("<script"));
    assert_eq!(hoster.request("POST", &link, VISITOR, FORM).await.1, page);
    assert_eq!(hoster.mesh().invites.values().map(|it| it.unwrap().apps).collect::<Vec<_>>(), [1]);
    let [mail] = &hoster.mails_after(MINUTE).await[..] else { panic!("expected one mail") };
    assert_eq!([header(mail, "To"), header(mail, "Content-Type")], ["ada@example.org", "text/plain; charset=utf-8"]);
}

#[tokio::test]
async fn with_approval_the_hoster_decides() {
    let hoster = Hoster::new("signup = 'approval'").await;
    let link = hoster.link().await;
    let id = link.split('/').nth(2).unwrap();
    let refusal = hoster.act(&format!("{id}/approve")).await;
    assert_eq!(refusal["status"], 409);
    assert!(refusal["detail"].as_str().unwrap().contains("open the link in their mail"), "{refusal}");
    assert!(hoster.request("POST", &link, VISITOR, FORM).await.1.contains("waiting for approval"));
    assert!(header(&hoster.mails_after(MINUTE).await[0], "To").contains("hosting@alder.test"));
    hoster.act(&format!("{id}/reject")).await;
    assert!(hoster.request("POST", &link, VISITOR, FORM).await.1.contains("already signed up"));
    assert!(hoster.mesh().invites.is_empty());
    assert_eq!(hoster.act(&format!("{id}/approve")).await["terms"], "https://alder.test/terms");
    assert_eq!(hoster.subjects_after(MINUTE).await, "Your sign-up was declined|Your invite");
}

#[tokio::test]
async fn the_form_neither_reveals_nor_changes_nor_floods_a_customer() {
    let mut hoster = Hoster::new("signup = 'open'").await;
    hoster.api("PUT", "1", json!({ "email": "ada@example.org", "name": "Ada", "tenant": TENANT })).await;
    let unknown = hoster.apply(VISITOR.1, "bob").await;
    hoster.mails_after(MINUTE).await;
    for (user, mails) in [("ada", 1), ("ADA", 1), ("ada%2B1", 1), ("ada%2B2", 0), ("ada", 0)] {
        hoster.restart();
        assert_eq!(hoster.apply(VISITOR.1, user).await, unknown);
        assert_eq!(hoster.mails_after(MINUTE).await.len(), mails);
    }
    assert_eq!(hoster.api("GET", "1", json!({})).await.1["name"], "Ada");
}

#[tokio::test]
async fn signups_are_limited_per_network_and_in_total() {
    let hoster = Hoster::new("signup = 'open'\nsignups_per_network = 1\nsignups_per_hour = 3").await;
    for (client, status) in [
        ("192.0.2.1", 200),
        ("192.0.2.2", 429),
        ("2001:db8::1", 200),
        ("2001:db8:0:1::1", 429),
        ("198.51.100.1", 200),
        ("203.0.113.1", 429),
    ] {
        assert_eq!(hoster.apply(client, &crate::random::<4>()).await.0, status, "{client}");
    }
    assert_eq!(hoster.mails_after(MINUTE * 60).await.len(), 3);
    assert_eq!(hoster.apply("192.0.2.2", "ada").await.0, 200);
}

#[tokio::test]
async fn only_the_newest_link_works_and_an_unconfirmed_record_is_erased() {
    let hoster = Hoster::new("signup = 'open'").await;
    let (old, new) = (hoster.link().await, hoster.link().await);
    let unknown = hoster.request("POST", "/confirm/a/b", VISITOR, FORM).await;
    assert_eq!(hoster.request("POST", &old, VISITOR, FORM).await, unknown);
    hoster.mesh().wait(DAY);
    assert_eq!(hoster.request("POST", &new, VISITOR, FORM).await, unknown);
    hoster.customers.check_all().await;
    assert_eq!(hoster.directory.path().read_dir().unwrap().count(), 1, "only the token remains");
}

#[tokio::test]
async fn incomplete_foreign_and_oversized_forms_cause_no_mail() {
    let (hoster, form) = (Hoster::new("signup = 'open'").await, format!("{FORM}&email=a@example.org"));
    for body in [form.replace("accepted", ""), form.replace("Cork", "+"), format!("{form}&vat_id=<script>")] {
        let (status, page) = hoster.request("POST", "/", VISITOR, &body).await;
        assert!(status == 422 && page.contains("1 Main St") && !page.contains("<script"), "{body}");
    }
    hoster.request("POST", "/", ("sec-fetch-site", "cross-site"), &form).await;
    assert_eq!(hoster.request("POST", "/", VISITOR, &"x".repeat(20_000)).await.0, 413);
    assert_eq!(hoster.subjects_after(MINUTE).await, "");
}

#[tokio::test]
async fn by_default_only_the_operators_are_published() {
    let hoster = Hoster::new("").await;
    assert_eq!(hoster.apply(VISITOR.1, "ada").await.0, 404);
    assert!(hoster.request("GET", "/operators", VISITOR, "").await.1.contains("&#60;b&#62;birch"));
}
