//! The S3 HTTP API. `s3s` parses requests and verifies signatures, and one module here handles each group of verbs.

mod screen;
mod intake;
pub(crate) mod form;
mod access;
mod dispatch;
mod get;
mod put;
mod copy;
mod delete;
mod list;
mod multipart;
mod buckets;
mod attributes;
mod tagging;
mod acl;
mod lock;
mod cors;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use s3s::{
    config::{S3Config, StaticConfigProvider},
    host::{S3Host, VirtualHost},
    service::S3ServiceBuilder,
};

pub use self::{form::peek_form, screen::access_key_id};
use crate::{Backend, Error, Result, client::Client, error, model};

/// Clients assume this region when none is set. Signatures for any other are accepted too.
pub const REGION: &str = "us-east-1";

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
#[derive(Clone)]
struct Api {
    endpoint: Arc<Endpoint>,
    intake: Arc<intake::Intake>,
}

struct NamedByHost(String);

impl Endpoint {
    /// `bucket` is the one that the hostname names, in a virtual-host request.
    pub async fn serve(self: Arc<Self>, request: Request<Body>, bucket: Option<String>) -> Response<Body> {
        let api = Api { endpoint: self, intake: Arc::default() };
        let in_path = request.uri().path().split('/').nth(1).unwrap_or_default().to_owned();
        let (is_preflight, origin) = (request.method() == Method::OPTIONS, cors::Origin::of(&request));
        let cors = api.cors(bucket.as_ref().unwrap_or(&in_path), origin).await;
        let result = if is_preflight {
            cors.as_ref().map(|_| Response::default()).map_err(error::copy)
        } else {
            Box::pin(api.answer(request, bucket)).await
        };
        let mut response = result.unwrap_or_else(error_response);
        // `s3s` does this for GET, but not for HEAD.
        if response.status() == StatusCode::OK && response.headers().contains_key(header::CONTENT_RANGE) {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        let headers = response.headers_mut();
        headers.insert(header::VARY, HeaderValue::from_static("Origin"));
        headers.extend(cors.unwrap_or_default());
        set(headers, "x-amz-request-id", &model::id(getrandom::u64().unwrap_or(0)));
        response
    }
}

impl Api {
    async fn answer(&self, request: Request<Body>, bucket: Option<String>) -> Result<Response<Body>> {
        let request = screen::screen(peek_form(request).await).await?.map(|body| self.intake.watch(body));
        let mut service = S3ServiceBuilder::new(self.clone());
        service.set_config(config(&request));
        service.set_auth(self.clone());
        service.set_access(self.clone());
        if let Some(bucket) = bucket {
            service.set_host(NamedByHost(bucket));
        }
        let response = service.build().call(request).await;
        self.intake.check()?;
        Ok(response.map_err(|_| s3s::s3_error!(InternalError, "Cannot encode the response."))?.map(Body::new))
    }

    fn client(&self, bucket: &str) -> Client {
        Client::new(self.endpoint.linked.get(bucket).unwrap_or(&self.endpoint.backend).clone(), bucket)
    }

    fn owner(&self) -> s3s::dto::Owner {
        s3s::dto::Owner { id: Some(self.endpoint.owner.clone()), display_name: Some(self.endpoint.owner.clone()) }
    }
}

fn config(request: &s3s::HttpRequest) -> Arc<StaticConfigProvider> {
    let mut config = S3Config::default();
    config.xml_max_body_size = screen::XML_BYTES_MAX;
    config.form_max_fields_size = form::FIELDS_BYTES_MAX;
    // What remains is a POST form, which is valid until its policy expires and not only for 15 minutes.
    if request.uri().query().is_none() && !request.headers().contains_key(header::AUTHORIZATION) {
        config.presigned_url_max_skew_time_secs = u32::MAX;
    }
    Arc::new(StaticConfigProvider::new(Arc::new(config)))
}

impl S3Host for NamedByHost {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> Result<VirtualHost<'a>> {
        Ok(VirtualHost::new(host).with_bucket(&self.0))
    }
}

#[must_use]
pub fn error_response(error: Error) -> Response<Body> {
    let status = error::status(&error);
    let mut response = error.to_http_response().unwrap_or_default().map(Body::new);
    *response.status_mut() = status;
    response
}

pub(crate) fn url_encode(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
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
