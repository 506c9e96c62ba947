//! `PutObject`, POST forms and `UploadPart`.

use futures::StreamExt as _;
use http::HeaderMap;
use s3s::{S3Request, TrailingHeaders, dto, s3_error};

use super::{Api, acl, attributes::attributes, form::Form, multipart, screen, tagging, text};
use crate::{
    Data, Error, Result,
    checksum::{Algorithm, Checksum, fields},
    client::{Client, OBJECT_BYTES_MAX},
    error::ensure,
    gateway::{Condition, Mutation},
    model::Content,
    wire,
};

/// A body, and what the client claims about it.
struct Payload {
    body: Option<dto::StreamingBlob>,
    length: Option<i64>,
    md5: Option<String>,
    checksum: Option<Checksum>,
    /// Computed if the client sends no checksum.
    algorithm: Option<Algorithm>,
    headers: HeaderMap,
    trailers: Option<TrailingHeaders>,
}

pub(super) async fn put_object(api: &Api, request: S3Request<dto::PutObjectInput>) -> Result<dto::PutObjectOutput> {
    let S3Request { mut input, mut headers, trailing_headers: trailers, extensions, .. } = request;
    let (client, mut attributes) = (api.client(&input.bucket), attributes!(input));
    if let Some(form) = extensions.get::<Form>() {
        // A form's headers are not signed, and do not describe the file.
        headers.clear();
        input.key = input.key.replace("${filename}", &form.filename);
        attributes.is_public |= acl::is_public(form.acl.as_deref())?;
        if let Some(xml) = form.tagging.clone() {
            attributes.tags =
                tagging::of_object(wire::from_xml(&Data(xml.into())).map_err(|_| s3_error!(MalformedXML))?)?;
        }
    }
    let checksum = Checksum::take(fields!(input))?;
    let algorithm = input.checksum_algorithm.map(|it| Algorithm::parse(it.as_str())).transpose()?;
    let payload = Payload {
        body: input.body,
        length: input.content_length,
        md5: input.content_md5,
        checksum,
        algorithm,
        headers,
        trailers,
    };
    let (content, condition) = (payload.store(api, &client).await?, condition(input.if_match, input.if_none_match));
    let object = client.commit(Mutation::Put { key: input.key, content, attributes, condition }).await?;
    let mut output = dto::PutObjectOutput {
        e_tag: Some(object.content.etag()),
        version_id: object.new_version_id(),
        ..Default::default()
    };
    output.checksum_type = object.content.show_checksum(fields!(output));
    Ok(output)
}

pub(super) async fn upload_part(api: &Api, request: S3Request<dto::UploadPartInput>) -> Result<dto::UploadPartOutput> {
    let S3Request { mut input, headers, trailing_headers: trailers, .. } = request;
    let (client, number) = (api.client(&input.bucket), multipart::part_number(input.part_number)?);
    let (upload, crate::model::Upload { algorithm, .. }) = client.upload(&input.key, &input.upload_id).await?;
    let checksum = Checksum::take(fields!(input))?;
    let payload = Payload {
        body: input.body,
        length: input.content_length,
        md5: input.content_md5,
        checksum,
        algorithm,
        headers,
        trailers,
    };
    let content = payload.store(api, &client).await?;
    let fits = algorithm.is_none() || algorithm == content.checksum.as_ref().map(|it| it.algorithm);
    ensure!(fits, InvalidRequest, "The part's checksum algorithm differs from the upload's.");
    let mut output = dto::UploadPartOutput { e_tag: Some(content.etag()), ..Default::default() };
    content.show_checksum(fields!(output));
    client.mutate(Mutation::PutPart { key: input.key, upload, number, content }).await?;
    Ok(output)
}

pub(super) fn condition(matches: Option<dto::ETagCondition>, none_match: Option<dto::ETagCondition>) -> Condition {
    let value = |condition: dto::ETagCondition| condition.into_etag().map_or_else(|| "*".into(), dto::ETag::into_value);
    Condition { matches: matches.map(value), none_match: none_match.map(value), ..Condition::default() }
}

impl Payload {
    async fn store(self, api: &Api, client: &Client) -> Result<Content> {
        let length = text(&self.headers, "x-amz-decoded-content-length").and_then(|it| it.parse().ok()).or(self.length);
        let fits = length.is_none_or(|length| length.unsigned_abs() <= OBJECT_BYTES_MAX);
        ensure!(fits, EntityTooLarge, "One request stores at most 5 GiB. Use a multipart upload.");
        let trailing = text(&self.headers, "x-amz-trailer").map(str::to_ascii_lowercase);
        let trailing = trailing.map(|name| Algorithm::parse(name.trim_start_matches("x-amz-checksum-"))).transpose()?;
        let body = self.body.unwrap_or_else(|| s3s::Body::empty().into()).map(|piece| {
            api.intake.note_progress();
            piece.map_err(|error| body_error(&error.to_string()))
        });
        let algorithm = self.checksum.as_ref().map(|it| it.algorithm).or(trailing).or(self.algorithm);
        let content = client.write(body.boxed(), algorithm).await?;
        let trailer = self.trailers.and_then(|trailers| trailers.read(Checksum::of_headers)?);
        if length.is_some_and(|length| length != content.size()) || (trailing.is_some() && trailer.is_none()) {
            return Err(screen::incomplete());
        }
        content.verify(self.md5.as_deref(), self.checksum.as_ref())?;
        content.verify(None, trailer.as_ref())?;
        Ok(content)
    }
}

/// The types of these errors are private to `s3s`.
fn body_error(text: &str) -> Error {
    match text.rsplit(' ').next() {
        Some("Sha256Mismatch") => screen::wrong_sha256(),
        Some("SignatureMismatch") => s3_error!(SignatureDoesNotMatch, "The signature of a chunk does not match."),
        _ => screen::incomplete(),
    }
}
