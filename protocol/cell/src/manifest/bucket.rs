//! The `[bucket]` section, which attaches one of the tenant's buckets to the app.

use serde::Deserialize;
use toml::Spanned;

use super::{Check, ManifestError, document::Document, is_label};

/// A bucket whose endpoint and key the app gets as `AWS_*` variables.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attachment {
    /// As in `bocage bucket list`.
    pub name: String,
    /// Whether the app's key is denied all writes.
    pub read_only: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Section {
    name: Spanned<String>,
    #[serde(default)]
    read_only: bool,
}

impl Check<'_> {
    pub(super) fn bucket(&self, document: &Document) -> Result<Option<Attachment>, ManifestError> {
        let Some(Section { name, read_only }) = &document.bucket else { return Ok(None) };
        let (span, name) = (name.span(), name.get_ref().clone());
        let is_valid = (3..=63).contains(&name.len()) && name.split('.').all(is_label);
        let help = "use a name from `bocage bucket list`";
        self.ensure(is_valid, span.clone(), || format!("invalid bucket name {name:?}"), help)?;
        self.ensure(document.site.is_none(), span, || "a static site cannot use a bucket".into(), "remove [bucket]")?;
        Ok(Some(Attachment { name, read_only: *read_only }))
    }
}

#[cfg(test)]
mod tests {
    use super::Attachment;
    use crate::manifest::Manifest;

    #[test]
    fn only_code_can_attach_a_validly_named_bucket() {
        let parse = |kind: &str, name: &str| {
            Manifest::parse_in_full(&format!("app = 'a'\n{kind}.path = 'a'\n[bucket]\nname = '{name}'"))
        };
        let attachment = Attachment { name: "photos".into(), read_only: false };
        assert_eq!(parse("component", "photos").unwrap().bucket, Some(attachment));
        assert!(parse("component", "My Photos").is_err_and(|error| error.message.contains("invalid bucket name")));
        assert!(parse("site", "photos").is_err_and(|error| error.message.contains("static site")));
    }
}
