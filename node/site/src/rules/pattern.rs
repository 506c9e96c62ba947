//! The URLs that a rule applies to. Matching never backtracks, because tenants write the patterns.

use http::request::Parts;

use super::{Fault, check_encoding, fault};
use crate::decode_path;

/// Placeholders or query parameters in one rule of a site. A rule with more is skipped.
pub(super) const CAPTURES_MAX: usize = 16;

/// Names and decoded values.
pub(super) type Captures<'a> = Vec<(&'a str, &'a str)>;

#[derive(Clone)]
pub(super) struct Pattern {
    /// Whether it is only for plain HTTP, and the hostname.
    host: Option<(bool, String)>,
    /// Decoded, without a slash at either end.
    path: String,
    prefix_bytes: usize,
}

impl Pattern {
    pub(super) fn parse(text: &str) -> Result<Self, Fault> {
        check_encoding(text)?;
        if text.contains(['?', '#']) {
            let fix = "Remove it. In _redirects, match a query as in `/shop id=:id /items/:id`.";
            return Err(fault(format!("{text:?} has a query or fragment"), fix));
        }
        if text.starts_with("//") {
            return Err(fault(
                format!("{text:?} starts with two slashes"),
                "Start a path with one, and a comment with #.",
            ));
        }
        if text.matches([':', '*']).count() > CAPTURES_MAX {
            return Err(fault(format!("there are over {CAPTURES_MAX} placeholders"), "Use one `*`."));
        }
        let (origin, path) = split_origin(text);
        let host = origin.split_once("://").map(|(scheme, host)| (scheme == "http", without_port(host).to_owned()));
        let path = if path.is_empty() || path.starts_with('*') { &format!("/{path}") } else { path };
        let invalid = || fault(format!("{text:?} is not a path"), "Start it with / or https://, and leave out `..`.");
        let path = decode_path(path).ok_or_else(invalid)?.trim_end_matches('/').replace("**/*", "*").replace("**", "*");
        let prefix_bytes = path.split([':', '*']).next().unwrap_or_default().trim_end_matches('/').len();
        Ok(Self { host, path, prefix_bytes })
    }

    /// How every matching path starts.
    pub(super) fn prefix(&self) -> &str {
        &self.path[..self.prefix_bytes]
    }

    pub(super) fn has_wildcards(&self) -> bool {
        self.prefix_bytes < self.path.len()
    }

    pub(super) fn matches_everything(&self) -> bool {
        self.host.is_none() && self.path == "*"
    }

    pub(super) fn defines(&self, name: &str) -> bool {
        let mut segments = self.path.split('/').chain(self.host.iter().flat_map(|(_, host)| host.split('.')));
        segments.any(|it| (name == "splat" && it.contains('*')) || placeholder(it).is_some_and(|it| it.0 == name))
    }

    pub(super) fn matches_path(&self, path: &str) -> bool {
        self.path_captures(path).is_some()
    }

    pub(super) fn captures<'a>(&'a self, path: &'a str, request: &'a Parts) -> Option<Captures<'a>> {
        let mut captures = self.path_captures(path)?;
        if let Some((is_plain, host)) = &self.host {
            if *is_plain && request.uri.scheme_str() == Some("https") {
                return None;
            }
            captures.extend(segments(host, request.uri.host()?.trim_end_matches('.'), '.')?);
        }
        Some(captures)
    }

    /// A final slash makes no difference, except that a splat keeps it.
    fn path_captures<'a>(&'a self, path: &'a str) -> Option<Captures<'a>> {
        if !path.starts_with(self.prefix()) {
            return None;
        }
        segments(&self.path, if self.path.ends_with('*') { path } else { path.trim_end_matches('/') }, '/')
    }
}

/// The last `*` takes whatever the segments before and after it leave.
fn segments<'a>(pattern: &'a str, mut text: &'a str, separator: char) -> Option<Captures<'a>> {
    let (mut captures, mut parts) = (Vec::new(), pattern.split(separator));
    let before = pattern.rfind('*').map_or(usize::MAX, |star| pattern[..star].matches(separator).count());
    let mut accept = |part: &'a str, segment: &'a str| {
        if let Some((name, suffix)) = placeholder(part) {
            captures.push((name, segment.strip_suffix(suffix).filter(|it| !it.is_empty())?));
            Some(())
        } else if part.contains('*') {
            starred(part, segment).map(drop)
        } else {
            (part == segment || (separator == '.' && part.eq_ignore_ascii_case(segment))).then_some(())
        }
    };
    for part in parts.by_ref().take(before) {
        let (segment, rest) = text.split_once(separator).unwrap_or((text, ""));
        accept(part, segment)?;
        text = rest;
    }
    let Some(splat) = parts.next() else { return text.is_empty().then_some(captures) };
    for part in parts.rev() {
        let (rest, segment) = text.rsplit_once(separator)?;
        accept(part, segment)?;
        text = rest;
    }
    captures.push(("splat", starred(splat, text)?));
    Some(captures)
}

/// The text that the last `*` of `part` stands for.
fn starred<'a>(part: &str, text: &'a str) -> Option<&'a str> {
    let mut pieces = part.split('*');
    let inner = text.strip_prefix(pieces.next()?)?.strip_suffix(pieces.next_back()?)?;
    pieces.try_fold(inner, |rest, piece| Some(rest.split_once(piece)?.1))
}

/// The name in a leading `:name`, and the text after it.
pub(super) fn placeholder(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix(':').filter(|it| it.starts_with(|c: char| c.is_ascii_alphabetic()))?;
    Some(text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len())))
}

/// The scheme and authority, which are empty for a path, and the rest.
pub(super) fn split_origin(url: &str) -> (&str, &str) {
    let Some(rest) = ["https://", "http://", "//"].iter().find_map(|it| url.strip_prefix(it)) else { return ("", url) };
    url.split_at(url.len() - rest.len() + rest.find(['/', '?', '#']).unwrap_or(rest.len()))
}

pub(super) fn without_port(host: &str) -> &str {
    host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(host, _)| host)
}
