//! Buckets themselves, their versioning and their expiry rules.

use std::collections::BTreeMap;

use s3s::{S3ErrorCode, S3Request, dto, s3_error};

use super::{Api, REGION, acl, lock};
use crate::{
    Data, Result, Row,
    error::ensure,
    gateway::{Mutation, Setting},
    lifecycle,
    model::{self, Bucket, Document, Head},
    wire,
};

impl Api {
    /// Returns the empty output of any operation that changes a setting.
    pub(super) async fn configure<T: Default>(&self, bucket: &str, setting: Setting) -> Result<T> {
        self.client(bucket).mutate(Mutation::Configure(setting)).await.map(|_| T::default())
    }

    pub(super) async fn set_document<T: Default>(
        &self,
        bucket: &str,
        kind: Document,
        document: Option<Data>,
    ) -> Result<T> {
        self.configure(bucket, Setting::Document(kind, document)).await
    }

    pub(super) async fn document<T: for<'x> s3s::xml::Deserialize<'x>>(
        &self,
        bucket: &str,
        kind: Document,
        missing: S3ErrorCode,
    ) -> Result<T> {
        let document = self.client(bucket).bucket().await?.document(kind)?;
        document.ok_or_else(|| crate::Error::with_message(missing, "The bucket has no such configuration."))
    }
}

pub(super) async fn create_bucket(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::CreateBucketInput>,
) -> Result<dto::CreateBucketOutput> {
    let (client, has_lock) = (api.client(&input.bucket), input.object_lock_enabled_for_bucket == Some(true));
    let is_special = input.create_bucket_configuration.is_some_and(|it| it.bucket.is_some() || it.location.is_some());
    ensure!(
        !is_special && input.object_ownership.is_none(),
        NotImplemented,
        "Directory buckets and ownership controls are not supported."
    );
    let canned = api.request.header("x-amz-acl");
    let is_writable = canned == Some(acl::PUBLIC_WRITE);
    let is_public = is_writable || acl::is_public(canned)?;
    let mut bucket = Bucket { is_public, versioning: has_lock.then_some(true), ..Bucket::default() };
    if has_lock {
        bucket.documents.insert(Document::Lock, lock::configuration(None)?);
    }
    let existing = client.get::<Bucket>(Row::bucket(&input.bucket)).await?;
    ensure!(existing.is_some() || api.key()?.bucket.is_none(), AccessDenied, "CreateBucket needs a tenant-wide key.");
    // Creating one's own bucket again succeeds in us-east-1, and tools rely on that.
    let acl = |it: &Bucket| (it.is_public, it.documents.contains_key(&Document::PublicWrite));
    if existing.is_none_or(|it| acl(&it) != (is_public, is_writable) || (has_lock && !it.has_lock())) {
        client.mutate(Mutation::Create(bucket)).await?;
        if is_writable {
            api.allow_public_write::<()>().await?;
        }
    }
    Ok(dto::CreateBucketOutput { location: Some(format!("/{}", input.bucket)) })
}

pub(super) async fn delete_bucket(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeleteBucketInput>,
) -> Result<dto::DeleteBucketOutput> {
    let (client, name) = (api.client(&input.bucket), &input.bucket);
    ensure!(
        client.scan(Row::head(name, ""), None).next::<Head>().await?.is_none(),
        BucketNotEmpty,
        "The bucket is not empty."
    );
    let may_delete = api.key()?.bucket.is_none() && !api.endpoint.linked.contains_key(name);
    ensure!(may_delete, AccessDenied, "This key cannot delete the bucket. See `bocage bucket rm {name}`.");
    let mut uploads = client.scan(Row::uploads(name, ""), None);
    while let Some((key, ids)) = uploads.next::<Vec<u64>>().await? {
        for upload in ids {
            client.mutate(Mutation::Abort { key: key.clone(), upload }).await?;
        }
    }
    client.mutate(Mutation::Remove).await.map(|_| dto::DeleteBucketOutput::default())
}

pub(super) async fn list_buckets(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::ListBucketsInput>,
) -> Result<dto::ListBucketsOutput> {
    let (key, mut created) = (api.key()?, BTreeMap::new());
    let mut rows = api.client("").scan(Row::bucket(""), None);
    while let Some((name, bucket)) = rows.next::<Bucket>().await? {
        created.insert(name, bucket.created_ms);
    }
    for name in api.endpoint.linked.keys() {
        // One unreachable bucket must not hide the others.
        created.insert(name.clone(), api.client(name).bucket().await.map_or(0, |bucket| bucket.created_ms));
    }
    let prefix = input.prefix.as_deref().unwrap_or_default();
    created.retain(|name, _| {
        key.check_bucket(name).is_ok() && name.starts_with(prefix) && Some(name) > input.continuation_token.as_ref()
    });
    let limit = input.max_buckets.map_or(usize::MAX, |limit| limit.try_into().unwrap_or(0));
    ensure!(limit > 0, InvalidArgument, "max-buckets must be positive.");
    let show = |(name, ms)| dto::Bucket {
        name: Some(name),
        creation_date: Some(model::timestamp(ms)),
        bucket_region: Some(REGION.into()),
    };
    Ok(dto::ListBucketsOutput {
        continuation_token: created.keys().nth(limit - 1).filter(|_| created.len() > limit).cloned(),
        buckets: Some(created.into_iter().take(limit).map(show).collect()),
        owner: Some(api.owner()),
        prefix: input.prefix,
    })
}

pub(super) async fn head_bucket(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::HeadBucketInput>,
) -> Result<dto::HeadBucketOutput> {
    api.client(&input.bucket).bucket().await?;
    Ok(dto::HeadBucketOutput { bucket_region: Some(REGION.into()), ..Default::default() })
}

pub(super) async fn get_bucket_location(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketLocationInput>,
) -> Result<dto::GetBucketLocationOutput> {
    api.client(&input.bucket).bucket().await.map(|_| dto::GetBucketLocationOutput::default())
}

pub(super) async fn put_bucket_versioning(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutBucketVersioningInput>,
) -> Result<dto::PutBucketVersioningOutput> {
    let dto::VersioningConfiguration { mfa_delete, status } = input.versioning_configuration;
    ensure!(mfa_delete.is_none_or(|it| it.as_str() == "Disabled"), NotImplemented, "MFA delete is not supported.");
    let status = status.as_ref().map(dto::BucketVersioningStatus::as_str);
    ensure!(matches!(status, Some("Enabled" | "Suspended")), MalformedXML, "Status must be Enabled or Suspended.");
    api.configure(&input.bucket, Setting::Versioning(status == Some("Enabled"))).await
}

pub(super) async fn get_bucket_versioning(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketVersioningInput>,
) -> Result<dto::GetBucketVersioningOutput> {
    let status =
        api.client(&input.bucket).bucket().await?.versioning.map(|on| if on { "Enabled" } else { "Suspended" });
    Ok(dto::GetBucketVersioningOutput {
        status: status.map(dto::BucketVersioningStatus::from_static),
        mfa_delete: None,
    })
}

pub(super) async fn put_bucket_lifecycle_configuration(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutBucketLifecycleConfigurationInput>,
) -> Result<dto::PutBucketLifecycleConfigurationOutput> {
    let mut configuration =
        input.lifecycle_configuration.ok_or_else(|| s3_error!(MalformedXML, "The request has no rules."))?;
    lifecycle::validate(&mut configuration.rules)?;
    api.set_document(&input.bucket, Document::Lifecycle, Some(wire::to_xml(&configuration)?)).await
}

pub(super) async fn get_bucket_lifecycle_configuration(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketLifecycleConfigurationInput>,
) -> Result<dto::GetBucketLifecycleConfigurationOutput> {
    let dto::BucketLifecycleConfiguration { rules } =
        api.document(&input.bucket, Document::Lifecycle, S3ErrorCode::NoSuchLifecycleConfiguration).await?;
    Ok(dto::GetBucketLifecycleConfigurationOutput { rules: Some(rules), ..Default::default() })
}

pub(super) async fn delete_bucket_lifecycle(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeleteBucketLifecycleInput>,
) -> Result<dto::DeleteBucketLifecycleOutput> {
    api.set_document(&input.bucket, Document::Lifecycle, None).await
}
