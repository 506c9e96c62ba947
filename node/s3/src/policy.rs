//! The bucket policies that make objects or listings public. Any other policy is rejected, never partly applied.

use s3s::s3_error;
use serde_json::{Value, json};

use crate::{
    Result,
    error::ensure,
    model::{Bucket, Document},
};

const SUPPORTED: &str = "A policy can only allow s3:GetObject, s3:ListBucket and s3:GetBucketLocation to the principal *, \
                         without conditions and with a wildcard only at the end of a resource.";

#[derive(Debug, Default)]
pub(crate) struct Policy {
    pub(crate) lists: bool,
    pub(crate) locates: bool,
    /// Keys, or prefixes followed by `*`.
    pub(crate) reads: Vec<String>,
}

impl Policy {
    pub(crate) fn of(name: &str, bucket: &Bucket) -> Self {
        let stored = bucket.documents.get(&Document::Policy).and_then(|it| Self::parse(name, &it.0).ok());
        let policy = stored.unwrap_or_default();
        Self { lists: policy.lists || bucket.is_public, ..policy }
    }

    pub(crate) fn parse(bucket: &str, text: &[u8]) -> Result<Self> {
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        let document: Value =
            serde_json::from_slice(text).map_err(|error| s3_error!(MalformedPolicy, "Invalid JSON: {error}."))?;
        let mut policy = Self::default();
        each(&document["Statement"]).iter().try_for_each(|statement| policy.add(bucket, statement))?;
        Ok(policy)
    }

    fn add(&mut self, bucket: &str, statement: &Value) -> Result {
        let fields =
            statement.as_object().ok_or_else(|| s3_error!(MalformedPolicy, "The policy needs a Statement."))?;
        let is_plain =
            fields.keys().all(|name| ["Sid", "Effect", "Principal", "Action", "Resource"].contains(&name.as_str()));
        let is_everyone = [json!("*"), json!({"AWS": "*"}), json!({"AWS": ["*"]})].contains(&statement["Principal"]);
        ensure!(is_plain && is_everyone && statement["Effect"] == "Allow", NotImplemented, "{SUPPORTED}");
        let mut actions: Vec<_> = each(&statement["Action"]).iter().map(|it| it.as_str().unwrap_or_default()).collect();
        let [reads, lists, locates] = ["s3:GetObject", "s3:ListBucket", "s3:GetBucketLocation"]
            .map(|known| actions.extract_if(.., |it| it.eq_ignore_ascii_case(known)).count() > 0);
        ensure!(actions.is_empty(), NotImplemented, "{SUPPORTED}");
        for resource in each(&statement["Resource"]) {
            match resource.as_str().and_then(|it| it.strip_prefix("arn:aws:s3:::")?.strip_prefix(bucket)) {
                Some("") => (self.lists, self.locates) = (self.lists || lists, self.locates || locates),
                Some(path) if path.starts_with('/') => {
                    let literal = path.strip_suffix('*').unwrap_or(path);
                    ensure!(!literal.contains(['*', '?']) && !literal.contains("${"), NotImplemented, "{SUPPORTED}");
                    self.reads.extend(reads.then(|| path[1..].to_owned()));
                }
                _ => {
                    return Err(s3_error!(MalformedPolicy, "The resource {resource} is not in arn:aws:s3:::{bucket}."));
                }
            }
        }
        Ok(())
    }

    pub(crate) fn may_read(&self, key: &str) -> bool {
        self.reads.iter().any(|it| it.strip_suffix('*').map_or(it == key, |prefix| key.starts_with(prefix)))
    }

    pub(crate) const fn is_public(&self) -> bool {
        self.lists || !self.reads.is_empty()
    }
}

/// A policy may give one value where a list is expected.
fn each(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}
