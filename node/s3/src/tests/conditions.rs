//! Conditional reads, writes, copies and deletes.

use super::*;

#[tokio::test]
async fn every_tag_condition_takes_a_list() {
    let (world, _dir) = World::start().await;
    let owner = world.owner();
    let tag = owner.ok("PUT /a", "1").await.header("etag").to_owned();
    let bare = tag.trim_matches('"');
    let copier = owner.with("x-amz-copy-source", "bucket/source");
    owner.ok("PUT /source", "1").await;
    for (list, is_listed) in [
        (format!("\"0\", {tag}"), true),
        (format!("{bare},0"), true),
        (format!(", W/{tag} ,\"x,y\""), true),
        ("*".into(), true),
        ("\"0\", \"1\"".into(), false),
        (format!("\"0,{bare}\""), false),
    ] {
        for (name, holds, failed_read) in [("if-match", is_listed, 412), ("if-none-match", !is_listed, 304)] {
            let (user, case) = (owner.with(name, &list), format!("{name}: {list}"));
            for line in ["GET /a", "HEAD /a"] {
                assert_eq!(user.send(line, "").await.0.status(), if holds { 200 } else { failed_read }, "{case}");
            }
            let expected = if holds { "OK" } else { "PreconditionFailed" };
            assert_eq!(user.code("PUT /a", "1").await, expected, "{case}");
            assert_eq!(copier.with(name, &list).code("PUT /a", "").await, expected, "{case}");
            let of_source = copier.with(&format!("x-amz-copy-source-{name}"), &list);
            assert_eq!(of_source.code("PUT /b", "").await, expected, "{case}");
            let (line, parts) = owner.upload("a", &[b"1"]).await;
            assert_eq!(user.code(&line, &parts).await, expected, "{case}");
            owner.ok("PUT /a", "1").await;
        }
        let deleted = owner.with("if-match", &list).code("DELETE /a", "").await;
        assert_eq!(deleted, if is_listed { "OK" } else { "PreconditionFailed" }, "{list}");
        owner.ok("PUT /a", "1").await;
    }
    assert_eq!(owner.with("if-match", "\"0\", \"1").code("DELETE /a", "").await, "InvalidArgument");
}

#[tokio::test]
async fn a_conditional_delete_adds_a_marker_only_over_the_object_that_it_describes() {
    let (world, _dir) = World::start().await;
    world.client(0).configure(Setting::Versioning(true)).await;
    let owner = world.owner();
    let markers = async || owner.ok("GET /?versions", "").await.text().matches("<DeleteMarker>").count();
    let tag = owner.ok("PUT /deleted", "1").await.header("etag").to_owned();
    owner.ok("PUT /changed", "22").await;
    owner.with("if-match", "*").ok("DELETE /deleted", "").await;
    assert_eq!(markers().await, 1);
    for (key, name, value, expected) in [
        ("changed", "if-match", &*tag, "PreconditionFailed"),
        ("changed", "x-amz-if-match-size", "1", "PreconditionFailed"),
        ("deleted", "if-match", &tag, "PreconditionFailed"),
        ("deleted", "if-match", "*", "PreconditionFailed"),
        ("deleted", "x-amz-if-match-size", "0", "PreconditionFailed"),
        ("missing", "if-match", &tag, "NoSuchKey"),
        ("missing", "if-match", "*", "NoSuchKey"),
        ("missing", "x-amz-if-match-size", "1", "OK"),
    ] {
        assert_eq!(owner.with(name, value).code(&format!("DELETE /{key}"), "").await, expected, "{key} {name} {value}");
        if name == "if-match" {
            let batch = format!("<Delete><Object><Key>{key}</Key><ETag>{value}</ETag></Object></Delete>");
            assert_eq!(owner.code("POST /?delete", &batch).await, expected, "{batch}");
        }
        assert_eq!(markers().await, 1, "{key} {name} {value}");
    }
}
