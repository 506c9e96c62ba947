//! `CopyObject` and `UploadPartCopy`. The data streams through the endpoint, so the buckets may be in different cells.

use s3s::{S3Request, dto, s3_error};

use super::{
    Api,
    access::{Attempt, Target},
    attributes::attributes,
    get::Conditions,
    multipart,
};
use crate::{
    Result,
    action::Action,
    checksum::{Algorithm, fields},
    client::{Client, OBJECT_BYTES_MAX},
    error::{self, ensure},
    gateway::Mutation,
    lifecycle::Rules,
    model::{Attributes, Content, Object, Version},
    policy::Policy,
};

struct Source {
    client: Client,
    object: Object,
}

macro_rules! source_conditions {
    ($api:ident, $input:ident) => {
        Conditions {
            tags: $api.request.copy_source_condition()?,
            modified_since: $input.copy_source_if_modified_since.take(),
            unmodified_since: $input.copy_source_if_unmodified_since.take(),
        }
    };
}

pub(super) async fn copy_object(api: &Api, request: S3Request<dto::CopyObjectInput>) -> Result<dto::CopyObjectOutput> {
    let S3Request { mut input, .. } = request;
    let source = Source::open(api, &input.copy_source, source_conditions!(api, input)).await?;
    let (mut attributes, old) = (attributes!(api, input), source.object.attributes.clone());
    let client = api.encrypt(&mut attributes).await?;
    if !replaces(input.tagging_directive.as_ref().map(dto::TaggingDirective::as_str))? {
        attributes.tags.clone_from(&old.tags);
    }
    if !replaces(input.metadata_directive.as_ref().map(dto::MetadataDirective::as_str))? {
        let itself = dto::CopySource::Bucket {
            bucket: input.bucket.as_str().into(),
            key: input.key.as_str().into(),
            version_id: None,
        };
        let changes = input.copy_source != itself
            || input.checksum_algorithm.is_some()
            || input.storage_class.is_some()
            || attributes.redirect.is_some()
            || attributes.encryption != old.encryption;
        ensure!(changes, InvalidRequest, "Copying an object to itself must replace its metadata.");
        let Attributes { tags, is_public, retention, legal_hold, storage_class, encryption, redirect, .. } = attributes;
        attributes = Attributes { tags, is_public, retention, legal_hold, storage_class, encryption, redirect, ..old };
    }
    let condition = api.request.condition()?;
    let rules = Rules::of(&api.target().bucket)?;
    let algorithm = input.checksum_algorithm.map(|it| Algorithm::parse(it.as_str())).transpose()?;
    let content = source
        .copy(&client, None, algorithm.or(source.object.content.checksum.as_ref().map(|it| it.algorithm)))
        .await?;
    let content = client.coding.mask(content);
    let object = client.commit(Mutation::Put { key: input.key, content, attributes, condition }).await?;
    let mut result = dto::CopyObjectResult {
        e_tag: Some(object.content.etag()),
        last_modified: Some(object.content.modified()),
        ..Default::default()
    };
    result.checksum_type = client.coding.mask(object.content.clone()).show_checksum(fields!(result));
    Ok(dto::CopyObjectOutput {
        copy_object_result: Some(result),
        copy_source_version_id: source.object.new_version_id(),
        version_id: object.new_version_id(),
        expiration: rules.header(&api.request.key, &object),
        ..Default::default()
    })
}

pub(super) async fn upload_part_copy(
    api: &Api,
    request: S3Request<dto::UploadPartCopyInput>,
) -> Result<dto::UploadPartCopyOutput> {
    let S3Request { mut input, .. } = request;
    let source = Source::open(api, &input.copy_source, source_conditions!(api, input)).await?;
    let number = multipart::part_number(input.part_number)?;
    let (upload, details) = api.client.upload(&input.key, &input.upload_id).await?;
    let client = api.unlock(&details.attributes)?;
    let content = source.copy(&client, input.copy_source_range.as_deref(), details.algorithm).await?;
    let mut result = dto::CopyPartResult {
        e_tag: Some(content.etag()),
        last_modified: Some(content.modified()),
        ..Default::default()
    };
    content.show_checksum(fields!(result));
    client.mutate(Mutation::PutPart { key: input.key, upload, number, content: client.coding.mask(content) }).await?;
    Ok(dto::UploadPartCopyOutput {
        copy_part_result: Some(result),
        copy_source_version_id: source.object.new_version_id(),
        ..Default::default()
    })
}

fn replaces(directive: Option<&str>) -> Result<bool> {
    ensure!(matches!(directive, None | Some("COPY" | "REPLACE")), InvalidArgument, "A directive is COPY or REPLACE.");
    Ok(directive == Some("REPLACE"))
}

impl Source {
    async fn open(api: &Api, source: &dto::CopySource, conditions: Conditions) -> Result<Self> {
        let dto::CopySource::Bucket { bucket, key, version_id } = source else {
            return Err(s3_error!(NotImplemented, "Access points are not supported."));
        };
        api.key().map_or(Ok(()), |key| key.check_bucket(bucket))?;
        let (client, version) = (api.endpoint.client(bucket), version_id.as_deref());
        let (bucket, object) = client.object(key, Version::parse(version)?).await?;
        let target = Target { operation: "get_object", policy: Policy::of(&client.name, &bucket)?, bucket, object };
        api.check(&target, Attempt { action: Action::GetObject, key, version, tags: None })?;
        let object = target.found(version)?;
        let client = client.with(api.source_coding(&object.attributes)?);
        if conditions.is_modified(&object.content)? { Ok(Self { client, object }) } else { Err(error::precondition()) }
    }

    async fn copy(&self, to: &Client, range: Option<&str>, algorithm: Option<Algorithm>) -> Result<Content> {
        let extent = self.object.content.extent;
        let range = match range.map(dto::Range::parse) {
            None => 0..extent.size,
            Some(Ok(dto::Range::Int { first, last: Some(last) })) => first..last + 1,
            Some(_) => return Err(s3_error!(InvalidArgument, "The source range must be bytes=FIRST-LAST.")),
        };
        ensure!(range.end <= extent.size, InvalidRange, "The source has only {} bytes.", extent.size);
        ensure!(range.end - range.start <= OBJECT_BYTES_MAX, InvalidRequest, "One request copies at most 5 GiB.");
        to.write(self.client.read(extent, range).await?, algorithm).await
    }
}
