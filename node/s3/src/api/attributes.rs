//! What a PUT, a copy or a multipart upload says about its object.

use http::HeaderValue;
use s3s::{
    dto::{Timestamp, TimestampFormat},
    s3_error,
};

use super::{
    acl,
    request::{CONTENT_HEADERS, Parsed},
    tagging,
    visit::REDIRECT_HEADER,
};
use crate::{
    Result,
    error::ensure,
    model::{self, Attributes},
};

/// The names and values of an object's `x-amz-meta-` headers, with its content headers.
const METADATA_BYTES_MAX: usize = 8 << 10;

/// Takes the attributes out of any of the three inputs, and the request's headers.
macro_rules! attributes {
    ($api:ident, $input:ident) => {
        $crate::model::Attributes {
            metadata: $input.metadata.take().into_iter().flatten().collect(),
            retention: super::lock::retention(
                $input.object_lock_mode.as_ref().map(|it| it.as_str()),
                $input.object_lock_retain_until_date.as_ref(),
            )?,
            legal_hold: $input.object_lock_legal_hold_status.as_ref().map(super::lock::is_held).transpose()?,
            ..Default::default()
        }
        .with_headers(&$api.request)?
    };
}
pub(super) use attributes;

impl Attributes {
    pub(super) fn with_headers(self, request: &Parsed) -> Result<Self> {
        let headers = CONTENT_HEADERS.map(|name| request.header(name).map(String::from));
        let redirect = request.header(REDIRECT_HEADER).map(String::from);
        let is_url = |text: &String| ["/", "http://", "https://"].iter().any(|start| text.starts_with(start));
        ensure!(
            redirect.as_ref().is_none_or(is_url),
            InvalidArgument,
            "A redirect starts with /, http:// or https://."
        );
        let mut texts =
            headers.iter().flatten().chain(&redirect).chain(self.metadata.keys()).chain(self.metadata.values());
        let bytes: usize = texts.clone().map(String::len).sum();
        ensure!(bytes <= METADATA_BYTES_MAX, MetadataTooLarge, "Metadata is limited to {METADATA_BYTES_MAX} bytes.");
        // A form can carry text that a header cannot, which would make the object unreadable.
        let is_valid = texts.all(|text| HeaderValue::from_str(text).is_ok());
        ensure!(is_valid, InvalidArgument, "The metadata has characters that HTTP headers do not allow.");
        let [content_type, cache_control, content_disposition, mut content_encoding, content_language, expires] =
            headers;
        if let Some(codings) = content_encoding.take_if(|it| it.contains("aws-chunked")) {
            let kept: Vec<_> = codings.split(',').map(str::trim).filter(|it| *it != "aws-chunked").collect();
            content_encoding = (!kept.is_empty()).then(|| kept.join(", "));
        }
        let date = expires.as_ref().and_then(|it| Timestamp::parse(TimestampFormat::HttpDate, it).ok());
        Ok(Self {
            tags: tagging::of_header(request.header("x-amz-tagging"))?,
            is_public: acl::is_public(request.header("x-amz-acl"))?,
            content_type,
            cache_control,
            content_disposition,
            content_encoding,
            content_language,
            expires_ms: date.as_ref().map(model::millis),
            expires_text: expires.filter(|_| date.is_none()),
            storage_class: storage_class(request.header("x-amz-storage-class"))?,
            redirect,
            ..self
        })
    }

    pub(super) fn class<T: From<String>>(&self) -> T {
        self.storage_class.as_deref().unwrap_or("STANDARD").to_owned().into()
    }
}

fn storage_class(name: Option<&str>) -> Result<Option<String>> {
    match name.unwrap_or("STANDARD") {
        "STANDARD" => Ok(None),
        "STANDARD_IA" | "ONEZONE_IA" | "INTELLIGENT_TIERING" | "REDUCED_REDUNDANCY" | "GLACIER_IR" => {
            Ok(name.map(Into::into))
        }
        // Clients skip such objects when they download.
        "GLACIER" | "DEEP_ARCHIVE" => Err(s3_error!(NotImplemented, "There are no archive classes. Use GLACIER_IR.")),
        other => Err(s3_error!(InvalidStorageClass, "{other:?} is not a storage class.")),
    }
}
