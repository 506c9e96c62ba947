//! What a response needs beyond the output types of `s3s`.

use bocage_task::lock;
use http::{HeaderMap, Response, StatusCode, header};
use s3s::{
    HttpResponse,
    xml::{SerResult, Serializer},
};

use super::{Api, Body, set};
use crate::{Error, Result, error, model};

const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

type Xml<'a> = Serializer<&'a mut Vec<u8>>;

/// They apply only if the operation succeeds.
#[derive(Default)]
pub(super) struct Additions {
    headers: HeaderMap,
    body: Option<s3s::Body>,
}

impl Api {
    pub(super) fn reply_header(&self, name: &'static str, value: Option<impl AsRef<str>>) {
        if let Some(value) = value {
            set(&mut lock(&self.reply).headers, name, value.as_ref());
        }
    }

    /// Replaces the document that `s3s` makes of the output.
    pub(super) fn reply_xml(&self, root: &str, content: impl FnOnce(&mut Xml<'_>) -> SerResult) -> Result {
        lock(&self.reply).body = Some(xml(|xml| xml.element_with_ns(root, NAMESPACE, content))?);
        Ok(())
    }
}

impl Additions {
    pub(super) fn apply(self, mut response: HttpResponse) -> HttpResponse {
        if !response.status().is_success() {
            return response;
        }
        // `s3s` does this for GET, but not for HEAD.
        if response.headers().contains_key(header::CONTENT_RANGE) {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        response.headers_mut().extend(self.headers);
        response.map(|body| self.body.unwrap_or(body))
    }
}

pub(super) fn xml(root: impl FnOnce(&mut Xml<'_>) -> SerResult) -> Result<s3s::Body> {
    let mut bytes = Vec::new();
    let mut xml = Serializer::new(&mut bytes);
    xml.decl().and_then(|()| root(&mut xml)).map_err(Error::internal_error)?;
    Ok(bytes.into())
}

/// Gives the response its request id, which an error repeats in its body.
pub(super) fn finish(mut response: HttpResponse) -> Response<Body> {
    let id = model::id(getrandom::u64().unwrap_or(0));
    set(response.headers_mut(), "x-amz-request-id", &id);
    let error = response.body().bytes().filter(|_| !response.status().is_success());
    if let Some(start) = error.as_ref().and_then(|it| it.strip_suffix(b"</Error>")) {
        *response.body_mut() = [start, format!("<RequestId>{id}</RequestId></Error>").as_bytes()].concat().into();
    }
    response.map(Body::new)
}

#[must_use]
pub fn error_response(error: Error) -> Response<Body> {
    let status = error::status(&error);
    let mut response = error.to_http_response().unwrap_or_default();
    *response.status_mut() = status;
    finish(response)
}
