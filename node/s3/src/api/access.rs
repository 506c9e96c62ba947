//! Who may do what. A key has its rights, anyone else has what the policy or an ACL allows, and a Deny overrides both.

use super::{
    Api, Credential,
    signature::v2,
    tagging::{self, Tags},
};
use crate::{
    Result, Right,
    action::Action,
    error::{self, ensure},
    model::{Bucket, Document, Object, Version},
    policy::{Effect, Policy},
};

/// What an operation is checked against. Its handler uses the same rows, so they cannot change in between.
pub(super) struct Target {
    pub(super) operation: &'static str,
    pub(super) bucket: Bucket,
    pub(super) policy: Policy,
    /// The version that it reads or amends.
    pub(super) object: Option<Object>,
}

/// One of the actions that an operation needs.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub(super) action: Action,
    /// Empty for the bucket itself.
    pub(super) key: &'a str,
    pub(super) version: Option<&'a str>,
    /// Those that it sets.
    pub(super) tags: Option<&'a Tags>,
}

impl Api {
    /// Runs before every handler.
    pub(super) async fn authorise(&self, operation: &'static str, action: Action) -> Result {
        self.check_caller(operation)?;
        if matches!(action, Action::ListAllMyBuckets | Action::CreateBucket) {
            return self.key().map(drop);
        }
        let (client, attempt) = (&self.client, self.attempt(action));
        let (bucket, object) = match action.right() {
            Some(Right::Get | Right::Tag | Right::Publish | Right::Retention | Right::LegalHold) => {
                client.object(attempt.key, Version::parse(attempt.version)?).await?
            }
            _ if matches!(operation, "put_object" | "delete_object") => (client.recent_bucket().await?, None),
            _ => (client.bucket().await?, None),
        };
        let policy = Policy::of(&client.name, &bucket)?;
        let target = self.target.get_or_init(|| Target { operation, bucket, policy, object });
        match operation {
            // Their handlers check the keys and tags in the body.
            "delete_objects" | "put_object_tagging" => Ok(()),
            "put_object" | "copy_object" | "create_multipart_upload" => self.check_new_object(target),
            "get_object_attributes" => {
                self.check(target, attempt).and(self.check(target, self.attempt(Action::GetObject)))
            }
            _ => self.check(target, attempt),
        }
    }

    pub(super) fn target(&self) -> &Target {
        self.target.get().expect("an operation on a bucket is authorised before its handler runs")
    }

    pub(super) fn key(&self) -> Result<&Credential> {
        let key = self.request.signer.as_ref().and_then(|id| self.endpoint.keys.get(id));
        key.ok_or_else(|| error::denied("The request is not signed."))
    }

    /// On the request's own object or bucket.
    pub(super) fn attempt(&self, action: Action) -> Attempt<'_> {
        Attempt { action, key: &self.request.key, version: self.request.parameter("versionId"), tags: None }
    }

    pub(super) fn check(&self, target: &Target, attempt: Attempt<'_>) -> Result {
        let (signer, action) = (self.request.signer.as_deref(), attempt.action.on(attempt.version));
        let rights = signer.and_then(|id| self.rights.get(id));
        if let Some((rights, right)) = rights.zip(action.right()).filter(|_| target.operation != "head_bucket") {
            let path = self.request.parameter("prefix").filter(|_| right == Right::List).unwrap_or(attempt.key);
            ensure!(
                rights.allow(right, path),
                AccessDenied,
                "This key lacks the right {:?} for {}.",
                right.name(),
                if path.is_empty() { "the whole bucket".into() } else { format!("{path:?}") }
            );
        }
        // Like an AWS account's root user, an unrestricted key can always undo a policy.
        let is_policy =
            matches!(action, Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy);
        if is_policy && signer.is_some() && rights.is_none() {
            return Ok(());
        }
        let effect = target.policy.decide(signer, action, attempt.key, &|it| self.request.fact(target, attempt, it));
        ensure!(effect != Some(Effect::Deny), AccessDenied, "The bucket's policy denies s3:{action:?}.");
        let is_visibly_missing = || {
            let listing = Attempt { action: Action::ListBucket, key: "", ..attempt };
            attempt.action == Action::GetObject && target.object.is_none() && self.check(target, listing).is_ok()
        };
        let by_policy = effect.is_some() && action.right() != Some(Right::Configure);
        let is_allowed = signer.is_some() || by_policy || target.acl_allows(action) || is_visibly_missing();
        ensure!(is_allowed, AccessDenied, "The request is not signed, and s3:{action:?} is not public.");
        Ok(())
    }

    /// Without the right, a request that asks to bypass governance fails only if the object is locked.
    pub(super) fn may_bypass(&self, key: &str, version: Option<&str>) -> bool {
        self.check(self.target(), Attempt { action: Action::BypassGovernanceRetention, key, version, tags: None })
            .is_ok()
    }

    fn check_caller(&self, operation: &str) -> Result {
        let request = &self.request;
        for name in ["x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"] {
            let is_expected = request.header(name).is_none_or(|it| it == self.endpoint.owner);
            ensure!(is_expected, AccessDenied, "The bucket has another owner.");
        }
        let is_covered = !request.is_v2 || v2::OPERATIONS.contains(&operation);
        ensure!(is_covered, AccessDenied, "This operation needs AWS4-HMAC-SHA256.");
        let Ok(key) = self.key() else { return Ok(()) };
        ensure!(request.method.is_safe() || !key.read_only, AccessDenied, "This key is read-only.");
        if request.bucket.is_empty() { Ok(()) } else { key.check_bucket(&request.bucket) }
    }

    /// Giving a new object tags, an ACL or a lock takes the same right as doing so later.
    fn check_new_object(&self, target: &Target) -> Result {
        let header = |name| self.request.header(name);
        let sets_tags = target.operation != "copy_object" || header("x-amz-tagging-directive") == Some("REPLACE");
        let tags = tagging::of_header(header("x-amz-tagging").filter(|_| sets_tags))?;
        target.check_acl(header("x-amz-acl"))?;
        let needed = [
            Some(Action::PutObject),
            (!tags.is_empty()).then_some(Action::PutObjectTagging),
            (header("x-amz-acl") == Some("public-read")).then_some(Action::PutObjectAcl),
            header("x-amz-object-lock-mode").map(|_| Action::PutObjectRetention),
            header("x-amz-object-lock-legal-hold").map(|_| Action::PutObjectLegalHold),
        ];
        let attempt = |action| Attempt { action, key: &self.request.key, version: None, tags: Some(&tags) };
        needed.into_iter().flatten().try_for_each(|action| self.check(target, attempt(action)))
    }
}

impl Target {
    pub(super) fn check_acl(&self, canned: Option<&str>) -> Result {
        let is_public = matches!(canned, Some("public-read" | "public-read-write" | "authenticated-read"));
        ensure!(
            !is_public || self.policy.block.block_public_acls != Some(true),
            AccessDenied,
            "The bucket blocks public ACLs."
        );
        Ok(())
    }

    fn acl_allows(&self, action: Action) -> bool {
        let is_writable = self.bucket.documents.contains_key(&Document::PublicWrite);
        let is_granted = match action {
            Action::GetObject | Action::GetObjectVersion => {
                self.object.as_ref().is_some_and(|it| it.attributes.is_public)
            }
            Action::ListBucket => self.bucket.is_public,
            Action::PutObject | Action::DeleteObject | Action::AbortMultipartUpload => is_writable,
            Action::PutObjectAcl | Action::PutObjectTagging => is_writable && self.operation == "put_object",
            _ => false,
        };
        is_granted && self.policy.honours_acls()
    }
}

impl Credential {
    pub(super) fn check_bucket(&self, name: &str) -> Result {
        let other = self.bucket.as_ref().filter(|own| *own != name);
        other.map_or(Ok(()), |own| Err(error::denied(format_args!("This key is for the bucket {own}, not {name}."))))
    }
}
