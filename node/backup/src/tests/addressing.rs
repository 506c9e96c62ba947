//! Where the bucket's name goes: in the path or in the hostname.
use super::{
    scripted::{EMPTY_LISTING, Request, Service, rejection},
    *,
};
use crate::internal::{locate, with_credentials};

/// A service at `s3.localhost` with the bucket `vault`, which takes both styles.
fn either_style(request: &Request) -> (u16, String) {
    let path = request.url.path().trim_start_matches('/');
    let (bucket, key) = match request.host().strip_suffix(".s3.localhost") {
        Some(bucket) => (bucket, path),
        None => path.split_once('/').unwrap_or((path, "")),
    };
    match (request.method.as_str(), bucket, key) {
        ("GET", "", _) => (200, "<ListAllMyBucketsResult/>".into()),
        ("GET", "vault", "") => (200, EMPTY_LISTING.into()),
        ("GET", _, "") => rejection(404, "NoSuchBucket"),
        ("GET", ..) => rejection(404, "NoSuchKey"),
        _ => (200, String::new()),
    }
}

async fn hostname_only(code: &'static str) -> Service {
    Service::start(move |request| match request.host() {
        "vault.s3.localhost" => either_style(request),
        _ => rejection(403, code),
    })
    .await
}

async fn locate_at(service: &Service, url: &str, endpoint: &str) -> Result<Target> {
    let endpoint = endpoint.replace("PORT", &service.port.to_string());
    locate(target(url, &format!("AWS_ENDPOINT=http://{endpoint}")).unwrap(), &http_client()).await
}

/// Where a node, which gets the target in CBOR, writes an object.
async fn written(service: &Service, target: &Target) -> String {
    let decoded: Target = minicbor::decode(&minicbor::to_vec(target).unwrap()).unwrap();
    Repository::new(&decoded, http_client()).unwrap().store.put("object", vec![1].into()).await.unwrap();
    let request = service.requests().pop().unwrap();
    assert!(request.url.as_str().starts_with(decoded.endpoint()), "nodes check the address of the endpoint alone");
    format!("{}{}", request.host(), request.url.path())
}

#[tokio::test]
async fn an_endpoint_may_already_name_the_bucket() {
    let service = Service::start(either_style).await;
    for (endpoint, expected) in [
        ("s3.localhost:PORT", "s3.localhost/vault/shop/object"),
        ("s3.localhost:PORT/vault/", "s3.localhost/vault/shop/object"),
        ("vault.s3.localhost:PORT", "vault.s3.localhost/shop/object"),
    ] {
        let target = locate_at(&service, "s3://vault/shop", endpoint).await.unwrap();
        assert_eq!(written(&service, &target).await, expected);
    }
    for endpoint in ["other.s3.localhost:PORT", "s3.localhost:PORT/other", "s3.localhost:PORT/vault/shop"] {
        let result = locate_at(&service, "s3://vault/shop", endpoint).await;
        assert!(matches!(result, Err(Error::NotABucket { .. })), "{endpoint}: {result:?}");
    }
    let result = locate_at(&service, "s3://other/shop", "s3.localhost:PORT/other").await;
    assert!(matches!(result, Err(Error::NoBucket { .. })), "{result:?}");
}

#[tokio::test]
async fn a_hostname_may_start_with_the_name_of_a_bucket_by_chance() {
    let service = Service::start(|_| (200, EMPTY_LISTING.into())).await;
    let target = locate_at(&service, "s3://s3/shop", "s3.localhost:PORT").await.unwrap();
    assert_eq!(written(&service, &target).await, "s3.localhost/s3/shop/object");

    // The service's list of buckets must not pass for an empty bucket.
    let result = locate_at(&Service::start(either_style).await, "s3://s3/shop", "s3.localhost:PORT").await;
    assert!(matches!(result, Err(Error::NoBucket { .. })), "{result:?}");
}

#[tokio::test]
async fn a_service_that_rejects_the_path_style_gets_the_bucket_in_the_hostname() {
    let codes =
        ["SecondLevelDomainForbidden", "PathStyleDomainForbidden", "VirtualHostDomainRequired", "InvalidPathAccess"];
    for code in codes {
        let service = hostname_only(code).await;
        for endpoint in ["s3.localhost:PORT", "s3.localhost:PORT/vault", "vault.s3.localhost:PORT"] {
            let located = locate_at(&service, "s3://vault/shop", endpoint).await.unwrap();
            let limited = with_credentials(&located, target("s3://vault/shop", "AWS_ACCESS_KEY_ID=nodes").unwrap());
            assert_eq!(limited.key_id, "nodes");
            assert_eq!(written(&service, &limited).await, "vault.s3.localhost/shop/object");
        }
        for (url, endpoint) in [("s3://vault", "127.0.0.1:PORT"), ("s3://Vault", "s3.localhost:PORT")] {
            let result = locate_at(&service, url, endpoint).await;
            assert!(matches!(result, Err(Error::PathStyle { .. })), "{result:?}");
        }
    }
}

#[tokio::test]
async fn a_wrong_key_is_sent_to_no_other_host() {
    let service = hostname_only("AccessDenied").await;
    let result = locate_at(&service, "s3://vault/shop", "s3.localhost:PORT").await;
    assert!(matches!(result, Err(Error::Denied { .. })), "{result:?}");
    assert_eq!(service.requests().len(), 1);
}

/// The fields that version 0.3.0 has.
#[derive(Debug, PartialEq, minicbor::Encode, minicbor::Decode)]
struct ReleasedTarget(
    #[n(0)] String,
    #[n(1)] String,
    #[n(2)] String,
    #[n(3)] String,
    #[n(4)] String,
    #[n(5)] String,
    #[n(6)] Option<String>,
);

#[test]
fn released_versions_share_the_encoding_and_never_name_the_bucket_twice() {
    let [endpoint, region, bucket, prefix, key_id, secret] =
        ["https://s3.example", "us-east-1", "vault", "shop", "the-key", "the-secret"].map(String::from);
    let released = ReleasedTarget(endpoint, region, bucket, prefix, key_id, secret, None);
    let plain = target("s3://vault/shop", "AWS_ENDPOINT=s3.example").unwrap();
    assert_eq!(minicbor::decode::<Target>(&minicbor::to_vec(&released).unwrap()).unwrap(), plain);

    let typed_with_bucket = target("s3://vault/shop", "AWS_ENDPOINT=vault.s3.example").unwrap();
    for hosted in [plain.with_bucket_in_host(), typed_with_bucket.without_repeated_bucket()].map(Option::unwrap) {
        assert_eq!(hosted.endpoint(), "https://vault.s3.example");
        assert_eq!(minicbor::decode::<ReleasedTarget>(&minicbor::to_vec(&hosted).unwrap()).unwrap(), released);
    }
}
