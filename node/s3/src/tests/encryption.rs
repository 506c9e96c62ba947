use data_encoding::BASE64;
use s3s::crypto::{Checksum as _, Md5, Sha256};

use super::{user::User, *};

const SSE: &str = "x-amz-server-side-encryption";
const SECRET: &str = "a line that no disk may show\n";

impl User {
    fn with_key(&self, prefix: &str, byte: u8) -> Self {
        self.with(&format!("{prefix}-customer-algorithm"), "AES256")
            .with(&format!("{prefix}-customer-key"), &BASE64.encode(&[byte; 32]))
            .with(&format!("{prefix}-customer-key-md5"), &BASE64.encode(&Md5::checksum(&[byte; 32])))
    }
}

fn shows(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

fn packs(dir: &tempfile::TempDir) -> Vec<u8> {
    let packs = fs::read_dir(dir.path().join("0/packs")).unwrap().flatten();
    packs.filter_map(|it| fs::read(it.path()).ok()).collect::<Vec<_>>().concat()
}

#[tokio::test]
async fn parts_copies_ranges_and_archives_round_trip_and_leave_no_plain_text_on_disk() {
    let body = SECRET.repeat(190_000).into_bytes();
    let (first, second) = body.split_at((5 << 20) + 1);
    let checksum = BASE64.encode(&Sha256::checksum(second));
    for is_customer in [false, true] {
        let ((old, old_dir), (new, new_dir)) = (World::start().await, World::start().await);
        let keyed = |user: User, prefix| if is_customer { user.with_key(prefix, 1) } else { user };
        let rule = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256\
            </SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
        old.owner().ok("PUT /?encryption", rule).await;
        let writer = keyed(old.owner(), SSE).with("x-amz-checksum-algorithm", "SHA256");
        let (line, parts) = writer.upload("parts", &[first, second]).await;
        writer.ok(&line, parts).await;
        writer.ok("PUT /empty", "").await;
        writer.with("content-md5", &BASE64.encode(&Md5::checksum(second))).ok("PUT /small", second).await;
        let copier = keyed(writer, "x-amz-copy-source-server-side-encryption");
        copier.with("x-amz-copy-source", "bucket/parts").ok("PUT /copy", "").await;

        let archive = old.export().await;
        let md5 = data_encoding::HEXLOWER.encode(&Md5::checksum(second));
        assert_eq!([SECRET, &checksum, &md5].map(|text| shows(&archive, text)), [!is_customer; 3]);
        assert_eq!(new.import(&archive).await, None);
        for (world, dir) in [(&old, &old_dir), (&new, &new_dir)] {
            world.collect().await;
            assert!(packs(dir).len() > body.len() && !shows(&packs(dir), SECRET));
            let reader = keyed(world.owner(), SSE).with("x-amz-checksum-mode", "ENABLED");
            for line in ["GET /parts", "GET /copy"] {
                assert!(*reader.ok(line, "").await.0.body() == body);
                let range = reader.with("range", "bytes=5242879-5242890").ok(line, "").await;
                assert_eq!(*range.0.body(), body[5_242_879..=5_242_890]);
            }
            for line in ["HEAD /small", "HEAD /parts?partNumber=2"] {
                assert_eq!(reader.ok(line, "").await.header("x-amz-checksum-sha256"), checksum);
            }
            assert_eq!(reader.ok("GET /empty", "").await.header(SSE).is_empty(), is_customer);
        }
    }
}

#[tokio::test]
async fn only_the_customers_key_opens_an_object() {
    let (world, _dir) = World::start().await;
    let (owner, keyed) = (world.owner(), world.owner().with_key(SSE, 1));
    lock(&world.0).has_old_voter = true;
    assert_eq!(keyed.code("PUT /a", SECRET).await, "NotImplemented");
    lock(&world.0).has_old_voter = false;
    keyed.ok("PUT /a", SECRET).await;
    let part = keyed.upload("b", &[]).await.0.replace("POST /b?", "PUT /b?partNumber=1&");
    for (user, line, expected) in [
        (&owner, "GET /a", "InvalidRequest"),
        (&owner, &part, "InvalidRequest"),
        (&owner.with_key(SSE, 2), "GET /a", "InvalidArgument"),
        (&owner.with_key(SSE, 2), &part, "InvalidArgument"),
        (&keyed.with("x-amz-copy-source", "bucket/a"), "PUT /b", "InvalidRequest"),
        (&keyed.with(SSE, "AES256"), "PUT /b", "InvalidArgument"),
        (&owner.with(SSE, "aws:kms"), "PUT /b", "NotImplemented"),
    ] {
        assert_eq!(user.code(line, "").await, expected, "{line}");
    }
    assert_eq!(code(world.client(0).bytes("a", Version::Current).await), "InternalError");
}
