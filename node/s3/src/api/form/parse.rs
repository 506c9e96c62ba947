//! `multipart/form-data`: the fields, which routing needs too, and then the file as a stream.

use std::ops::RangeInclusive;

use bytes::{Buf as _, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{Method, Request};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};

use crate::{
    api::{
        Body, pairs,
        payload::{BODY_IDLE_MAX, Pieces, incomplete},
        request::Headers,
        text,
    },
    error::ensure,
};

/// The fields before the file in a POST form.
const FIELDS_BYTES_MAX: usize = 64 << 10;
/// A form's boundary, and the name of its file.
const NAME_BYTES_MAX: usize = 1_024;

#[derive(Clone, Default)]
pub(crate) struct Form {
    pub(super) fields: Headers,
    /// `None` if the form is malformed.
    pub(super) file: Option<File>,
}

#[derive(Clone)]
pub(super) struct File {
    pub(super) name: String,
    /// Of its content in the body.
    offset: usize,
    delimiter: Vec<u8>,
}

/// Reads the start of a POST form and puts it back. Other requests are returned as they are.
pub async fn peek_form(request: Request<Body>) -> Request<Body> {
    let kind = text(request.headers(), "content-type").filter(|_| request.method() == Method::POST);
    let is_form = kind.is_some_and(|kind| kind.to_ascii_lowercase().starts_with("multipart/form-data"));
    if !is_form || pairs(request.uri().query().unwrap_or_default()).any(|(name, _)| name == "uploads") {
        return request;
    }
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
    parts.extensions.insert(Form::parse(&start[..start.len().min(FIELDS_BYTES_MAX)]));
    let read = stream::iter([Ok(Frame::data(start.into()))].into_iter().chain(failure));
    Request::from_parts(parts, Body::new(StreamBody::new(read.chain(BodyStream::new(body)))))
}

impl Form {
    pub(super) fn parse(bytes: &[u8]) -> Self {
        let mut fields = Headers::new();
        Self { file: read_fields(bytes, &mut fields), fields }
    }

    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }

    pub(crate) fn credential(&self) -> Option<&str> {
        self.field("x-amz-credential").or(self.field("awsaccesskeyid"))
    }
}

fn read_fields(bytes: &[u8], fields: &mut Headers) -> Option<File> {
    let mut rest = bytes.trim_ascii_start();
    let boundary = take(&mut rest, b"\r\n").filter(|it| it.starts_with("--") && it.len() <= NAME_BYTES_MAX)?;
    let delimiter = format!("\r\n{boundary}").into_bytes();
    loop {
        let mut headers = take(&mut rest, b"\r\n\r\n")?.lines().filter_map(|line| line.split_once(':'));
        let (_, disposition) = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-disposition"))?;
        let name = parameter(disposition, "name")?.to_ascii_lowercase();
        if name == "file" {
            let name = parameter(disposition, "filename").unwrap_or_default().rsplit(['/', '\\']).next()?;
            let offset = bytes.len() - rest.len();
            return (name.len() <= NAME_BYTES_MAX).then(|| File { name: name.into(), offset, delimiter });
        }
        fields.insert(name, take(&mut rest, &delimiter)?.into());
    }
}

/// Browsers quote the value, and .NET does not.
fn parameter<'a>(mut rest: &'a str, wanted: &str) -> Option<&'a str> {
    loop {
        let (name, tail) = rest.split_once(';')?.1.split_once('=')?;
        let (value, tail) = match tail.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => tail.split_at(tail.find(';').unwrap_or(tail.len())),
        };
        if name.trim().eq_ignore_ascii_case(wanted) {
            return Some(value);
        }
        rest = tail;
    }
}

/// Returns the text before `end`, and moves past both.
fn take<'a>(rest: &mut &'a [u8], end: &[u8]) -> Option<&'a str> {
    let (text, tail) = rest.split_at(find(rest, end)?);
    *rest = &tail[end.len()..];
    str::from_utf8(text).ok()
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes.windows(wanted.len()).position(|it| it[0] == wanted[0] && it == wanted)
}

impl File {
    /// `body` is the whole form. As in S3, fields after the file are ignored.
    pub(super) fn content(self, body: Pieces, sizes: RangeInclusive<u64>) -> Pieces {
        let (least, most) = sizes.into_inner();
        let pieces = stream::try_unfold(Some((self, body, BytesMut::new(), 0)), move |state| async move {
            let Some((mut file, mut body, mut held, size)) = state else { return Ok(None) };
            held.extend_from_slice(&body.try_next().await?.ok_or_else(incomplete)?);
            let skipped = file.offset.min(held.len());
            held.advance(skipped);
            file.offset -= skipped;
            let end = find(&held, &file.delimiter);
            // The last bytes may be the start of the delimiter.
            let piece = held.split_to(end.unwrap_or(held.len().saturating_sub(file.delimiter.len()))).freeze();
            let size = size + piece.len() as u64;
            ensure!(size <= most, EntityTooLarge, "The form's policy allows at most {most} bytes.");
            ensure!(size >= least || end.is_none(), EntityTooSmall, "The form's policy needs at least {least} bytes.");
            Ok(Some((piece, end.is_none().then_some((file, body, held, size)))))
        });
        pieces.boxed()
    }
}
