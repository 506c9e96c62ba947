//! Key rights, policies and public access.

use serde_json::{Value, json};

use super::*;
use crate::{Call, Right, model::Root};

const DENIED: &str = "AccessDenied";

impl World {
    /// Each statement is for everyone and everything, unless it says otherwise.
    pub(super) async fn set_policy(&self, mut statements: Value) -> String {
        for statement in statements.as_array_mut().unwrap() {
            for field in ["Principal", "Action", "Resource"] {
                statement.as_object_mut().unwrap().entry(field).or_insert("*".into());
            }
        }
        self.owner().code("PUT /?policy", &json!({"Statement": statements}).to_string()).await
    }
}

#[tokio::test]
async fn each_request_needs_all_of_its_rights_and_no_other() {
    use Right::*;
    let (world, _dir) = World::start().await;
    world.client(0).configure(Setting::Versioning(true)).await;
    world.client(0).configure(Setting::Document(Document::Lock, Some(Data("<ObjectLockConfiguration/>".into())))).await;
    let lock =
        [("x-amz-object-lock-mode", "GOVERNANCE"), ("x-amz-object-lock-retain-until-date", "2100-01-01T00:00:00Z")];
    let bypass = [("x-amz-bypass-governance-retention", "true")];
    let batch = "<Delete><Object><Key>in/a</Key><VersionId>ID</VersionId></Object></Delete>";
    for (needed, line, headers, body) in [
        (&[Get][..], "GET /in/a", &[][..], ""),
        (&[List], "GET /?prefix=in%2F&versions", &[], ""),
        (&[Put], "POST /in/a?uploads", &[], ""),
        (&[Put, Get], "PUT /in/b", &[("x-amz-copy-source", "bucket/in/a")], ""),
        (&[Put, Tag], "PUT /in/a?x-amz-tagging=a", &[], ""),
        (&[Put, Publish], "PUT /in/a", &[("x-amz-acl", "public-read")], ""),
        (&[Put, Retention], "PUT /in/a", &lock, ""),
        (&[Put, LegalHold], "PUT /in/a", &[("x-amz-object-lock-legal-hold", "ON")], ""),
        (&[Tag], "PUT /in/a?tagging", &[], "<Tagging><TagSet/></Tagging>"),
        (&[LegalHold], "PUT /in/a?legal-hold", &[], "<LegalHold><Status>OFF</Status></LegalHold>"),
        (&[Retention, BypassGovernance], "PUT /in/a?retention", &bypass, "<Retention/>"),
        (&[Delete], "DELETE /in/a", &[], ""),
        (&[DeleteVersions, BypassGovernance], "DELETE /in/a?versionId=ID", &bypass, ""),
        (&[DeleteVersions, BypassGovernance], "POST /?delete", &bypass, batch),
        (&[Configure], "DELETE /?policy&prefix=out%2F", &[], ""),
    ] {
        let stored = lock.iter().fold(world.owner(), |user, it| user.with(it.0, it.1)).ok("PUT /in/a", "").await;
        let [line, body] = [line, body].map(|it| it.replace("ID", stored.header("x-amz-version-id")));
        let user = |rights: &[Right], prefix| {
            headers.iter().fold(world.restricted(rights, prefix), |user, it| user.with(it.0, it.1))
        };
        for missing in needed {
            let others: Vec<_> = Right::ALL.iter().copied().filter(|it| it != missing).collect();
            assert_eq!(user(&others, "").code(&line, &body).await, DENIED, "{line} without {missing:?}");
        }
        assert_eq!(user(Right::ALL, "out/").code(&line, &body).await, DENIED, "{line}");
        assert_eq!(world.visitor().code(&line, &body).await, DENIED, "{line}");
        assert_eq!(
            user(needed, if needed == [Configure] { "" } else { "in/" }).code(&line, &body).await,
            "OK",
            "{line}"
        );
    }
    let outsider = world.restricted(Right::ALL, "out/");
    assert_eq!(outsider.with("x-amz-copy-source", "bucket/in/b").code("PUT /out/b", "").await, DENIED);
    assert_eq!(outsider.code("GET /?prefix=out%2F&prefix=p", "").await, "InvalidRequest");
}

#[tokio::test]
async fn conditions_see_the_request_and_a_deny_binds_keys_too() {
    let (world, _dir) = World::start().await;
    let (owner, visitor) = (world.owner(), world.visitor());
    owner.with("x-amz-tagging", "open=yes").ok("PUT /tagged", "").await;
    owner.with("x-amz-acl", "public-read").ok("PUT /secret", "").await;
    let statements = json!([
        {"Effect": "Allow", "Action": "s3:GetObject", "Condition": {"Null": {"s3:ExistingObjectTag/open": false}}},
        {"Effect": "Allow", "Action": "s3:ListBucket", "Condition": {"StringLike": {"s3:prefix": "t*"}}},
        {"Effect": "Allow", "Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}},
        {"Effect": "Deny", "Resource": "arn:aws:s3:::bucket/s*", "Condition": {"Bool": {"aws:SecureTransport": false}}},
        {"Effect": "Deny", "Action": "s3:PutObject", "Condition": {"Null": {"s3:x-amz-storage-class": true}}},
        {"Effect": "Deny", "Action": "s3:Delete*", "Principal": {"AWS": "arn:aws:iam:::user/KEY"}},
    ]);
    assert_eq!(world.set_policy(statements).await, "OK");
    let (office, classed) =
        (visitor.with("x-forwarded-for", "10.0.0.1"), owner.with("x-amz-storage-class", "STANDARD"));
    let (line, parts) = classed.upload("parts", &[b"1"]).await;
    owner.ok(&line, parts).await;
    for (user, line, expected) in [
        (&visitor, "GET /tagged", "OK"),
        (&visitor, "GET /parts", DENIED),
        (&visitor, "GET /missing?prefix=t", DENIED),
        (&visitor, "GET /?prefix=t", "OK"),
        (&visitor, "GET /", DENIED),
        (&visitor, "GET /secret", DENIED),
        (&visitor.with("x-forwarded-proto", "https"), "GET /secret", "OK"),
        (&classed.with("x-amz-copy-source", "bucket/secret"), "PUT /copy", DENIED),
        (&owner, "POST /parts?uploads", DENIED),
        (&owner, "DELETE /parts", DENIED),
        (&office, "DELETE /parts", "OK"),
        (&office, "DELETE /?policy", DENIED),
        (&world.restricted(Right::ALL, ""), "DELETE /?policy", DENIED),
        (&owner, "DELETE /?policy", "OK"),
    ] {
        assert_eq!(user.code(line, "").await, expected, "{line}");
    }
    world.client(0).configure(Setting::Document(Document::Policy, Some(Data("from the future".into())))).await;
    assert_eq!(owner.code("GET /tagged", "").await, DENIED);
}

#[tokio::test]
async fn a_block_closes_a_public_bucket() {
    let (world, _dir) = World::start().await;
    let (opener, everything) = (world.owner().with("x-amz-acl", "public-read-write"), json!([{"Effect": "Allow"}]));
    for (user, expected) in [(&opener, "OK"), (&opener.with("x-amz-acl", "public-read"), DENIED), (&opener, "OK")] {
        user.ok("PUT /?acl", "").await;
        assert_eq!(world.visitor().code("PUT /a", "").await, expected);
    }
    assert_eq!(world.set_policy(everything.clone()).await, "OK");
    let flags = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
    let (root, flags) = ("PublicAccessBlockConfiguration", flags.map(|it| format!("<{it}>true</{it}>")).concat());
    world.owner().ok("PUT /?publicAccessBlock", format!("<{root}>{flags}</{root}>")).await;
    assert_eq!(world.visitor().code("PUT /a", "").await, DENIED);
    assert_eq!(opener.code("PUT /?acl", "").await, DENIED);
    assert_eq!(world.set_policy(everything).await, DENIED);
}

#[tokio::test]
async fn a_deny_waits_for_the_voters_and_then_shuts_out_older_nodes() {
    let (world, _dir) = World::start().await;
    let write = Call::Mutate { session: 0, pins: 0, bucket: "bucket".into(), mutation: Box::new(Mutation::Fence) };
    for (has_old_voter, effect, expected, format) in
        [(true, "Deny", "NotImplemented", 1), (false, "Allow", "OK", 1), (false, "Deny", "OK", 2)]
    {
        lock(&world.0).has_old_voter = has_old_voter;
        assert_eq!(world.set_policy(json!([{"Effect": effect}])).await, expected);
        assert_eq!(world.client(0).get::<Root>(Row::root()).await.unwrap().unwrap().format, format);
        assert_eq!(world.gateway(0).check_format(1, &write).await.is_ok(), format == 1);
    }
}
