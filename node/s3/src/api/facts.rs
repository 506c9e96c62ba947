//! The values that a request gives a policy's condition keys. Only what takes effect counts.

use percent_encoding::percent_decode_str;

use super::{
    access::{Attempt, Target},
    request::Parsed,
};
use crate::{
    model,
    policy::{Fact, Variable},
};

impl Parsed {
    pub(super) fn fact(&self, target: &Target, attempt: Attempt<'_>, variable: &Variable) -> Fact {
        let (operation, header) = (target.operation, |name: &str| self.header(name).map(String::from));
        let is_part = matches!(operation, "upload_part" | "upload_part_copy");
        let (starts, completes) = (operation == "create_multipart_upload", operation == "complete_multipart_upload");
        Fact::Is(match variable {
            Variable::ObjectHeader(_) | Variable::RequestTag(_) if is_part || completes => return Fact::Elsewhere,
            Variable::IfNoneMatch if starts || is_part => return Fact::Elsewhere,
            Variable::CopySource if starts || completes => return Fact::Elsewhere,
            // The edge sets these two headers.
            Variable::SourceIp => header("x-forwarded-for"),
            Variable::SecureTransport => Some((self.header("x-forwarded-proto") == Some("https")).to_string()),
            Variable::Time => Some((model::now_ms() / 1_000).to_string()),
            Variable::Header(name) => header(name),
            Variable::ObjectHeader(name) => header(name),
            Variable::CopySource => header("x-amz-copy-source")
                .map(|it| percent_decode_str(&it).decode_utf8_lossy().trim_start_matches('/').into()),
            Variable::IfNoneMatch => header("if-none-match").filter(|it| it == "*"),
            Variable::ListParameter(_) if !operation.starts_with("list_") => None,
            // A listing without a prefix has the empty one.
            Variable::ListParameter(name) => self.parameter(name).or((name == "prefix").then_some("")).map(Into::into),
            Variable::VersionId => attempt.version.map(Into::into),
            Variable::ExistingTag(name) => target.object.as_ref().and_then(|it| it.attributes.tags.get(name).cloned()),
            Variable::RequestTag(name) => attempt.tags.and_then(|tags| tags.get(name).cloned()),
        })
    }
}
