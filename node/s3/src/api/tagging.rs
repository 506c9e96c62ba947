//! The tags of objects and buckets.

use std::collections::BTreeMap;

use s3s::{S3ErrorCode, S3Request, dto};

use super::{Api, access::Attempt, pairs};
use crate::{
    Result,
    action::Action,
    error::ensure,
    gateway::{Change, Mutation},
    model::{Document, Version},
    wire,
};

/// Tags of an object, as in S3.
const OBJECT_TAGS_MAX: usize = 10;
/// Tags of a bucket, as in S3.
const BUCKET_TAGS_MAX: usize = 50;

pub(super) type Tags = BTreeMap<String, String>;

pub(super) fn of_header(header: Option<&str>) -> Result<Tags> {
    checked(pairs(header.unwrap_or_default()), OBJECT_TAGS_MAX)
}

pub(super) fn of_object(tagging: dto::Tagging) -> Result<Tags> {
    of_document(tagging, OBJECT_TAGS_MAX)
}

fn of_document(tagging: dto::Tagging, limit: usize) -> Result<Tags> {
    checked(tagging.tag_set.into_iter().map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default())), limit)
}

fn checked(pairs: impl Iterator<Item = (String, String)>, limit: usize) -> Result<Tags> {
    let mut tags = Tags::new();
    for (key, value) in pairs {
        let fits = |text: &str, most| text.chars().count() <= most && !text.contains(char::is_control);
        ensure!(
            !key.is_empty() && fits(&key, 128) && fits(&value, 256),
            InvalidTag,
            "A tag's key has 1 to 128 printable characters, and its value up to 256."
        );
        ensure!(
            tags.insert(key, value).is_none() && tags.len() <= limit,
            InvalidTag,
            "Give at most {limit} tags, with distinct keys."
        );
    }
    Ok(tags)
}

impl Api {
    /// Returns the id of the changed version.
    pub(super) async fn change(
        &self,
        bucket: &str,
        key: String,
        version: Option<String>,
        change: Change,
    ) -> Result<Option<String>> {
        let version = Version::parse(version.as_deref())?;
        Ok(self.client(bucket).commit(Mutation::Change { key, version, change }).await?.new_version_id())
    }
}

pub(super) async fn put_object_tagging(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutObjectTaggingInput>,
) -> Result<dto::PutObjectTaggingOutput> {
    let tags = of_object(input.tagging)?;
    api.check(api.target(), Attempt { tags: Some(&tags), ..api.attempt(Action::PutObjectTagging) })?;
    let change = Change::Tags(tags);
    Ok(dto::PutObjectTaggingOutput {
        version_id: api.change(&input.bucket, input.key, input.version_id, change).await?,
    })
}

pub(super) async fn get_object_tagging(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetObjectTaggingInput>,
) -> Result<dto::GetObjectTaggingOutput> {
    let object = api.target().found(input.version_id.as_deref())?;
    let tag = |(key, value)| dto::Tag { key: Some(key), value: Some(value) };
    Ok(dto::GetObjectTaggingOutput {
        version_id: object.new_version_id(),
        tag_set: object.attributes.tags.into_iter().map(tag).collect(),
    })
}

pub(super) async fn delete_object_tagging(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeleteObjectTaggingInput>,
) -> Result<dto::DeleteObjectTaggingOutput> {
    let version_id = api.change(&input.bucket, input.key, input.version_id, Change::Tags(Tags::new())).await?;
    Ok(dto::DeleteObjectTaggingOutput { version_id })
}

pub(super) async fn put_bucket_tagging(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutBucketTaggingInput>,
) -> Result<dto::PutBucketTaggingOutput> {
    of_document(input.tagging.clone(), BUCKET_TAGS_MAX)?;
    api.set_document(&input.bucket, Document::Tags, Some(wire::to_xml(&input.tagging)?)).await
}

pub(super) async fn get_bucket_tagging(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketTaggingInput>,
) -> Result<dto::GetBucketTaggingOutput> {
    let dto::Tagging { tag_set } = api.document(&input.bucket, Document::Tags, S3ErrorCode::NoSuchTagSet).await?;
    Ok(dto::GetBucketTaggingOutput { tag_set })
}

pub(super) async fn delete_bucket_tagging(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeleteBucketTaggingInput>,
) -> Result<dto::DeleteBucketTaggingOutput> {
    api.set_document(&input.bucket, Document::Tags, None).await
}
