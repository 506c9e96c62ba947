//! What a PUT, a copy or a multipart upload says about its object.

use http::{HeaderName, HeaderValue};

use crate::{Result, error::ensure, model::Attributes};

/// The names and values of an object's `x-amz-meta-` headers, with its content headers.
const METADATA_BYTES_MAX: usize = 8 << 10;

/// Takes the attributes out of any of the three inputs.
macro_rules! attributes {
    ($input:ident) => {
        $crate::model::Attributes {
            metadata: $input.metadata.take().into_iter().flatten().collect(),
            tags: super::tagging::of_header($input.tagging.as_deref())?,
            is_public: super::acl::is_public($input.acl.as_ref().map(|it| it.as_str()))?,
            content_type: $input.content_type.take(),
            cache_control: $input.cache_control.take(),
            content_disposition: $input.content_disposition.take(),
            content_encoding: $input.content_encoding.take(),
            content_language: $input.content_language.take(),
            expires_ms: $input.expires.as_ref().map($crate::model::millis),
            retention: super::lock::retention(
                $input.object_lock_mode.as_ref().map(|it| it.as_str()),
                $input.object_lock_retain_until_date.as_ref(),
            )?,
            legal_hold: $input.object_lock_legal_hold_status.as_ref().map(super::lock::is_held).transpose()?,
        }
        .checked($input.storage_class.as_ref())?
    };
}
pub(super) use attributes;

impl Attributes {
    pub(super) fn checked(mut self, class: Option<&s3s::dto::StorageClass>) -> Result<Self> {
        ensure!(
            class.is_none_or(|it| it.as_str() == "STANDARD"),
            NotImplemented,
            "The only storage class is STANDARD."
        );
        if let Some(codings) = self.content_encoding.take_if(|it| it.contains("aws-chunked")) {
            let kept: Vec<_> = codings.split(',').map(str::trim).filter(|it| *it != "aws-chunked").collect();
            self.content_encoding = (!kept.is_empty()).then(|| kept.join(", "));
        }
        let headers = [
            &self.content_type,
            &self.cache_control,
            &self.content_disposition,
            &self.content_encoding,
            &self.content_language,
        ];
        let values = headers.into_iter().flatten();
        let bytes: usize =
            values.clone().chain(self.metadata.keys()).chain(self.metadata.values()).map(String::len).sum();
        ensure!(bytes <= METADATA_BYTES_MAX, MetadataTooLarge, "Metadata is limited to {METADATA_BYTES_MAX} bytes.");
        // A form can carry text that a header cannot, which would make the object unreadable.
        let is_valid = values.chain(self.metadata.values()).all(|value| HeaderValue::from_str(value).is_ok())
            && self.metadata.keys().all(|name| HeaderName::try_from(name).is_ok());
        ensure!(is_valid, InvalidArgument, "The metadata has characters that HTTP headers do not allow.");
        Ok(self)
    }
}
