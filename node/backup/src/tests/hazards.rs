//! Versioning and lifecycle rules, as services describe them.
use super::{
    scripted::{EMPTY_LISTING, Service, rejection},
    *,
};
use crate::{
    internal::{Hazard, hazards},
    keys::Secret,
};

const NONCURRENT: &str =
    "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>";

/// A reader of `s3://vault/shop`, and the service that gives these answers.
async fn bucket(versioning: (u16, String), lifecycle: (u16, String)) -> (Reader, Service) {
    let service = Service::start(move |request| match request.url.query() {
        Some("versioning=") => versioning.clone(),
        Some("lifecycle=") => lifecycle.clone(),
        _ => (200, String::new()),
    })
    .await;
    (Reader::new(service.repository().store, Secret(TENANT.into())), service)
}

fn versioning(status: &str) -> (u16, String) {
    (200, format!("<VersioningConfiguration xmlns=\"s3\">{status}</VersioningConfiguration>"))
}

fn one_rule(content: &str) -> (u16, String) {
    (200, format!("<LifecycleConfiguration><Rule><ID>a</ID>{content}</Rule></LifecycleConfiguration>"))
}

async fn found(reader: &Reader) -> Vec<String> {
    let name = |hazard| match hazard {
        Hazard::KeepsVersions { are_rules_known: true, .. } => "versions".into(),
        Hazard::KeepsVersions { are_rules_known: false, .. } => "versions, perhaps".into(),
        Hazard::Archives { class, .. } => class,
        Hazard::Expires { .. } => "expires".into(),
    };
    hazards(reader).await.into_iter().map(name).collect()
}

#[tokio::test]
async fn versions_are_reported_with_the_rule_that_deletes_them() {
    let no_rules = || rejection(404, "NoSuchLifecycleConfiguration");
    let (reader, _service) = bucket(versioning("<Status>Enabled</Status>"), no_rules()).await;
    assert_eq!(found(&reader).await, ["versions"]);
    let text = hazards(&reader).await[0].to_string();
    let rule: serde_json::Value = serde_json::from_str(&text[text.find('{').unwrap()..]).unwrap();
    assert_eq!(rule["Filter"]["Prefix"], "shop/");
    assert_eq!(rule["NoncurrentVersionExpiration"]["NoncurrentDays"], 30);

    for status in ["", "<Status>Suspended</Status>"] {
        let (reader, _service) = bucket(versioning(status), no_rules()).await;
        reader.writer("").probe().await.unwrap();
        assert!(found(&reader).await.is_empty(), "{status}");
    }
}

#[tokio::test]
async fn a_delete_marker_reveals_versions_if_the_settings_cannot_be_read() {
    for answer in [rejection(403, "AccessDenied"), rejection(501, "NotImplemented"), (200, EMPTY_LISTING.into())] {
        let (reader, _service) = bucket(answer.clone(), answer).await;
        assert!(found(&reader).await.is_empty());
        reader.writer("").probe().await.unwrap();
        assert_eq!(found(&reader).await, ["versions, perhaps"]);
    }
}

#[tokio::test]
async fn only_the_rules_that_apply_to_the_repository_count() {
    let transitions = "<Transition><Days>30</Days><StorageClass>STANDARD_IA</StorageClass></Transition>\
                       <Transition><Days>90</Days><StorageClass>GLACIER</StorageClass></Transition>";
    let expiration = "<Expiration><Days>90</Days></Expiration>";
    let markers = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
    let spares_one = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>\
                      <NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionExpiration>";
    let tag = "<Tag><Key>a</Key><Value>b</Value></Tag>";
    let cases: [(&str, &str, &str, &[&str]); 13] = [
        ("Enabled", "<Filter/>", NONCURRENT, &[]),
        ("Enabled", "<Prefix></Prefix>", NONCURRENT, &[]),
        ("Enabled", "<Filter><Prefix>shop/</Prefix></Filter>", &format!("{NONCURRENT}{markers}"), &[]),
        ("Disabled", "<Filter/>", NONCURRENT, &["versions"]),
        ("Enabled", "<Prefix>shop2/</Prefix>", NONCURRENT, &["versions"]),
        ("Enabled", "<Filter><Prefix>shop/pins/</Prefix></Filter>", NONCURRENT, &["versions"]),
        ("Enabled", &format!("<Filter>{tag}</Filter>"), NONCURRENT, &["versions"]),
        ("Enabled", "<Filter/>", spares_one, &["versions"]),
        ("Enabled", "<Filter><Prefix>sh</Prefix></Filter>", transitions, &["GLACIER", "versions"]),
        ("Enabled", "<Filter><And><Prefix>shop/packs/</Prefix></And></Filter>", transitions, &["GLACIER", "versions"]),
        ("Enabled", &format!("<Filter><And>{tag}<Prefix/>{tag}</And></Filter>"), transitions, &["versions"]),
        ("Enabled", "<Filter><Prefix>logs/</Prefix></Filter>", expiration, &["versions"]),
        ("Enabled", "<Filter></Filter>", &format!("{expiration}{NONCURRENT}"), &["expires"]),
    ];
    for (status, filter, actions, expected) in cases {
        let rule = format!("{filter}<Status>{status}</Status>{actions}");
        let (reader, _service) = bucket(versioning("<Status>Enabled</Status>"), one_rule(&rule)).await;
        assert_eq!(found(&reader).await, expected, "{rule}");
    }
}
