//! `_headers`: a path, followed by lines of `Name: value` or `! Name`. Every matching block applies, in order.

use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header};

use super::pattern::Pattern;
use super::template::{EXPANDED_BYTES_MAX, expand};
use super::{Fault, Problem, Rules, check_encoding, fault, words};
use crate::layout::HEADERS;

/// Framing, validation and routing depend on these.
const RESERVED: &str = "accept-ranges connection content-length content-range date etag keep-alive location \
    proxy-connection te trailer transfer-encoding upgrade";
/// Charged for each header, which also bounds their number.
const FIELD_OVERHEAD_BYTES: usize = 64;

pub(super) struct Block {
    pattern: Pattern,
    fields: Vec<Field>,
}

/// Without a value, the header is removed.
type Field = (HeaderName, Option<String>);

impl Rules {
    pub(super) fn add_headers<'a>(
        &mut self,
        lines: impl Iterator<Item = (usize, &'a str)>,
        problems: &mut Vec<Problem>,
    ) {
        let (mut open, mut is_locked) = (None::<Block>, false);
        for (line, text) in lines {
            let is_password = |word: &str| word.eq_ignore_ascii_case("basic-auth");
            let is_fatal = text.split(':').next().unwrap_or_default().split([' ', '\t', '=', '"']).any(is_password);
            let result = if is_fatal {
                self.locked.extend(open.iter().filter(|_| !is_locked).map(|block| block.pattern.clone()));
                is_locked = true;
                let fix = "Remove the pages and this line, or run a web server in a container.";
                Err(fault("Basic-Auth is not supported, so these pages would be public", fix))
            } else if is_path(text) {
                self.blocks.extend(open.take());
                is_locked = false;
                path(text).map(|pattern| open = Some(Block { pattern, fields: Vec::new() }))
            } else if let Some(block) = &mut open {
                field(text).map(|field| block.fields.push(field))
            } else {
                Err(fault("the header follows no valid path", "Put a line such as `/*` above it."))
            };
            problems.extend(result.err().map(|fault| Problem { file: HEADERS, line, fault, is_fatal }));
        }
        self.blocks.extend(open);
    }

    /// `None` if the headers grow too large.
    pub(crate) fn set_headers<B>(&self, path: &str, request: &Parts, response: &mut Response<B>) -> Option<()> {
        let (mut added, mut room) = (HeaderMap::new(), EXPANDED_BYTES_MAX);
        for block in &self.blocks {
            let Some(captures) = block.pattern.captures(path, request) else { continue };
            for (name, value) in &block.fields {
                if !may_change(name, response) {
                    continue;
                }
                if name != header::VARY {
                    response.headers_mut().remove(name);
                }
                let Some(value) = value else {
                    added.remove(name);
                    continue;
                };
                let value = HeaderValue::try_from(expand(value, &captures)?).ok()?;
                room = room.checked_sub(name.as_str().len() + value.len() + FIELD_OVERHEAD_BYTES)?;
                if added.get_all(name).iter().all(|it| *it != value) {
                    added.append(name, value);
                }
            }
        }
        for (name, value) in &added {
            response.headers_mut().append(name, value.clone());
        }
        Some(())
    }
}

/// Headers that describe a file do not fit an error in its place, which a browser might then cache for a year.
fn may_change<B>(name: &HeaderName, response: &Response<B>) -> bool {
    let (status, own) = (response.status(), response.headers().get(name));
    match name.as_str() {
        "cache-control" | "cdn-cache-control" | "expires" => status.is_success() || status == StatusCode::NOT_MODIFIED,
        "content-disposition" => status.is_success(),
        "content-encoding" => status.is_success() && own.is_none(),
        "content-type" => status.is_success() && own.is_none_or(|it| !it.as_bytes().starts_with(b"multipart/")),
        _ => true,
    }
}

/// Also a mistyped one, whose headers must not join the block before it.
fn is_path(line: &str) -> bool {
    let first = line.split([':', ' ', '\t']).next().unwrap_or_default();
    first.contains(['/', '*', '.']) || matches!(first, "http" | "https") || (first == line && !line.starts_with('!'))
}

fn path(line: &str) -> Result<Pattern, Fault> {
    match words(line).collect::<Vec<_>>()[..] {
        [path] => Pattern::parse(path),
        _ => Err(fault("the path has a space", "Write it as %20, and put each header on its own line.")),
    }
}

fn field(line: &str) -> Result<Field, Fault> {
    check_encoding(line)?;
    let invalid = || fault("this is not a valid header", "Write `Name: value` on one line.");
    let (name, value) = match line.strip_prefix('!') {
        Some(name) => (name, None),
        None => line.split_once(':').map(|(name, value)| (name, Some(value.trim()))).ok_or_else(invalid)?,
    };
    let name = HeaderName::try_from(name.trim()).map_err(|_| invalid())?;
    value.map(HeaderValue::from_str).transpose().map_err(|_| invalid())?;
    if RESERVED.split(' ').any(|it| name == it) || name.as_str().starts_with("x-bocage-") {
        return Err(fault(format!("only the server can set {name}"), "Remove the line."));
    }
    if line.len() > EXPANDED_BYTES_MAX / 2 {
        return Err(fault(format!("{name} is over {} bytes long", EXPANDED_BYTES_MAX / 2), "Shorten it."));
    }
    if line.contains(['‘', '’', '“', '”']) {
        return Err(fault(format!("{name} has typographic quotes"), "Replace them with ' or \"."));
    }
    Ok((name, value.map(Into::into)))
}
