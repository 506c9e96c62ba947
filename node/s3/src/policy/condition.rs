//! The conditions of a policy's statements.

use std::{cmp::Ordering, net::IpAddr};

use ipnet::IpNet;
use s3s::s3_error;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::Budget;
use crate::Result;

const OBJECT_HEADERS: [&str; 5] = [
    "x-amz-acl",
    "x-amz-storage-class",
    "x-amz-metadata-directive",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-customer-algorithm",
];

/// What AWS calls a condition key.
pub(crate) enum Variable {
    SourceIp,
    SecureTransport,
    Time,
    Header(&'static str),
    /// A header that describes a new object.
    ObjectHeader(String),
    CopySource,
    IfNoneMatch,
    ListParameter(String),
    VersionId,
    ExistingTag(String),
    RequestTag(String),
}

pub(crate) enum Fact {
    Is(Option<String>),
    /// Another request of the same multipart upload has the value, and is checked instead.
    Elsewhere,
}

pub(super) struct Condition {
    variable: Variable,
    /// Any one must pass, or none if it `is_negated`.
    tests: Vec<Test>,
    is_negated: bool,
    if_exists: bool,
}

enum Test {
    Equals(String),
    /// In lower case.
    EqualsIgnoringCase(String),
    Like(String),
    Compares(fn(Ordering) -> bool, i64),
    Within(IpNet),
    IsMissing(bool),
}

impl Condition {
    pub(super) fn parse(operator: &str, variable: &str, values: &[String]) -> Result<Self> {
        let name = operator.strip_suffix("IfExists").unwrap_or(operator);
        let tests = values.iter().map(|value| Test::parse(name, value)).collect::<Option<Vec<_>>>();
        Ok(Self {
            variable: Variable::parse(variable)
                .ok_or_else(|| s3_error!(MalformedPolicy, "The condition key {variable} is not supported."))?,
            tests: (tests.filter(|it| !it.is_empty()))
                .ok_or_else(|| s3_error!(MalformedPolicy, "{operator} is not supported with {values:?}."))?,
            is_negated: name.contains("Not"),
            if_exists: name != operator,
        })
    }

    /// `None` if this request does not decide it.
    pub(super) fn holds(&self, facts: &dyn Fn(&Variable) -> Fact, budget: &Budget) -> Option<bool> {
        let Fact::Is(value) = budget.spend(1).then(|| facts(&self.variable))? else { return None };
        let passes = |test: &Test| match (test, &value) {
            _ if !budget.spend(value.as_ref().map_or(1, String::len)) => false,
            (Test::IsMissing(wanted), value) => value.is_none() == *wanted,
            (_, None) => false,
            (Test::Equals(wanted), Some(value)) => value == wanted,
            (Test::EqualsIgnoringCase(wanted), Some(value)) => value.to_lowercase() == *wanted,
            (Test::Like(pattern), Some(value)) => budget.matches(pattern, value),
            (Test::Compares(fits, bound), Some(value)) => value.parse().is_ok_and(|it: i64| fits(it.cmp(bound))),
            (Test::Within(network), Some(value)) => value.parse().is_ok_and(|it: IpAddr| network.contains(&it)),
        };
        Some((self.if_exists && value.is_none()) || self.tests.iter().any(passes) != self.is_negated)
    }

    /// Whether it admits only networks that are as small as S3 requires: /8 for IPv4, and /32 for IPv6.
    pub(super) fn names_networks(&self) -> bool {
        let is_small = |test: &Test| matches!(test, Test::Within(it) if it.prefix_len() >= it.max_prefix_len() / 4);
        matches!(self.variable, Variable::SourceIp) && !self.is_negated && self.tests.iter().all(is_small)
    }
}

impl Test {
    fn parse(operator: &str, value: &str) -> Option<Self> {
        let truth = || value.to_ascii_lowercase().parse::<bool>().ok();
        Some(match operator {
            "StringEquals" | "StringNotEquals" => Self::Equals(value.into()),
            "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => Self::EqualsIgnoringCase(value.to_lowercase()),
            "StringLike" | "StringNotLike" => Self::Like(value.into()),
            "IpAddress" | "NotIpAddress" => {
                Self::Within(value.parse().or_else(|_| value.parse::<IpAddr>().map(Into::into)).ok()?)
            }
            "Bool" => Self::Equals(truth()?.to_string()),
            "Null" => Self::IsMissing(truth()?),
            _ => {
                let fits = match operator.strip_prefix("Numeric").or(operator.strip_prefix("Date"))? {
                    "Equals" | "NotEquals" => Ordering::is_eq,
                    "LessThan" => Ordering::is_lt,
                    "LessThanEquals" => Ordering::is_le,
                    "GreaterThan" => Ordering::is_gt,
                    "GreaterThanEquals" => Ordering::is_ge,
                    _ => return None,
                };
                let date = OffsetDateTime::parse(value, &Rfc3339).map(OffsetDateTime::unix_timestamp);
                Self::Compares(fits, value.parse().or(date).ok()?)
            }
        })
    }
}

impl Variable {
    fn parse(text: &str) -> Option<Self> {
        let (name, tag) = text.split_once('/').map_or((text, None), |(name, tag)| (name, Some(tag)));
        let name = name.to_ascii_lowercase();
        Some(match name.split_once(':')? {
            ("s3", "existingobjecttag") => Self::ExistingTag(tag?.into()),
            ("s3", "requestobjecttag") => Self::RequestTag(tag?.into()),
            _ if tag.is_some() => return None,
            ("aws", "sourceip") => Self::SourceIp,
            ("aws", "securetransport") => Self::SecureTransport,
            ("aws", "currenttime" | "epochtime") => Self::Time,
            ("aws", "referer") => Self::Header("referer"),
            ("aws", "useragent") => Self::Header("user-agent"),
            ("s3", "x-amz-copy-source") => Self::CopySource,
            ("s3", "if-none-match") => Self::IfNoneMatch,
            ("s3", "versionid") => Self::VersionId,
            ("s3", name @ ("prefix" | "delimiter" | "max-keys")) => Self::ListParameter(name.into()),
            ("s3", name) if OBJECT_HEADERS.contains(&name) => Self::ObjectHeader(name.into()),
            _ => return None,
        })
    }
}
