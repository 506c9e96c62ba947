//! The supported operations. `s3s` answers all others with `NotImplemented`.

use std::sync::Arc;

use s3s::{S3, S3Request, S3Response, dto};

use super::{Api, screen};
use crate::Result;

pub(super) struct Service(pub(super) Arc<Api>);

macro_rules! operations {
    ($($module:ident::$name:ident($input:ident) $output:ident)+) => {
        #[async_trait::async_trait]
        impl S3 for Service {
            $(async fn $name(&self, request: S3Request<dto::$input>) -> Result<S3Response<dto::$output>> {
                screen::check_parameters(&self.0.request, stringify!($name))?;
                self.0.authorise(stringify!($name)).await?;
                super::$module::$name(&self.0, request).await.map(S3Response::new)
            })+
        }
    };
}

operations! {
    acl::put_bucket_acl(PutBucketAclInput) PutBucketAclOutput
    acl::get_bucket_acl(GetBucketAclInput) GetBucketAclOutput
    acl::put_object_acl(PutObjectAclInput) PutObjectAclOutput
    acl::get_object_acl(GetObjectAclInput) GetObjectAclOutput
    acl::put_bucket_policy(PutBucketPolicyInput) PutBucketPolicyOutput
    acl::get_bucket_policy(GetBucketPolicyInput) GetBucketPolicyOutput
    acl::delete_bucket_policy(DeleteBucketPolicyInput) DeleteBucketPolicyOutput
    acl::get_bucket_policy_status(GetBucketPolicyStatusInput) GetBucketPolicyStatusOutput
    buckets::create_bucket(CreateBucketInput) CreateBucketOutput
    buckets::delete_bucket(DeleteBucketInput) DeleteBucketOutput
    buckets::list_buckets(ListBucketsInput) ListBucketsOutput
    buckets::head_bucket(HeadBucketInput) HeadBucketOutput
    buckets::get_bucket_location(GetBucketLocationInput) GetBucketLocationOutput
    buckets::put_bucket_versioning(PutBucketVersioningInput) PutBucketVersioningOutput
    buckets::get_bucket_versioning(GetBucketVersioningInput) GetBucketVersioningOutput
    buckets::put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput) PutBucketLifecycleConfigurationOutput
    buckets::get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput) GetBucketLifecycleConfigurationOutput
    buckets::delete_bucket_lifecycle(DeleteBucketLifecycleInput) DeleteBucketLifecycleOutput
    copy::copy_object(CopyObjectInput) CopyObjectOutput
    copy::upload_part_copy(UploadPartCopyInput) UploadPartCopyOutput
    cors::put_bucket_cors(PutBucketCorsInput) PutBucketCorsOutput
    cors::get_bucket_cors(GetBucketCorsInput) GetBucketCorsOutput
    cors::delete_bucket_cors(DeleteBucketCorsInput) DeleteBucketCorsOutput
    delete::delete_object(DeleteObjectInput) DeleteObjectOutput
    delete::delete_objects(DeleteObjectsInput) DeleteObjectsOutput
    get::get_object(GetObjectInput) GetObjectOutput
    get::head_object(HeadObjectInput) HeadObjectOutput
    get::get_object_attributes(GetObjectAttributesInput) GetObjectAttributesOutput
    list::list_objects(ListObjectsInput) ListObjectsOutput
    list::list_objects_v2(ListObjectsV2Input) ListObjectsV2Output
    list::list_object_versions(ListObjectVersionsInput) ListObjectVersionsOutput
    list::list_multipart_uploads(ListMultipartUploadsInput) ListMultipartUploadsOutput
    lock::put_object_lock_configuration(PutObjectLockConfigurationInput) PutObjectLockConfigurationOutput
    lock::get_object_lock_configuration(GetObjectLockConfigurationInput) GetObjectLockConfigurationOutput
    lock::put_object_retention(PutObjectRetentionInput) PutObjectRetentionOutput
    lock::get_object_retention(GetObjectRetentionInput) GetObjectRetentionOutput
    lock::put_object_legal_hold(PutObjectLegalHoldInput) PutObjectLegalHoldOutput
    lock::get_object_legal_hold(GetObjectLegalHoldInput) GetObjectLegalHoldOutput
    multipart::create_multipart_upload(CreateMultipartUploadInput) CreateMultipartUploadOutput
    multipart::complete_multipart_upload(CompleteMultipartUploadInput) CompleteMultipartUploadOutput
    multipart::abort_multipart_upload(AbortMultipartUploadInput) AbortMultipartUploadOutput
    multipart::list_parts(ListPartsInput) ListPartsOutput
    put::put_object(PutObjectInput) PutObjectOutput
    put::upload_part(UploadPartInput) UploadPartOutput
    tagging::put_object_tagging(PutObjectTaggingInput) PutObjectTaggingOutput
    tagging::get_object_tagging(GetObjectTaggingInput) GetObjectTaggingOutput
    tagging::delete_object_tagging(DeleteObjectTaggingInput) DeleteObjectTaggingOutput
    tagging::put_bucket_tagging(PutBucketTaggingInput) PutBucketTaggingOutput
    tagging::get_bucket_tagging(GetBucketTaggingInput) GetBucketTaggingOutput
    tagging::delete_bucket_tagging(DeleteBucketTaggingInput) DeleteBucketTaggingOutput
}
