//! Details of S3's responses that clients depend on.

use super::*;

#[tokio::test]
async fn content_headers_and_the_class_come_back_as_they_were_sent() {
    let (world, _dir) = World::start().await;
    let owner = world.owner();
    for (name, value) in [
        ("content-disposition", "attachment; filename=\"crème.pdf\""),
        ("content-type", "multipart/form-data"),
        ("expires", "0"),
        ("expires", "Thu, 01 Jan 2032 00:00:00 GMT"),
        ("x-amz-storage-class", "STANDARD_IA"),
    ] {
        let (line, parts) = owner.with(name, value).upload("b", &[b"1"]).await;
        owner.ok(&line, parts).await;
        owner.with(name, value).ok("PUT /a", "").await;
        for line in ["HEAD /a", "GET /b"] {
            assert_eq!(owner.ok(line, "").await.header(name), value);
        }
    }
    assert_eq!(owner.ok("GET /", "").await.element("StorageClass"), Some("STANDARD_IA"));
    owner.ok("PUT /a?Cache-Control=no-cache&other=1", "").await;
    let head = owner.ok("HEAD /a?response-expires=0", "").await;
    assert_eq!([head.header("cache-control"), head.header("expires")], ["no-cache", "0"]);
    assert_eq!(owner.code("PUT /a?uploadId=1", "").await, "NotImplemented");
    let denied = world.visitor().send("GET /a", "").await;
    assert_eq!(denied.element("RequestId"), Some(denied.header("x-amz-request-id")));
}

#[tokio::test]
async fn versions_and_markers_are_listed_newest_first() {
    let (world, _dir) = World::start().await;
    world.client(0).configure(Setting::Versioning(true)).await;
    for line in ["PUT /a", "DELETE /a", "PUT /a"] {
        world.owner().ok(line, "").await;
    }
    let listing = world.owner().ok("GET /?versions", "").await;
    let kinds = listing.text().split(['<', '>']).filter(|it| ["Version", "DeleteMarker"].contains(it));
    assert_eq!(kinds.collect::<Vec<_>>(), ["Version", "DeleteMarker", "Version"]);
}

#[tokio::test]
async fn a_completion_repeats_only_with_its_parts_whose_checksums_survive_an_export() {
    let ((old, _old), (new, _new)) = (World::start().await, World::start().await);
    let rule = "<Rule><Status>Enabled</Status><Expiration><Days>5</Days></Expiration></Rule>";
    let owner = old.owner();
    owner.ok("PUT /?lifecycle", format!("<LifecycleConfiguration>{rule}</LifecycleConfiguration>")).await;
    let (line, parts) = owner.with("x-amz-checksum-algorithm", "CRC32").upload("a", &[b"abc"]).await;
    assert_eq!(owner.with("x-amz-checksum-crc32c", "AAAAAA==").code(&line, &parts).await, "InvalidRequest");
    let copier = owner.with("x-amz-copy-source", "bucket/a");
    for (user, line, body) in
        [(&owner, &*line, &*parts), (&owner, &line, &parts), (&owner, "PUT /b", ""), (&copier, "PUT /c", "")]
    {
        assert!(user.ok(line, body).await.header("x-amz-expiration").contains("expiry-date"), "{line}");
    }
    assert_eq!(owner.code(&line, &parts.replace("9001", "0000")).await, "NoSuchUpload");
    assert_eq!(new.import(&old.export().await).await, None);
    let attributes = new.owner().with("x-amz-object-attributes", "ETag,ObjectParts").ok("GET /a?attributes", "").await;
    assert_eq!(attributes.element("ChecksumCRC32"), Some("NSRBwg=="));
    assert!(attributes.element("ETag").unwrap().ends_with("-1"));
}

#[test]
fn the_longest_list_of_parts_fits_in_a_chunk() {
    let extent = model::Extent { chunk_bytes: u32::MAX, size: u64::MAX, ..Default::default() };
    assert!(crate::wire::encode(&extent.part(Some("a".repeat(44)))).len() * 10_001 < 1 << 20);
}
