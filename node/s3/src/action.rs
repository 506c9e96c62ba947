//! S3's actions, as a bucket policy names them, and the right that a key needs for each.

use crate::Right;

macro_rules! actions {
    ($($right:expr => $($name:ident)+;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Action { $($($name,)+)+ }

        impl Action {
            pub(crate) const NAMED: &[(Self, &str)] = &[$($((Self::$name, concat!("s3:", stringify!($name))),)+)+];

            /// `None` for what clients ask before any work, which every key of the bucket may do.
            pub(crate) const fn right(self) -> Option<Right> {
                match self { $($(Self::$name)|+ => $right,)+ }
            }
        }
    };
}

actions! {
    None => ListAllMyBuckets CreateBucket GetBucketLocation GetBucketVersioning GetBucketObjectLockConfiguration;
    Some(Right::Get) => GetObject GetObjectVersion GetObjectAttributes GetObjectVersionAttributes GetObjectAcl
        GetObjectVersionAcl GetObjectTagging GetObjectVersionTagging GetObjectRetention GetObjectLegalHold;
    Some(Right::List) => ListBucket ListBucketVersions ListBucketMultipartUploads;
    Some(Right::Put) => PutObject AbortMultipartUpload ListMultipartUploadParts;
    Some(Right::Delete) => DeleteObject;
    Some(Right::DeleteVersions) => DeleteObjectVersion;
    Some(Right::Tag) => PutObjectTagging PutObjectVersionTagging DeleteObjectTagging DeleteObjectVersionTagging;
    Some(Right::Publish) => PutObjectAcl PutObjectVersionAcl;
    Some(Right::Retention) => PutObjectRetention;
    Some(Right::LegalHold) => PutObjectLegalHold;
    Some(Right::BypassGovernance) => BypassGovernanceRetention;
    Some(Right::Configure) => DeleteBucket PutBucketVersioning PutBucketObjectLockConfiguration
        GetBucketAcl PutBucketAcl GetBucketCors PutBucketCors GetBucketTagging PutBucketTagging
        GetLifecycleConfiguration PutLifecycleConfiguration GetBucketPublicAccessBlock PutBucketPublicAccessBlock
        GetBucketPolicy PutBucketPolicy DeleteBucketPolicy GetBucketPolicyStatus
        GetEncryptionConfiguration PutEncryptionConfiguration GetBucketWebsite PutBucketWebsite DeleteBucketWebsite;
}

impl Action {
    /// Some actions have another name if the request gives a version id.
    pub(crate) const fn on(self, version: Option<&str>) -> Self {
        match self {
            _ if version.is_none() => self,
            Self::GetObject => Self::GetObjectVersion,
            Self::GetObjectAttributes => Self::GetObjectVersionAttributes,
            Self::GetObjectAcl => Self::GetObjectVersionAcl,
            Self::GetObjectTagging => Self::GetObjectVersionTagging,
            Self::DeleteObject => Self::DeleteObjectVersion,
            Self::PutObjectTagging => Self::PutObjectVersionTagging,
            Self::DeleteObjectTagging => Self::DeleteObjectVersionTagging,
            Self::PutObjectAcl => Self::PutObjectVersionAcl,
            _ => self,
        }
    }
}
