//! Sends HTTP requests to an endpoint of a [`World`].

use std::{collections::BTreeMap, sync::Arc};

use data_encoding::HEXLOWER;
use http_body_util::BodyExt as _;
use ring::{digest, hmac};

use super::*;
use crate::{Body, Credential, Endpoint, Right, Rights};

#[derive(Clone)]
pub(super) struct User {
    endpoint: Arc<Endpoint>,
    is_anonymous: bool,
    rights: Arc<BTreeMap<String, Rights>>,
    headers: BTreeMap<String, String>,
}

pub(super) struct Answer(pub(super) http::Response<Bytes>);

impl World {
    pub(super) fn owner(&self) -> User {
        let keys = [("KEY".into(), Credential { secret: "secret".into(), bucket: None, read_only: false })].into();
        let endpoint = Endpoint { owner: "owner".into(), keys, backend: self.gateway(0), linked: BTreeMap::new() };
        User { endpoint: Arc::new(endpoint), is_anonymous: false, rights: Arc::default(), headers: BTreeMap::new() }
            .with("host", "bucket.test")
    }

    pub(super) fn restricted(&self, allowed: &[Right], prefix: &str) -> User {
        User { rights: Arc::new([("KEY".into(), Rights::new(allowed, vec![prefix.into()]))].into()), ..self.owner() }
    }

    pub(super) fn visitor(&self) -> User {
        User { is_anonymous: true, ..self.owner() }
    }
}

impl User {
    pub(super) fn with(&self, name: &str, value: &str) -> Self {
        let mut new = self.clone();
        new.headers.insert(name.into(), value.into());
        new
    }

    /// `line` is a method and a target within the bucket, whose parameters are sorted and escaped.
    pub(super) async fn send(&self, line: &str, body: impl AsRef<[u8]>) -> Answer {
        let ((method, target), body) = (line.split_once(' ').unwrap(), body.as_ref());
        let user = if self.is_anonymous { self.clone() } else { self.sign(method, target, body) };
        let head = http::Request::builder().method(method).uri(target);
        let head = user.headers.iter().fold(head, |head, (name, value)| head.header(name, value));
        let request = head.body(Body::new(s3s::Body::from(body.to_vec()))).unwrap();
        let (head, body) =
            user.endpoint.serve_restricted(user.rights, request, Some("bucket".into())).await.into_parts();
        Answer(http::Response::from_parts(head, body.collect().await.unwrap().to_bytes()))
    }

    pub(super) async fn ok(&self, line: &str, body: impl AsRef<[u8]>) -> Answer {
        let answer = self.send(line, body).await;
        assert!(answer.0.status().is_success(), "{line}: {}", answer.text());
        answer
    }

    /// The first S3 error code in the response, or else `OK`.
    pub(super) async fn code(&self, line: &str, body: &str) -> String {
        self.send(line, body).await.element("Code").unwrap_or("OK").into()
    }

    /// Uploads the parts, and returns the request that completes the object.
    pub(super) async fn upload(&self, key: &str, parts: &[&[u8]]) -> (String, String) {
        let created = self.ok(&format!("POST /{key}?uploads"), "").await;
        let (id, mut named) = (created.element("UploadId").unwrap(), Vec::new());
        for (number, part) in (1..).zip(parts) {
            let stored = self.ok(&format!("PUT /{key}?partNumber={number}&uploadId={id}"), part).await;
            named.push(format!("<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>", stored.header("etag")));
        }
        (
            format!("POST /{key}?uploadId={id}"),
            format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", named.concat()),
        )
    }

    fn sign(&self, method: &str, target: &str, body: &[u8]) -> Self {
        let hash = |bytes: &[u8]| HEXLOWER.encode(digest::digest(&digest::SHA256, bytes).as_ref());
        let format = time::macros::format_description!("[year][month][day]T[hour][minute][second]Z");
        let (date, body) = (time::OffsetDateTime::now_utc().format(format).unwrap(), hash(body));
        let user = self.with("x-amz-date", &date).with("x-amz-content-sha256", &body);
        let names = user.headers.keys().cloned().collect::<Vec<_>>().join(";");
        let lines: String = user.headers.iter().flat_map(|(name, value)| [name, ":", value, "\n"]).collect();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pairs = query.split_terminator('&').map(|it| if it.contains('=') { it.into() } else { format!("{it}=") });
        let canonical = format!("{method}\n{path}\n{}\n{lines}\n{names}\n{body}", pairs.collect::<Vec<_>>().join("&"));
        let scope = format!("{}/US/s3/aws4_request", &date[..8]);
        let text = format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n{}", hash(canonical.as_bytes()));
        let signature = scope.split('/').chain([text.as_str()]).fold(b"AWS4secret".to_vec(), |key, step| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), step.as_bytes()).as_ref().into()
        });
        let fields = format!("Credential=KEY/{scope},SignedHeaders={names},Signature={}", HEXLOWER.encode(&signature));
        user.with("authorization", &format!("AWS4-HMAC-SHA256 {fields}"))
    }
}

impl Answer {
    pub(super) fn text(&self) -> &str {
        str::from_utf8(self.0.body()).unwrap_or_default()
    }

    pub(super) fn header(&self, name: &str) -> &str {
        self.0.headers().get(name).map_or("", |it| str::from_utf8(it.as_bytes()).unwrap())
    }

    pub(super) fn element(&self, name: &str) -> Option<&str> {
        self.text().split_once(&format!("<{name}>"))?.1.split('<').next()
    }
}
