//! Public read, through ACLs and bucket policies.

use s3s::{S3Request, dto, s3_error};

use super::{Api, get};
use crate::{
    Data, Result,
    error::ensure,
    gateway::{Change, Setting},
    model::Document,
    policy::Policy,
};

const EVERYONE: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
const SUPPORTED: &str = "The only ACLs are private and public-read.";

pub(super) fn is_public(canned: Option<&str>) -> Result<bool> {
    match canned {
        // A bucket's owner owns all of its objects.
        None | Some("private" | "bucket-owner-read" | "bucket-owner-full-control") => Ok(false),
        Some("public-read") => Ok(true),
        Some(_) => Err(s3_error!(NotImplemented, "{SUPPORTED}")),
    }
}

impl Api {
    fn grants(&self, is_public: bool) -> Vec<dto::Grant> {
        let grant = |kind, dto::Owner { display_name, id }, uri, permission| dto::Grant {
            grantee: Some(dto::Grantee {
                display_name,
                email_address: None,
                id,
                type_: dto::Type::from_static(kind),
                uri,
            }),
            permission: Some(dto::Permission::from_static(permission)),
        };
        let public = is_public.then(|| grant("Group", dto::Owner::default(), Some(EVERYONE.into()), "READ"));
        public.into_iter().chain([grant("CanonicalUser", self.owner(), None, "FULL_CONTROL")]).collect()
    }

    fn makes_public(&self, canned: Option<&str>, document: Option<dto::AccessControlPolicy>) -> Result<bool> {
        let mut is_public = is_public(canned)?;
        for dto::Grant { grantee, permission } in document.and_then(|it| it.grants).unwrap_or_default() {
            let who = grantee.and_then(|it| it.uri.or(it.id));
            let grant = who.as_deref().zip(permission.as_ref().map(dto::Permission::as_str));
            let publishes = grant == Some((EVERYONE, "READ"));
            ensure!(publishes || grant == Some((&self.endpoint.owner, "FULL_CONTROL")), NotImplemented, "{SUPPORTED}");
            is_public |= publishes;
        }
        Ok(is_public)
    }
}

pub(super) async fn put_bucket_acl(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutBucketAclInput>,
) -> Result<dto::PutBucketAclOutput> {
    let is_public =
        api.makes_public(input.acl.as_ref().map(dto::BucketCannedACL::as_str), input.access_control_policy)?;
    api.configure(&input.bucket, Setting::Public(is_public)).await
}

pub(super) async fn get_bucket_acl(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketAclInput>,
) -> Result<dto::GetBucketAclOutput> {
    let bucket = api.client(&input.bucket).bucket().await?;
    Ok(dto::GetBucketAclOutput { grants: Some(api.grants(bucket.is_public)), owner: Some(api.owner()) })
}

pub(super) async fn put_object_acl(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutObjectAclInput>,
) -> Result<dto::PutObjectAclOutput> {
    let is_public =
        api.makes_public(input.acl.as_ref().map(dto::ObjectCannedACL::as_str), input.access_control_policy)?;
    api.change(&input.bucket, input.key, input.version_id, Change::Public(is_public)).await?;
    Ok(dto::PutObjectAclOutput::default())
}

pub(super) async fn get_object_acl(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetObjectAclInput>,
) -> Result<dto::GetObjectAclOutput> {
    let (_, object) = get::find(&api.client(&input.bucket), &input.key, input.version_id.as_deref()).await?;
    Ok(dto::GetObjectAclOutput {
        grants: Some(api.grants(object.attributes.is_public)),
        owner: Some(api.owner()),
        ..Default::default()
    })
}

pub(super) async fn put_bucket_policy(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutBucketPolicyInput>,
) -> Result<dto::PutBucketPolicyOutput> {
    Policy::parse(&input.bucket, input.policy.as_bytes())?;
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
    let is_public = Some(Policy::of(&input.bucket, &api.client(&input.bucket).bucket().await?).is_public());
    Ok(dto::GetBucketPolicyStatusOutput { policy_status: Some(dto::PolicyStatus { is_public }) })
}
