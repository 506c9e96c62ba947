//! The signatures are AWS's published examples.

use futures::TryStreamExt as _;

use super::*;
use crate::api::{Body, payload::Payload};

const MAY_2013_MS: u64 = 1_369_353_600_000;

/// The first line of `head` has the method and the target.
async fn outcome(head: &str, body: &str, now_ms: u64) -> String {
    let (method, target) = head.lines().next().unwrap().split_once(' ').unwrap();
    let headers = head.lines().filter_map(|line| line.trim().split_once(": "));
    let request =
        headers.fold(Request::builder().method(method).uri(target), |it, (name, value)| it.header(name, value));
    let mut request = Parsed::of(&request.body(()).unwrap().into_parts().0, None).unwrap();
    let key = Credential { secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".into(), bucket: None, read_only: false };
    let read = async {
        let chain = verify(&mut request, &[("AKIAIOSFODNN7EXAMPLE".into(), key)].into(), now_ms)?;
        Payload::of(&request, Body::new(s3s::Body::from(body.to_owned())), chain)?.data.try_collect::<Vec<_>>().await
    };
    read.await.map_or_else(|error| error.code().as_str().into(), |data| data.concat().len().to_string())
}

#[tokio::test]
async fn a_streaming_upload_is_signed_from_its_head_to_its_trailer() {
    let head = "PUT http://s3.amazonaws.com/examplebucket/chunkObject.txt
        content-encoding: aws-chunked
        x-amz-content-sha256: STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER
        x-amz-date: 20130524T000000Z
        x-amz-decoded-content-length: 66560
        x-amz-storage-class: REDUCED_REDUNDANCY
        x-amz-trailer: x-amz-checksum-crc32c
        authorization: AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
        SignedHeaders=content-encoding;host;x-amz-content-sha256;x-amz-date;x-amz-decoded-content-length;\
        x-amz-storage-class;x-amz-trailer,Signature=106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e";
    let chunk = |size, signature| format!("{size:x};chunk-signature={signature}\r\n{}\r\n", "a".repeat(size));
    let first = chunk(65_536, "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2");
    let second = chunk(1_024, "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7");
    let end = "0;chunk-signature=2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992\r\n\
        x-amz-checksum-crc32c:sOO8/Q==\r\n\
        x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n";
    let body = first + &second + end;
    for (old, new, expected) in [
        ("", "", "66560"),
        ("PUT", "POST", "SignatureDoesNotMatch"),
        (".txt", ".txt?acl", "SignatureDoesNotMatch"),
        ("REDUCED_REDUNDANCY", "STANDARD", "SignatureDoesNotMatch"),
        ("aws-chunked", "aws-chunked\nx-amz-acl: public-read", "AccessDenied"),
        ("T000000Z", "T001600Z", "RequestTimeTooSkewed"),
        ("aaa\r", "aab\r", "SignatureDoesNotMatch"),
        (&second, "", "SignatureDoesNotMatch"),
        (end, "", "IncompleteBody"),
        (end, "0\r\n\r\n", "SignatureDoesNotMatch"),
        ("sOO8", "AAAA", "SignatureDoesNotMatch"),
    ] {
        assert_eq!(outcome(&head.replace(old, new), &body.replace(old, new), MAY_2013_MS).await, expected, "{old}");
    }
}

#[tokio::test]
async fn a_presigned_url_works_only_unchanged_and_until_it_expires() {
    let v4 = "GET http://examplebucket.s3.amazonaws.com/test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256\
        &X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524%2Fus-east-1%2Fs3%2Faws4_request&X-Amz-Date=20130524T000000Z\
        &X-Amz-Expires=86400&X-Amz-SignedHeaders=host\
        &X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
    let v2 = "GET /johnsmith/photos/puppy.jpg?AWSAccessKeyId=AKIAIOSFODNN7EXAMPLE&Expires=1175139620\
        &Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D";
    for (url, end_ms) in [(v4, MAY_2013_MS + 86_400_000), (v2, 1_175_139_620_000)] {
        assert_eq!(outcome(url, "", end_ms - 1).await, "0");
        assert_eq!(outcome(url, "", end_ms + 1).await, "AccessDenied");
        for added in ["&versionId=1", "&x-amz-copy-source=a/b", "&response-content-type=text/html"] {
            assert_eq!(outcome(&format!("{url}{added}"), "", end_ms - 1).await, "SignatureDoesNotMatch", "{added}");
        }
        assert_ne!(outcome(url.rsplit_once('&').unwrap().0, "", end_ms - 1).await, "0");
    }
}
