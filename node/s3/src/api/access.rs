//! Who may call what.

use s3s::{
    access::{S3Access, S3AccessContext},
    auth::{Credentials, S3Auth, SecretKey},
};

use super::{Api, Credential, pairs, text};
use crate::{
    Result,
    error::{self, ensure},
    policy::Policy,
};

/// What a `SigV2` URL, which boto3 makes by default, may do. Its signature does not cover newer subresources.
const WITH_V2: [&str; 7] =
    ["GetObject", "HeadObject", "PutObject", "DeleteObject", "UploadPart", "ListObjects", "ListObjectsV2"];
/// What `s3s` takes a write for when it does not know the subresource.
const FALLBACKS: [&str; 5] = ["PutObject", "CopyObject", "DeleteObject", "CreateBucket", "DeleteBucket"];
const PLAIN_PARAMETERS: [&str; 5] = ["awsaccesskeyid", "signature", "expires", "content-type", "content-md5"];

#[async_trait::async_trait]
impl S3Auth for Api {
    async fn get_secret_key(&self, id: &str) -> Result<SecretKey> {
        let key = self.endpoint.keys.get(id).ok_or_else(error::unknown_key)?;
        self.intake.note_key();
        Ok(key.secret.as_str().into())
    }
}

#[async_trait::async_trait]
impl S3Access for Api {
    async fn check(&self, request: &mut S3AccessContext<'_>) -> Result {
        let (operation, bucket) = (request.s3_op().name(), request.s3_path().get_bucket_name());
        for name in ["x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"] {
            ensure!(
                text(request.headers(), name).is_none_or(|it| it == self.endpoint.owner),
                AccessDenied,
                "The bucket has another owner."
            );
        }
        if request.credentials().is_none() {
            return self.check_anonymous(operation, bucket).await;
        }
        let key = self.key(request.credentials())?;
        bucket.map_or(Ok(()), |bucket| key.check_bucket(bucket))?;
        ensure!(request.method().is_safe() || !key.read_only, AccessDenied, "This key is read-only.");
        pairs(request.uri().query().unwrap_or_default()).try_for_each(|(name, _)| check_parameter(operation, &name))
    }
}

fn check_parameter(operation: &str, name: &str) -> Result {
    ensure!(name != "Signature" || WITH_V2.contains(&operation), AccessDenied, "{operation} needs AWS4-HMAC-SHA256.");
    let lower = name.to_ascii_lowercase();
    let is_known = lower.starts_with("x-")
        || PLAIN_PARAMETERS.contains(&lower.as_str())
        || (operation, name) == ("DeleteObject", "versionId");
    ensure!(is_known || !FALLBACKS.contains(&operation), NotImplemented, "The parameter {name:?} is not supported.");
    Ok(())
}

impl Api {
    pub(super) fn key(&self, credentials: Option<&Credentials>) -> Result<&Credential> {
        credentials.and_then(|it| self.endpoint.keys.get(&it.access_key)).ok_or_else(error::unknown_key)
    }

    async fn check_anonymous(&self, operation: &str, bucket: Option<&str>) -> Result {
        let is_allowed = match (operation, bucket) {
            // Their handler decides, on the very version that it returns.
            ("GetObject" | "HeadObject", _) => true,
            ("ListObjects" | "ListObjectsV2" | "HeadBucket" | "GetBucketLocation", Some(name)) => {
                let policy = Policy::of(name, &self.client(name).bucket().await?);
                if operation == "GetBucketLocation" { policy.locates } else { policy.lists }
            }
            _ => false,
        };
        ensure!(is_allowed, AccessDenied, "The request is not signed.");
        Ok(())
    }
}

impl Credential {
    pub(super) fn check_bucket(&self, name: &str) -> Result {
        let other = self.bucket.as_ref().filter(|own| *own != name);
        other.map_or(Ok(()), |own| Err(error::denied(format_args!("This key is for the bucket {own}, not {name}."))))
    }
}
