//! Looks ahead into a POST form, for routing and for the fields that `s3s` verifies but does not pass on.

use futures::{StreamExt as _, stream};
use http::{Method, Request};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};

use super::{Body, intake::BODY_IDLE_MAX, text};

/// The fields before the file in a POST form.
pub(super) const FIELDS_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Debug, Default)]
pub(crate) struct Form {
    pub(crate) key_id: Option<String>,
    pub(super) acl: Option<String>,
    pub(super) tagging: Option<String>,
    pub(super) filename: String,
    /// In lower case.
    pub(super) fields: Vec<String>,
}

/// Reads the start of a POST form and puts it back. Other requests are returned as they are.
pub async fn peek_form(request: Request<Body>) -> Request<Body> {
    let kind = text(request.headers(), "content-type").filter(|_| request.method() == Method::POST);
    let Some(kind) = kind.filter(|kind| kind.to_ascii_lowercase().starts_with("multipart/form-data")) else {
        return request;
    };
    let boundaries: Vec<_> = kind.split(';').filter_map(|it| it.trim().strip_prefix("boundary=")).collect();
    let first_line = format!("--{}\r\n", boundaries.concat().trim_matches('"'));
    let ((mut parts, mut body), mut start, mut failure) = (request.into_parts(), Vec::new(), None);
    while start.len() < FIELDS_BYTES_MAX && failure.is_none() {
        match tokio::time::timeout(BODY_IDLE_MAX, body.frame()).await.unwrap_or_else(|late| Some(Err(late.into()))) {
            Some(Ok(frame)) => start.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Some(Err(error)) => failure = Some(Err(error)),
            None => {
                body = Body::default();
                break;
            }
        }
    }
    let fields = start[..start.len().min(FIELDS_BYTES_MAX)].trim_ascii_start();
    parts.extensions.insert(if fields.starts_with(first_line.as_bytes()) {
        Form::parse(fields)
    } else {
        Form::default()
    });
    let read = stream::iter([Ok(Frame::data(start.into()))].into_iter().chain(failure));
    Request::from_parts(parts, Body::new(StreamBody::new(read.chain(BodyStream::new(body)))))
}

impl Form {
    /// Stops at the first part that `s3s` could read differently, since only its reading is checked against the policy.
    pub(crate) fn parse(bytes: &[u8]) -> Self {
        let (text, mut form) = (String::from_utf8_lossy(bytes), Self::default());
        let Some((boundary, rest)) = text.split_once("\r\n") else { return form };
        for (name, parameters, value) in rest.split(&format!("\r\n{boundary}\r\n")).map_while(field) {
            if form.fields.contains(&name) {
                return Self { acl: None, tagging: None, ..form };
            }
            match name.as_str() {
                "x-amz-credential" | "awsaccesskeyid" => form.key_id = Some(value.into()),
                "acl" => form.acl = Some(value.into()),
                "tagging" => form.tagging = Some(value.into()),
                "file" => {
                    let path = parameters.split('"').nth(1).unwrap_or_default();
                    return Self { filename: path.rsplit(['/', '\\']).next().unwrap_or_default().into(), ..form };
                }
                _ => {}
            }
            form.fields.push(name);
        }
        Self { acl: None, tagging: None, ..form }
    }
}

/// A part's name, the parameters after it, and its value.
fn field(part: &str) -> Option<(String, &str, &str)> {
    let (head, value) = part.split_once("\r\n\r\n").filter(|(head, _)| !head.lines().any(str::is_empty))?;
    let mut lines = head
        .lines()
        .filter_map(|line| line.split_once(':'))
        .filter(|(name, _)| name.eq_ignore_ascii_case("content-disposition"));
    let (name, parameters) = lines.next()?.1.trim_start().strip_prefix("form-data; name=\"")?.split_once('"')?;
    lines.next().is_none().then(|| (name.to_ascii_lowercase(), parameters, value))
}
