//! `GetObject`, `HeadObject` and `GetObjectAttributes`.

use std::ops::Range;

use futures::TryStreamExt as _;
use http::{HeaderMap, StatusCode};
use s3s::{S3Request, dto, s3_error, xml::SerializeContent as _};

use super::{Api, access::Target, list::page_size, lock, request::CONTENT_HEADERS, set, text};
use crate::{
    Result,
    checksum::{Checksum, fields},
    error::{self, ensure},
    gateway::Condition,
    lifecycle::Rules,
    model::{self, Content, Object, Part, Version},
};

/// The conditional headers of a read, or of a copy's source.
pub(super) struct Conditions {
    pub(super) tags: Condition,
    pub(super) modified_since: Option<dto::Timestamp>,
    pub(super) unmodified_since: Option<dto::Timestamp>,
}

/// Moves fields between two `s3s` types that share them.
macro_rules! convert {
    ($from:ident => $to:ident: $($field:ident)+) => {
        dto::$to { $($field: $from.$field,)+ ..Default::default() }
    };
}

pub(super) async fn get_object(api: &Api, request: S3Request<dto::GetObjectInput>) -> Result<dto::GetObjectOutput> {
    let version = Version::parse(request.input.version_id.as_deref())?;
    let (bucket, input) = (&api.target().bucket, request.input);
    let object = api.target().found(input.version_id.as_deref())?;
    let client = api.unlock(&object.attributes)?;
    let conditions = Conditions {
        tags: api.request.condition()?,
        modified_since: input.if_modified_since,
        unmodified_since: input.if_unmodified_since,
    };
    if !conditions.is_modified(&object.content)? {
        return Err(not_modified(&object));
    }
    let (content, size) = (client.coding.mask(object.content.clone()), object.content.extent.size);
    let range = input.range.filter(|_| text(&request.headers, "if-range").is_none_or(|it| is_validator(it, &content)));
    ensure!(range.is_none() || input.part_number.is_none(), InvalidRequest, "Give either Range or partNumber.");
    let (part, part_checksum) = match input.part_number {
        Some(number) => select(&content, &client.parts(&content).await?, number).map(|it| (Some(it.0), it.1))?,
        None => (range.map(|range| range.check(size)).transpose()?, None),
    };
    let range = part.clone().unwrap_or(0..size);
    api.reply_header("expires", object.attributes.expires_text.as_ref());
    override_headers(api)?;
    let mut output = dto::GetObjectOutput {
        content_length: Some((range.end - range.start).cast_signed()),
        content_range: part.filter(|it| !it.is_empty()).map(|it| format!("bytes {}-{}/{size}", it.start, it.end - 1)),
        parts_count: input.part_number.and(content.multipart).map(|(_, count)| count.into()),
        version_id: bucket.versioning.map(|_| object.version_id()),
        expiration: Rules::of(bucket)?.header(&input.key, &object).filter(|_| version == Version::Current),
        ..describe(object)
    };
    if input.checksum_mode.is_some() && (range == (0..size) || part_checksum.is_some()) {
        output.checksum_type = content.show_checksum(fields!(output));
        if let Some(checksum) = part_checksum {
            checksum.show(fields!(output));
        }
    }
    if request.method != http::Method::HEAD {
        let frames = client.read(content.extent, range).await?.map_ok(http_body::Frame::data);
        output.body = Some(s3s::Body::http_body_unsync(http_body_util::StreamBody::new(frames)).into());
    }
    Ok(output)
}

pub(super) async fn head_object(api: &Api, request: S3Request<dto::HeadObjectInput>) -> Result<dto::HeadObjectOutput> {
    let request = request.map_input(|input| {
        convert!(input => GetObjectInput: bucket key version_id range part_number checksum_mode
            if_modified_since if_unmodified_since)
    });
    let output = get_object(api, request).await?;
    api.reply_header("x-amz-tagging-count", output.tag_count.map(|count| count.to_string()));
    Ok(convert!(output => HeadObjectOutput: accept_ranges cache_control content_disposition content_encoding
        content_language content_length content_range content_type e_tag expiration expires last_modified metadata
        object_lock_legal_hold_status object_lock_mode object_lock_retain_until_date parts_count version_id
        checksum_crc32 checksum_crc32c checksum_crc64nvme checksum_sha1 checksum_sha256 checksum_type storage_class
        website_redirect_location))
}

pub(super) async fn get_object_attributes(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetObjectAttributesInput>,
) -> Result<dto::GetObjectAttributesOutput> {
    let (bucket, object) = (&api.target().bucket, api.target().found(input.version_id.as_deref())?);
    let client = api.unlock(&object.attributes)?;
    let content = &client.coding.mask(object.content.clone());
    let wants = |name| input.object_attributes.iter().any(|list| list.as_str().split(',').any(|it| it.trim() == name));
    let (mut checksum, mut object_parts) = (dto::Checksum::default(), None);
    checksum.checksum_type = content.show_checksum(fields!(checksum));
    if let Some((_, count)) = content.multipart.filter(|_| wants("ObjectParts")) {
        let (after, limit) = (input.part_number_marker.unwrap_or(0), page_size(input.max_parts)?);
        let parts = (1..).zip(client.parts(content).await?).filter(|(number, _)| *number > after).take(limit);
        let parts: Vec<_> = parts
            .map(|(number, it)| {
                let mut part = dto::ObjectPart {
                    part_number: Some(number),
                    size: Some(it.size.cast_signed()),
                    ..Default::default()
                };
                if let Some(checksum) = checksum_of(content, &it) {
                    checksum.show(fields!(part));
                }
                part
            })
            .collect();
        let last = parts.last().and_then(|part| part.part_number);
        object_parts = Some(dto::GetObjectAttributesParts {
            is_truncated: Some(last.is_some_and(|last| last < count.into())),
            max_parts: limit.try_into().ok(),
            next_part_number_marker: last,
            part_number_marker: Some(after),
            parts: Some(parts),
            total_parts_count: Some(count.into()),
        });
    }
    let output = dto::GetObjectAttributesOutput {
        checksum: (wants("Checksum") && content.checksum.is_some()).then_some(checksum),
        object_size: wants("ObjectSize").then(|| content.size()),
        storage_class: wants("StorageClass").then(|| object.attributes.class()),
        last_modified: Some(content.modified()),
        version_id: bucket.versioning.map(|_| object.version_id()),
        object_parts,
        ..Default::default()
    };
    // Only this operation gives the `ETag` without quotes.
    api.reply_xml("GetObjectAttributesResponse", |xml| {
        if wants("ETag") {
            xml.content("ETag", content.etag().value())?;
        }
        output.serialize_content(xml)
    })?;
    Ok(output)
}

impl Target {
    /// The version that the request names, unless it is a delete marker.
    pub(super) fn found(&self, version: Option<&str>) -> Result<Object> {
        existing(self.object.clone(), Version::parse(version)?)
    }
}

fn existing(object: Option<Object>, version: Version) -> Result<Object> {
    let or_no_key = |error| if version == Version::Current { error::no_key() } else { error };
    let object = object.ok_or_else(|| or_no_key(s3_error!(NoSuchVersion, "The specified version does not exist.")))?;
    if !object.is_marker {
        return Ok(object);
    }
    let (mut error, mut headers) =
        (or_no_key(s3_error!(MethodNotAllowed, "The version is a delete marker.")), HeaderMap::new());
    set(&mut headers, "content-type", "application/xml");
    set(&mut headers, "x-amz-delete-marker", "true");
    set(&mut headers, "x-amz-version-id", &object.version_id());
    error.set_headers(headers);
    Err(error)
}

fn override_headers(api: &Api) -> Result {
    for (name, value) in api.request.query.iter().filter_map(|it| Some((it.0.strip_prefix("response-")?, &it.1))) {
        // Otherwise a link could have any public object served as HTML.
        ensure!(api.request.signer.is_some(), InvalidRequest, "Only a signed request can override response headers.");
        ensure!(http::HeaderValue::from_str(value).is_ok(), InvalidRequest, "Invalid value of response-{name}.");
        if let Some(name) = CONTENT_HEADERS.into_iter().find(|it| *it == name) {
            api.reply_header(name, Some(value));
        }
    }
    Ok(())
}

impl Conditions {
    /// RFC 9110, 13.2.2.
    pub(super) fn is_modified(&self, content: &Content) -> Result<bool> {
        let is = |tags: &String| Condition::lists(tags, content);
        let is_unchanged = |since: &dto::Timestamp| content.modified() <= *since;
        if self.tags.matches.as_ref().map(is).or(self.unmodified_since.as_ref().map(is_unchanged)) == Some(false) {
            return Err(error::precondition());
        }
        Ok(self.tags.none_match.as_ref().map(is).or(self.modified_since.as_ref().map(is_unchanged)) != Some(true))
    }
}

fn is_validator(text: &str, content: &Content) -> bool {
    text.parse().ok() == Some(content.etag())
        || dto::Timestamp::parse(dto::TimestampFormat::HttpDate, text).ok() == Some(content.modified())
}

fn not_modified(object: &Object) -> crate::Error {
    let (mut error, mut headers) = (s3_error!(NotModified), HeaderMap::new());
    set(&mut headers, "etag", &format!("\"{}\"", object.content.etag().value()));
    if let Some(value) = &object.attributes.cache_control {
        set(&mut headers, "cache-control", value);
    }
    error.set_headers(headers);
    error
}

/// The bytes and the checksum of one part.
fn select(content: &Content, parts: &[Part], number: i32) -> Result<(Range<u64>, Option<Checksum>)> {
    let missing =
        || error::custom(StatusCode::RANGE_NOT_SATISFIABLE, "InvalidPartNumber", "The object has no such part.");
    let (part, before) =
        usize::try_from(number).ok().and_then(|number| parts.get(..number)?.split_last()).ok_or_else(missing)?;
    let start = before.iter().map(|it| it.size).sum();
    Ok((start..start + part.size, checksum_of(content, part)))
}

fn checksum_of(content: &Content, part: &Part) -> Option<Checksum> {
    Some(Checksum { algorithm: content.checksum.as_ref()?.algorithm, value: part.checksum.clone()? })
}

fn describe(Object { content, attributes, .. }: Object) -> dto::GetObjectOutput {
    dto::GetObjectOutput {
        accept_ranges: Some("bytes".into()),
        e_tag: Some(content.etag()),
        last_modified: Some(content.modified()),
        content_type: attributes.content_type.or_else(|| Some("binary/octet-stream".into())),
        storage_class: attributes.storage_class.map(Into::into),
        website_redirect_location: attributes.redirect,
        expires: attributes.expires_ms.map(model::timestamp),
        metadata: Some(attributes.metadata.into_iter().collect()),
        tag_count: attributes.tags.len().try_into().ok().filter(|count| *count > 0),
        object_lock_legal_hold_status: attributes.legal_hold.map(lock::hold_status),
        object_lock_mode: attributes.retention.map(lock::mode),
        object_lock_retain_until_date: attributes.retention.map(|it| model::timestamp(it.until_ms)),
        ..convert!(attributes => GetObjectOutput: cache_control content_disposition content_encoding content_language)
    }
}
