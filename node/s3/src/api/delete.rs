//! `DeleteObject` and `DeleteObjects`.

use futures::{StreamExt as _, stream};
use s3s::{S3Request, dto};

use super::{Api, access::Attempt};
use crate::{
    Result,
    action::Action,
    cell::ROWS_MAX,
    error::ensure,
    gateway::{Condition, Mutation},
    model::{self, Version},
};

/// Keys in one `DeleteObjects`, as in S3.
const DELETES_MAX: usize = 1_000;

pub(super) async fn delete_object(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeleteObjectInput>,
) -> Result<dto::DeleteObjectOutput> {
    let target = dto::ObjectIdentifier {
        key: input.key,
        version_id: input.version_id,
        e_tag: api.request.condition()?.matches.map(dto::ETag::Strong),
        last_modified_time: input.if_match_last_modified_time,
        size: input.if_match_size,
    };
    let deleted = delete(api, target, input.bypass_governance_retention == Some(true)).await?;
    Ok(dto::DeleteObjectOutput {
        delete_marker: deleted.delete_marker,
        version_id: deleted.version_id.or(deleted.delete_marker_version_id),
        ..Default::default()
    })
}

pub(super) async fn delete_objects(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeleteObjectsInput>,
) -> Result<dto::DeleteObjectsOutput> {
    let bypass = input.bypass_governance_retention == Some(true);
    let dto::Delete { objects, quiet } = input.delete;
    ensure!((1..=DELETES_MAX).contains(&objects.len()), MalformedXML, "Name 1 to {DELETES_MAX} objects.");
    let each = |target: dto::ObjectIdentifier| async move { (delete(api, target.clone(), bypass).await, target) };
    let (mut results, mut deleted, mut errors) =
        (stream::iter(objects).map(each).buffered(ROWS_MAX), Vec::new(), Vec::new());
    while let Some((result, dto::ObjectIdentifier { key, version_id, .. })) = results.next().await {
        match result {
            Ok(object) => deleted.push(object),
            Err(error) => errors.push(dto::Error {
                code: Some(error.code().as_str().into()),
                message: error.message().map(Into::into),
                key: Some(key),
                version_id,
            }),
        }
    }
    Ok(dto::DeleteObjectsOutput {
        deleted: (quiet != Some(true)).then_some(deleted),
        errors: Some(errors),
        ..Default::default()
    })
}

async fn delete(api: &Api, target: dto::ObjectIdentifier, bypass: bool) -> Result<dto::DeletedObject> {
    let dto::ObjectIdentifier { key, version_id, e_tag, last_modified_time, size } = target;
    let attempt = Attempt { action: Action::DeleteObject, key: &key, version: version_id.as_deref(), tags: None };
    api.check(api.target(), attempt)?;
    let bypass = bypass && api.may_bypass(&key, attempt.version);
    let condition = Condition {
        matches: e_tag.map(dto::ETag::into_value),
        size,
        modified_ms: last_modified_time.as_ref().map(model::millis),
        ..Condition::default()
    };
    let version = Version::parse(version_id.as_deref())?;
    let object = api.client.mutate(Mutation::Delete { key: key.clone(), version, condition, bypass }).await?;
    let marker = object.filter(|it| it.is_marker).map(|it| it.version_id());
    Ok(dto::DeletedObject {
        delete_marker: marker.is_some().then_some(true),
        delete_marker_version_id: marker,
        key: Some(key),
        version_id,
    })
}
