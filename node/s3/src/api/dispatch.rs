//! The supported operations, and the action that each needs. `s3s` answers all others with `NotImplemented`.

use std::sync::Arc;

use s3s::{S3, S3Request, S3Response, dto};

use super::{Api, screen};
use crate::{Result, action::Action};

pub(super) struct Service(pub(super) Arc<Api>);

macro_rules! operations {
    ($($module:ident::$name:ident($input:ident) $output:ident: $action:ident)+) => {
        #[async_trait::async_trait]
        impl S3 for Service {
            $(async fn $name(&self, request: S3Request<dto::$input>) -> Result<S3Response<dto::$output>> {
                screen::check_parameters(&self.0.request, stringify!($name))?;
                self.0.authorise(stringify!($name), Action::$action).await?;
                super::$module::$name(&self.0, request).await.map(S3Response::new)
            })+
        }
    };
}

operations! {
    acl::put_bucket_acl(PutBucketAclInput) PutBucketAclOutput: PutBucketAcl
    acl::get_bucket_acl(GetBucketAclInput) GetBucketAclOutput: GetBucketAcl
    acl::put_object_acl(PutObjectAclInput) PutObjectAclOutput: PutObjectAcl
    acl::get_object_acl(GetObjectAclInput) GetObjectAclOutput: GetObjectAcl
    policy::put_bucket_policy(PutBucketPolicyInput) PutBucketPolicyOutput: PutBucketPolicy
    policy::get_bucket_policy(GetBucketPolicyInput) GetBucketPolicyOutput: GetBucketPolicy
    policy::delete_bucket_policy(DeleteBucketPolicyInput) DeleteBucketPolicyOutput: DeleteBucketPolicy
    policy::get_bucket_policy_status(GetBucketPolicyStatusInput) GetBucketPolicyStatusOutput: GetBucketPolicyStatus
    policy::put_public_access_block(PutPublicAccessBlockInput) PutPublicAccessBlockOutput: PutBucketPublicAccessBlock
    policy::get_public_access_block(GetPublicAccessBlockInput) GetPublicAccessBlockOutput: GetBucketPublicAccessBlock
    policy::delete_public_access_block(DeletePublicAccessBlockInput)
        DeletePublicAccessBlockOutput: PutBucketPublicAccessBlock
    buckets::create_bucket(CreateBucketInput) CreateBucketOutput: CreateBucket
    buckets::delete_bucket(DeleteBucketInput) DeleteBucketOutput: DeleteBucket
    buckets::list_buckets(ListBucketsInput) ListBucketsOutput: ListAllMyBuckets
    buckets::head_bucket(HeadBucketInput) HeadBucketOutput: ListBucket
    buckets::get_bucket_location(GetBucketLocationInput) GetBucketLocationOutput: GetBucketLocation
    buckets::put_bucket_versioning(PutBucketVersioningInput) PutBucketVersioningOutput: PutBucketVersioning
    buckets::get_bucket_versioning(GetBucketVersioningInput) GetBucketVersioningOutput: GetBucketVersioning
    buckets::put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput)
        PutBucketLifecycleConfigurationOutput: PutLifecycleConfiguration
    buckets::get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput)
        GetBucketLifecycleConfigurationOutput: GetLifecycleConfiguration
    buckets::delete_bucket_lifecycle(DeleteBucketLifecycleInput) DeleteBucketLifecycleOutput: PutLifecycleConfiguration
    copy::copy_object(CopyObjectInput) CopyObjectOutput: PutObject
    copy::upload_part_copy(UploadPartCopyInput) UploadPartCopyOutput: PutObject
    cors::put_bucket_cors(PutBucketCorsInput) PutBucketCorsOutput: PutBucketCors
    cors::get_bucket_cors(GetBucketCorsInput) GetBucketCorsOutput: GetBucketCors
    cors::delete_bucket_cors(DeleteBucketCorsInput) DeleteBucketCorsOutput: PutBucketCors
    delete::delete_object(DeleteObjectInput) DeleteObjectOutput: DeleteObject
    delete::delete_objects(DeleteObjectsInput) DeleteObjectsOutput: DeleteObject
    get::get_object(GetObjectInput) GetObjectOutput: GetObject
    get::head_object(HeadObjectInput) HeadObjectOutput: GetObject
    get::get_object_attributes(GetObjectAttributesInput) GetObjectAttributesOutput: GetObjectAttributes
    list::list_objects(ListObjectsInput) ListObjectsOutput: ListBucket
    list::list_objects_v2(ListObjectsV2Input) ListObjectsV2Output: ListBucket
    list::list_object_versions(ListObjectVersionsInput) ListObjectVersionsOutput: ListBucketVersions
    list::list_multipart_uploads(ListMultipartUploadsInput) ListMultipartUploadsOutput: ListBucketMultipartUploads
    lock::put_object_lock_configuration(PutObjectLockConfigurationInput)
        PutObjectLockConfigurationOutput: PutBucketObjectLockConfiguration
    lock::get_object_lock_configuration(GetObjectLockConfigurationInput)
        GetObjectLockConfigurationOutput: GetBucketObjectLockConfiguration
    lock::put_object_retention(PutObjectRetentionInput) PutObjectRetentionOutput: PutObjectRetention
    lock::get_object_retention(GetObjectRetentionInput) GetObjectRetentionOutput: GetObjectRetention
    lock::put_object_legal_hold(PutObjectLegalHoldInput) PutObjectLegalHoldOutput: PutObjectLegalHold
    lock::get_object_legal_hold(GetObjectLegalHoldInput) GetObjectLegalHoldOutput: GetObjectLegalHold
    multipart::create_multipart_upload(CreateMultipartUploadInput) CreateMultipartUploadOutput: PutObject
    multipart::complete_multipart_upload(CompleteMultipartUploadInput) CompleteMultipartUploadOutput: PutObject
    multipart::abort_multipart_upload(AbortMultipartUploadInput) AbortMultipartUploadOutput: AbortMultipartUpload
    multipart::list_parts(ListPartsInput) ListPartsOutput: ListMultipartUploadParts
    put::put_object(PutObjectInput) PutObjectOutput: PutObject
    put::upload_part(UploadPartInput) UploadPartOutput: PutObject
    tagging::put_object_tagging(PutObjectTaggingInput) PutObjectTaggingOutput: PutObjectTagging
    tagging::get_object_tagging(GetObjectTaggingInput) GetObjectTaggingOutput: GetObjectTagging
    tagging::delete_object_tagging(DeleteObjectTaggingInput) DeleteObjectTaggingOutput: DeleteObjectTagging
    tagging::put_bucket_tagging(PutBucketTaggingInput) PutBucketTaggingOutput: PutBucketTagging
    tagging::get_bucket_tagging(GetBucketTaggingInput) GetBucketTaggingOutput: GetBucketTagging
    tagging::delete_bucket_tagging(DeleteBucketTaggingInput) DeleteBucketTaggingOutput: PutBucketTagging
    encryption::put_bucket_encryption(PutBucketEncryptionInput) PutBucketEncryptionOutput: PutEncryptionConfiguration
    encryption::get_bucket_encryption(GetBucketEncryptionInput) GetBucketEncryptionOutput: GetEncryptionConfiguration
    encryption::delete_bucket_encryption(DeleteBucketEncryptionInput)
        DeleteBucketEncryptionOutput: PutEncryptionConfiguration
    website::put_bucket_website(PutBucketWebsiteInput) PutBucketWebsiteOutput: PutBucketWebsite
    website::get_bucket_website(GetBucketWebsiteInput) GetBucketWebsiteOutput: GetBucketWebsite
    website::delete_bucket_website(DeleteBucketWebsiteInput) DeleteBucketWebsiteOutput: DeleteBucketWebsite
}
