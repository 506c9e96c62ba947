//! The S3 HTTP API. A request is parsed and authenticated here, `s3s` decodes its operation and encodes the result, and
//! one module handles each group of verbs.

mod request;
mod signature;
mod payload;
mod form;
mod screen;
mod dispatch;
mod access;
mod facts;
mod reply;
mod conditions;
mod get;
mod put;
mod copy;
mod delete;
mod list;
mod multipart;
mod buckets;
mod attributes;
mod encryption;
mod tagging;
mod acl;
mod policy;
mod lock;
mod cors;
mod website;
mod visit;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock},
};

use bocage_task::lock;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use s3s::{HttpResponse, s3_error, service::S3ServiceBuilder};

pub use self::{form::peek_form, reply::error_response, signature::access_key_id};
use self::{payload::Payload, request::Parsed};
use crate::{Backend, Result, Rights, client::Client, error};

pub use bocage_formats::bucket::REGION;

pub type Body = http_body_util::combinators::UnsyncBoxBody<Bytes, s3s::StdError>;

#[derive(Clone)]
pub struct Credential {
    pub secret: String,
    /// `None` for a tenant-wide key.
    pub bucket: Option<String>,
    pub read_only: bool,
}

/// One tenant's keys, and the buckets that can be reached with them.
pub struct Endpoint {
    pub owner: String,
    /// By access key id.
    pub keys: BTreeMap<String, Credential>,
    /// Has every bucket that is not `linked`.
    pub backend: Arc<dyn Backend>,
    pub linked: BTreeMap<String, Arc<dyn Backend>>,
}

/// The handlers of one request.
struct Api {
    endpoint: Arc<Endpoint>,
    rights: Arc<BTreeMap<String, Rights>>,
    request: Parsed,
    target: OnceLock<access::Target>,
    /// Of the request's bucket.
    client: Client,
    /// The body of an upload, which does not pass through `s3s`.
    payload: Mutex<Option<Payload>>,
    reply: Mutex<reply::Additions>,
}

impl Endpoint {
    /// `bucket` is the one that the hostname names, in a virtual-host request.
    pub async fn serve(self: Arc<Self>, request: Request<Body>, bucket: Option<String>) -> Response<Body> {
        self.serve_restricted(Arc::default(), request, bucket).await
    }

    /// Like [`Self::serve`], but the keys in `rights`, by access key id, have only those.
    pub async fn serve_restricted(
        self: Arc<Self>,
        rights: Arc<BTreeMap<String, Rights>>,
        request: Request<Body>,
        bucket: Option<String>,
    ) -> Response<Body> {
        let (mut parts, body) = peek_form(request).await.into_parts();
        let api = match Parsed::of(&parts, bucket) {
            Ok(request) => Api::new(self, rights, request),
            Err(error) => return error_response(error),
        };
        let cors = api.cors().await;
        let result = if parts.method == Method::OPTIONS {
            cors.as_ref().map(|_| Response::default()).map_err(error::copy)
        } else if let Some(form) = parts.extensions.remove() {
            Box::pin(form::answer(api, form, body)).await
        } else {
            Box::pin(api.answer(body)).await
        };
        let mut response = result.map_or_else(error_response, reply::finish);
        let headers = response.headers_mut();
        headers.insert(header::VARY, HeaderValue::from_static("Origin"));
        headers.extend(cors.unwrap_or_default());
        response
    }

    fn client(&self, bucket: &str) -> Client {
        Client::new(self.linked.get(bucket).unwrap_or(&self.backend).clone(), bucket)
    }
}

impl Api {
    fn new(endpoint: Arc<Endpoint>, rights: Arc<BTreeMap<String, Rights>>, request: Parsed) -> Self {
        let (target, payload, reply) = Default::default();
        Self { client: endpoint.client(&request.bucket), endpoint, rights, request, target, payload, reply }
    }

    async fn answer(mut self, body: Body) -> Result<HttpResponse> {
        // A browser sends the password of a proxy in front of the website with every request.
        if self.request.has_basic_authorization() && self.website().await?.is_some() {
            self.request.headers.remove("authorization");
        }
        let chain = signature::verify(&mut self.request, &self.endpoint.keys, crate::model::now_ms())?;
        if let Some(site) = self.website().await? {
            return Box::pin(self.visit(site)).await;
        }
        let payload = Payload::of(&self.request, body, chain)?;
        self.call(Some(payload)).await
    }

    /// Runs an authenticated request.
    async fn call(self, mut payload: Option<Payload>) -> Result<HttpResponse> {
        screen::check_supported(&self.request)?;
        let document = match payload.take_if(|_| !self.request.is_upload()) {
            Some(payload) => screen::read_document(&self.request, payload).await?,
            None => Vec::new(),
        };
        let request = screen::for_s3s(&self.request, document)?;
        let api = Arc::new(Self { payload: Mutex::new(payload), ..self });
        let response = S3ServiceBuilder::new(dispatch::Service(api.clone())).build().call(request).await;
        let response = response.map_err(|_| s3_error!(InternalError, "Cannot encode the response."))?;
        Ok(std::mem::take(&mut *lock(&api.reply)).apply(response))
    }

    fn client(&self, bucket: &str) -> Client {
        if bucket == self.client.name { self.client.clone() } else { self.endpoint.client(bucket) }
    }

    fn owner(&self) -> s3s::dto::Owner {
        s3s::dto::Owner { id: Some(self.endpoint.owner.clone()), display_name: Some(self.endpoint.owner.clone()) }
    }
}

/// Whether the bytes are a form, an `aws-chunked` body or a signed request's query.
pub(crate) fn fuzz(bytes: &[u8]) -> bool {
    form::fuzz(bytes) | payload::fuzz(bytes) | signature::fuzz(bytes)
}

pub(crate) fn url_encode(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn query_string<N: AsRef<str>, V: AsRef<str>>(pairs: impl IntoIterator<Item = (N, V)>) -> String {
    let encode = |text: &str| url_encode(text).replace('/', "%2F");
    let pairs = pairs.into_iter().map(|(name, value)| format!("{}={}", encode(name.as_ref()), encode(value.as_ref())));
    pairs.collect::<Vec<_>>().join("&")
}

/// The names and values in a query string.
fn pairs(query: &str) -> impl Iterator<Item = (String, String)> {
    let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
    let split = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    split.map(move |(name, value)| (decode(name), decode(value)))
}

fn text<'a>(headers: &'a http::HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Leaves out a value that a header cannot carry.
fn set(headers: &mut http::HeaderMap, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}
