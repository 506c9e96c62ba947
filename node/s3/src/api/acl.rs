//! The ACLs that open a bucket or an object to everyone. No other tenant can be a grantee.

use s3s::{S3Request, dto, s3_error};

use super::Api;
use crate::{
    Data, Result,
    error::ensure,
    gateway::{Change, Setting},
    model::Document,
};

const EVERYONE: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
const SUPPORTED: &str = "The only ACLs are private, public-read and, for a bucket, public-read-write.";
pub(super) const PUBLIC_WRITE: &str = "public-read-write";

pub(super) fn is_public(canned: Option<&str>) -> Result<bool> {
    match canned {
        // A bucket's owner owns all of its objects.
        None | Some("private" | "bucket-owner-read" | "bucket-owner-full-control") => Ok(false),
        Some("public-read") => Ok(true),
        Some(PUBLIC_WRITE | "authenticated-read" | "aws-exec-read" | "log-delivery-write") => {
            Err(s3_error!(NotImplemented, "{SUPPORTED}"))
        }
        Some(other) => Err(s3_error!(InvalidArgument, "{other:?} is not a canned ACL.")),
    }
}

impl Api {
    pub(super) async fn allow_public_write<T: Default>(&self) -> Result<T> {
        self.set_document(&self.client.name, Document::PublicWrite, Some(Data::default())).await
    }

    fn grants(&self, is_readable: bool, is_writable: bool) -> Vec<dto::Grant> {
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
        let public = [is_readable.then_some("READ"), is_writable.then_some("WRITE")].into_iter().flatten();
        let public = public.map(|permission| grant("Group", dto::Owner::default(), Some(EVERYONE.into()), permission));
        public.chain([grant("CanonicalUser", self.owner(), None, "FULL_CONTROL")]).collect()
    }

    /// The canned ACL that the request's header or document amounts to.
    fn canned_acl(&self, document: Option<dto::AccessControlPolicy>) -> Result<Option<&str>> {
        let (mut reads, mut writes) = (false, false);
        for dto::Grant { grantee, permission } in document.and_then(|it| it.grants).unwrap_or_default() {
            let who = grantee.and_then(|it| it.uri.or(it.id));
            match who.as_deref().zip(permission.as_ref().map(dto::Permission::as_str)) {
                Some((EVERYONE, "READ")) => reads = true,
                Some((EVERYONE, "WRITE")) => writes = true,
                grant => ensure!(grant == Some((&self.endpoint.owner, "FULL_CONTROL")), NotImplemented, "{SUPPORTED}"),
            }
        }
        ensure!(reads || !writes, NotImplemented, "{SUPPORTED}");
        let canned =
            self.request.header("x-amz-acl").or(writes.then_some(PUBLIC_WRITE)).or(reads.then_some("public-read"));
        self.target().check_acl(canned).map(|()| canned)
    }
}

pub(super) async fn put_bucket_acl(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutBucketAclInput>,
) -> Result<dto::PutBucketAclOutput> {
    match api.canned_acl(input.access_control_policy)? {
        Some(PUBLIC_WRITE) => api.allow_public_write().await,
        canned => api.configure(&input.bucket, Setting::Public(is_public(canned)?)).await,
    }
}

pub(super) async fn get_bucket_acl(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketAclInput>,
) -> Result<dto::GetBucketAclOutput> {
    let bucket = api.client(&input.bucket).bucket().await?;
    let grants = api.grants(bucket.is_public, bucket.documents.contains_key(&Document::PublicWrite));
    Ok(dto::GetBucketAclOutput { grants: Some(grants), owner: Some(api.owner()) })
}

pub(super) async fn put_object_acl(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutObjectAclInput>,
) -> Result<dto::PutObjectAclOutput> {
    let is_public = is_public(api.canned_acl(input.access_control_policy)?)?;
    api.change(&input.bucket, input.key, input.version_id, Change::Public(is_public)).await?;
    Ok(dto::PutObjectAclOutput::default())
}

pub(super) async fn get_object_acl(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetObjectAclInput>,
) -> Result<dto::GetObjectAclOutput> {
    let object = api.target().found(input.version_id.as_deref())?;
    Ok(dto::GetObjectAclOutput {
        grants: Some(api.grants(object.attributes.is_public, false)),
        owner: Some(api.owner()),
        ..Default::default()
    })
}
