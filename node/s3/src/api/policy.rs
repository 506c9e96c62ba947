//! Setting a bucket's policy, and blocking public access.

use http::StatusCode;
use s3s::{S3Request, dto, s3_error};

use super::Api;
use crate::{
    Data, Result,
    error::{self, ensure},
    model::Document,
    policy::Policy,
    wire,
};

pub(super) async fn put_bucket_policy(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutBucketPolicyInput>,
) -> Result<dto::PutBucketPolicyOutput> {
    let (policy, target) = (Policy::parse(&input.bucket, input.policy.as_bytes())?, api.target());
    policy.validate(&api.endpoint.owner)?;
    let locks_out = input.confirm_remove_self_bucket_access == Some(true);
    ensure!(!locks_out, NotImplemented, "An unrestricted key can always change the policy.");
    let is_blocked = policy.is_public() && target.policy.block.block_public_policy == Some(true);
    ensure!(!is_blocked, AccessDenied, "The bucket blocks public policies.");
    if policy.denies_anything() {
        api.client.upgrade(&target.bucket).await?;
    }
    api.set_document(&input.bucket, Document::Policy, Some(Data(input.policy.into()))).await
}

pub(super) async fn get_bucket_policy(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketPolicyInput>,
) -> Result<dto::GetBucketPolicyOutput> {
    let policy = api.client(&input.bucket).bucket().await?.documents.remove(&Document::Policy);
    let policy = policy.ok_or_else(|| s3_error!(NoSuchBucketPolicy, "The bucket has no policy."))?;
    Ok(dto::GetBucketPolicyOutput { policy: Some(String::from_utf8_lossy(&policy.0).into()) })
}

pub(super) async fn delete_bucket_policy(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeleteBucketPolicyInput>,
) -> Result<dto::DeleteBucketPolicyOutput> {
    api.set_document(&input.bucket, Document::Policy, None).await
}

pub(super) async fn get_bucket_policy_status(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketPolicyStatusInput>,
) -> Result<dto::GetBucketPolicyStatusOutput> {
    let bucket = api.client(&input.bucket).bucket().await?;
    let is_public = Some(Policy::of(&input.bucket, &bucket)?.exposes(&bucket));
    Ok(dto::GetBucketPolicyStatusOutput { policy_status: Some(dto::PolicyStatus { is_public }) })
}

pub(super) async fn put_public_access_block(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutPublicAccessBlockInput>,
) -> Result<dto::PutPublicAccessBlockOutput> {
    let document = wire::to_xml(&input.public_access_block_configuration)?;
    api.set_document(&input.bucket, Document::PublicAccessBlock, Some(document)).await
}

pub(super) async fn get_public_access_block(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetPublicAccessBlockInput>,
) -> Result<dto::GetPublicAccessBlockOutput> {
    let block = api.client(&input.bucket).bucket().await?.document(Document::PublicAccessBlock)?;
    let missing = || {
        error::custom(StatusCode::NOT_FOUND, "NoSuchPublicAccessBlockConfiguration", "The bucket has no such block.")
    };
    Ok(dto::GetPublicAccessBlockOutput { public_access_block_configuration: Some(block.ok_or_else(missing)?) })
}

pub(super) async fn delete_public_access_block(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeletePublicAccessBlockInput>,
) -> Result<dto::DeletePublicAccessBlockOutput> {
    api.set_document(&input.bucket, Document::PublicAccessBlock, None).await
}
