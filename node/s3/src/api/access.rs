//! Who may call what.

use super::{Api, Credential, signature::v2};
use crate::{
    Result,
    error::{self, ensure},
    policy::Policy,
};

impl Api {
    pub(super) async fn authorise(&self, operation: &str) -> Result {
        let (request, bucket) = (&self.request, Some(self.request.bucket.as_str()).filter(|it| !it.is_empty()));
        for name in ["x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"] {
            ensure!(
                request.header(name).is_none_or(|it| it == self.endpoint.owner),
                AccessDenied,
                "The bucket has another owner."
            );
        }
        ensure!(
            !request.is_v2 || v2::OPERATIONS.contains(&operation),
            AccessDenied,
            "This operation needs AWS4-HMAC-SHA256."
        );
        if request.signer.is_none() {
            return self.check_anonymous(operation, bucket).await;
        }
        let key = self.key()?;
        ensure!(request.method.is_safe() || !key.read_only, AccessDenied, "This key is read-only.");
        bucket.map_or(Ok(()), |bucket| key.check_bucket(bucket))
    }

    pub(super) fn key(&self) -> Result<&Credential> {
        self.request.signer.as_ref().and_then(|id| self.endpoint.keys.get(id)).ok_or_else(error::unknown_key)
    }

    async fn check_anonymous(&self, operation: &str, bucket: Option<&str>) -> Result {
        let is_allowed = match (operation, bucket) {
            // Their handler decides, on the very version that it returns.
            ("get_object" | "head_object", _) => true,
            ("list_objects" | "list_objects_v2" | "head_bucket" | "get_bucket_location", Some(name)) => {
                let policy = Policy::of(name, &self.client(name).bucket().await?);
                if operation == "get_bucket_location" { policy.locates } else { policy.lists }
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
