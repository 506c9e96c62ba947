//! What a restricted key may do.

use std::collections::BTreeSet;

use minicbor::{Decode, Encode};

/// A group of S3 actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Right {
    Get,
    List,
    /// In a bucket without versioning, this overwrites.
    Put,
    /// In a bucket with versioning, this only adds a delete marker.
    Delete,
    DeleteVersions,
    Tag,
    /// Changing an object's ACL.
    Publish,
    Retention,
    LegalHold,
    BypassGovernance,
    /// The bucket's settings, with which a key can publish or expire any object.
    Configure,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Rights {
    /// By [`Right::name`], so that a node ignores one that it does not know.
    #[n(0)]
    pub allowed: BTreeSet<String>,
    /// Of the objects that it reaches. Empty for all.
    #[n(1)]
    pub prefixes: Vec<String>,
}

impl Right {
    pub const ALL: &[Self] = &[
        Self::Get,
        Self::List,
        Self::Put,
        Self::Delete,
        Self::DeleteVersions,
        Self::Tag,
        Self::Publish,
        Self::Retention,
        Self::LegalHold,
        Self::BypassGovernance,
        Self::Configure,
    ];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::List => "list",
            Self::Put => "put",
            Self::Delete => "delete",
            Self::DeleteVersions => "delete-versions",
            Self::Tag => "tag",
            Self::Publish => "publish",
            Self::Retention => "retention",
            Self::LegalHold => "legal-hold",
            Self::BypassGovernance => "bypass-governance",
            Self::Configure => "configure",
        }
    }
}

impl Rights {
    #[must_use]
    pub fn new(allowed: &[Right], prefixes: Vec<String>) -> Self {
        Self { allowed: allowed.iter().map(|right| right.name().into()).collect(), prefixes }
    }

    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.allowed.iter().all(|name| name == Right::Get.name() || name == Right::List.name())
    }

    /// `path` is an object's key, a listing's prefix, or empty for the bucket itself.
    #[doc(hidden)]
    #[must_use]
    pub fn allow(&self, right: Right, path: &str) -> bool {
        self.allowed.contains(right.name())
            && (self.prefixes.is_empty() || self.prefixes.iter().any(|it| path.starts_with(it)))
    }
}
