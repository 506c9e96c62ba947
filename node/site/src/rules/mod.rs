//! The `_redirects` and `_headers` files of Netlify and Cloudflare Pages.
//!
//! Parsing never fails, because a node must serve releases that no CLI has checked. A line that cannot be honoured is
//! reported and skipped. If it restricts access, its paths are locked instead.

mod redirects;
mod headers;
mod pattern;
mod template;
mod check;

use http::request::Parts;

pub(crate) use self::check::check;
use self::headers::Block;
use self::pattern::Pattern;
pub(crate) use self::redirects::Action;
use self::redirects::Redirect;
use crate::layout::{RULE_FILES, aliases};

/// The size of a site's `_redirects` or `_headers`. A larger one is not deployed.
pub(crate) const RULE_BYTES_MAX: u64 = 2 << 20;
/// Lines of either file, without comments. A longer one is not deployed.
const RULE_LINES_MAX: usize = 20_000;
/// Rules in either file with a wildcard or query, which every request may be compared with. More are not deployed.
const WILDCARD_RULES_MAX: usize = 1_000;
/// A path or query that a site's rules examine. A longer path gets 414, and a longer query matches no parameters.
const MATCHED_BYTES_MAX: usize = 4 << 10;

#[derive(Default)]
pub(crate) struct Rules {
    redirects: Vec<Redirect>,
    blocks: Vec<Block>,
    locked: Vec<Pattern>,
}

pub(crate) struct Problem {
    file: &'static str,
    line: usize,
    fault: Fault,
    /// Deploying without this line could expose a page.
    is_fatal: bool,
}

struct Fault {
    what: String,
    fix: &'static str,
}

fn fault(what: impl Into<String>, fix: &'static str) -> Fault {
    Fault { what: what.into(), fix }
}

impl Rules {
    /// Takes the contents of [`RULE_FILES`].
    pub(crate) fn parse(files: [&[u8]; 2]) -> (Self, Vec<Problem>) {
        let (mut rules, mut problems, texts) = (Self::default(), Vec::new(), files.map(decode));
        rules.add_redirects(within_limits(&texts[0]), &mut problems);
        rules.add_headers(within_limits(&texts[1]), &mut problems);
        for (file, text) in RULE_FILES.into_iter().zip(&texts) {
            if let Some((line, _)) = lines(text).nth(within_limits(text).count()) {
                let what = format!("there are over {RULE_LINES_MAX} rules, or {WILDCARD_RULES_MAX} with wildcards");
                let fault = fault(what, "Combine or remove some.");
                problems.push(Problem { file, line, fault, is_fatal: true });
            }
        }
        (rules, problems)
    }

    pub(crate) fn can_examine(&self, path: &str) -> bool {
        path.len() <= MATCHED_BYTES_MAX
            || (self.redirects.is_empty() && self.blocks.is_empty() && self.locked.is_empty())
    }

    /// Whether `path` needs a password or role, under any of its names.
    pub(crate) fn locks(&self, path: &str, request: &Parts) -> bool {
        self.locked.iter().any(|pattern| aliases(path).any(|path| pattern.captures(path, request).is_some()))
    }
}

/// Lossy, so that a comment in a legacy encoding is harmless.
fn decode(bytes: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&bytes.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>())
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, _, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    // Appending to a file in PowerShell leaves marks and UTF-16 in its middle.
    let text = text.replace(['\u{feff}', '\u{200b}', '\0', '\x1a'], "");
    text.replace("\r\n", "\n").replace('\r', "\n").replace('\u{a0}', " ")
}

/// With their numbers.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

fn within_limits(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut wildcards = 0;
    lines(text).take(RULE_LINES_MAX).take_while(move |(_, line)| {
        let mut words = words(line);
        if let Some(Ok(pattern)) = words.next().map(Pattern::parse) {
            wildcards += usize::from(pattern.has_wildcards() || words.next().and_then(redirects::parameter).is_some());
        }
        wildcards <= WILDCARD_RULES_MAX
    })
}

/// Up to a trailing comment.
fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split_whitespace().take_while(|word| !word.starts_with('#'))
}

fn check_encoding(text: &str) -> Result<(), Fault> {
    let is_valid = !text.contains(char::REPLACEMENT_CHARACTER);
    is_valid.then_some(()).ok_or_else(|| fault("the text is not UTF-8", "Save the file as UTF-8."))
}

/// Reads `bytes` as both files, and applies them to the URL in its first line.
///
/// # Panics
/// If a redirect leads to an origin that its rule does not name.
#[doc(hidden)]
pub fn fuzz_rules(bytes: &[u8]) {
    let (rules, _) = Rules::parse([bytes, bytes]);
    let Ok(request) = http::Request::get(decode(bytes).lines().next().unwrap_or("/")).body(()) else { return };
    let request = request.into_parts().0;
    let Some(path) = crate::decode_path(request.uri.path()) else { return };
    let _ = (rules.locks(&path, &request), rules.denial(&path, &request));
    let _ = rules.set_headers(&path, &request, &mut http::Response::new(()));
    if let Some((rule, Action::Redirect(to))) = rules.first(&path, &request) {
        let rest = to.as_bytes().strip_prefix(rule.origin.as_bytes());
        assert!(matches!(rest, Some([b'/', rest @ ..]) if !matches!(rest, [b'/' | b'\\' | b'\t', ..])), "{to:?}");
    }
}
