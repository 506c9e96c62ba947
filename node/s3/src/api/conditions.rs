//! `If-Match` and `If-None-Match`, which may list several tags (RFC 9110, 13.1.1). `s3s` reads only one.

use s3s::{dto::ETag, s3_error};

use super::request::Parsed;
use crate::{Result, gateway::Condition};

impl Parsed {
    /// The conditions on the request's own object.
    pub(super) fn condition(&self) -> Result<Condition> {
        self.condition_in("if-match", "if-none-match")
    }

    pub(super) fn copy_source_condition(&self) -> Result<Condition> {
        self.condition_in("x-amz-copy-source-if-match", "x-amz-copy-source-if-none-match")
    }

    fn condition_in(&self, matches: &str, none_match: &str) -> Result<Condition> {
        Ok(Condition { matches: self.tags(matches)?, none_match: self.tags(none_match)?, ..Condition::default() })
    }

    fn tags(&self, name: &str) -> Result<Option<String>> {
        let invalid = || s3_error!(InvalidArgument, "{name} must be *, or ETags that are separated by commas.");
        self.header(name).map(|list| parse(list).ok_or_else(invalid)).transpose()
    }
}

/// In the form of [`Condition::matches`].
fn parse(list: &str) -> Option<String> {
    if list.trim() == "*" {
        return Some("*".into());
    }
    let mut is_quoted = false;
    let is_separator = |character| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    };
    let mut values = Vec::new();
    for tag in list.split(is_separator).map(str::trim).filter(|tag| !tag.is_empty()) {
        values.push(ETag::parse_http_header(tag.as_bytes()).ok()?.into_value());
    }
    // No object's tag has a comma, and here it would be read as two.
    values.retain(|value| !value.contains(','));
    Some(values.join(","))
}
