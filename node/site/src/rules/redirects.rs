//! `_redirects`: lines of `FROM [NAME=VALUE...] TO [STATUS[!]]`. The first match decides.

use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use super::pattern::{CAPTURES_MAX, Pattern, placeholder, split_origin, without_port};
use super::template::expand;
use super::{Fault, MATCHED_BYTES_MAX, Problem, Rules, check_encoding, fault, words};
use crate::decode_path;
use crate::layout::{REDIRECTS, aliases};

const NOT_IN_URLS: &AsciiSet = &CONTROLS.add(b'\\').add(b'"').add(b'<').add(b'>');
const FORM: &str = "Write `/from /to 301`, with %20 for a space.";

pub(crate) struct Redirect {
    pub(super) line: usize,
    pub(super) from: Pattern,
    pub(super) query: Vec<(String, String)>,
    /// Empty for this site. It has no placeholders, so a visitor cannot choose it.
    pub(super) origin: String,
    /// Starts with exactly one slash.
    to: String,
    pub(crate) status: StatusCode,
    /// It applies even where a file exists.
    pub(crate) is_forced: bool,
}

pub(crate) enum Action {
    Redirect(HeaderValue),
    /// Serve this decoded path, with the rule's status.
    Rewrite(String),
    Reject(StatusCode),
}

impl Rules {
    pub(super) fn add_redirects<'a>(
        &mut self,
        lines: impl Iterator<Item = (usize, &'a str)>,
        problems: &mut Vec<Problem>,
    ) {
        for (line, text) in lines {
            let words: Vec<_> = words(text).collect();
            let Some((from, rest)) = words.split_first() else { continue };
            match Redirect::parse(line, from, rest) {
                Ok(rule) => self.redirects.push(rule),
                Err(fault) => {
                    let has_role = rest.iter().any(|word| word.to_ascii_lowercase().starts_with("role="));
                    let denies =
                        rest.iter().any(|word| word.starts_with('4')) && rest.iter().any(|it| it.ends_with('!'));
                    self.locked.extend(Pattern::parse(from).ok().filter(|_| has_role));
                    problems.push(Problem { file: REDIRECTS, line, fault, is_fatal: has_role || denies });
                }
            }
        }
    }

    pub(crate) fn first(&self, path: &str, request: &Parts) -> Option<(&Redirect, Action)> {
        self.redirects.iter().find_map(|rule| Some((rule, rule.apply(path, request)?)))
    }

    /// The rule that hides `file` under any of its names.
    pub(crate) fn denial(&self, file: &str, request: &Parts) -> Option<(&Redirect, Action)> {
        self.redirects.iter().find(|rule| rule.denies())?;
        aliases(file).filter_map(|path| self.first(path, request)).find(|(rule, _)| rule.denies())
    }
}

impl Redirect {
    fn parse(line: usize, from: &str, words: &[&str]) -> Result<Self, Fault> {
        words.iter().copied().try_for_each(check_encoding)?;
        let from = Pattern::parse(from)?;
        let query = words.iter().map_while(|word| parameter(word));
        let query: Vec<_> = query.take(CAPTURES_MAX).map(decode_pair).collect();
        let rest = &words[query.len()..];
        if let Some((name, _)) = rest.iter().skip(1).find_map(|word| word.split_once('=')) {
            let fix = "Remove the rule and any pages that it protects, or run a web server in a container.";
            return Err(fault(format!("the condition {name:?} is not supported"), fix));
        }
        let (to, (status, is_forced)) = match rest {
            [to] if status(to).is_err() => (to, (StatusCode::MOVED_PERMANENTLY, false)),
            [to, code] => (to, status(code)?),
            [] | [_] => return Err(fault("the rule has no destination", FORM)),
            _ => return Err(fault("the rule has too many fields", FORM)),
        };
        let (origin, to) = destination(to, status)?;
        let is_defined =
            |name: &str| from.defines(name) || query.iter().any(|(_, value)| value.strip_prefix(':') == Some(name));
        if let Some((name, _)) = to.split(['/', '=']).filter_map(placeholder).find(|it| !is_defined(it.0)) {
            return Err(fault(
                format!("the source does not capture :{name}"),
                "Add it there, or write the colon as %3A.",
            ));
        }
        Ok(Self { line, from, query, origin, to, status, is_forced })
    }

    pub(super) fn denies(&self) -> bool {
        self.is_forced && self.status.is_client_error()
    }

    /// Whether the request has a say in the destination.
    pub(crate) fn has_placeholders(&self) -> bool {
        self.to.contains(':')
    }

    /// The path that every match is rewritten to.
    pub(super) fn page(&self) -> Option<String> {
        path_of(&self.to).filter(|_| !self.status.is_redirection() && !self.has_placeholders())
    }

    fn apply(&self, path: &str, request: &Parts) -> Option<Action> {
        let mut captures = self.from.captures(path, request)?;
        let query = request.uri.query().unwrap_or_default();
        let pairs = query.split('&').filter(|it| !it.is_empty()).map(|it| it.split_once('=').unwrap_or((it, "")));
        let wanted = if self.query.is_empty() || query.len() > MATCHED_BYTES_MAX { 0 } else { self.query.len() + 1 };
        let pairs: Vec<_> = pairs.take(wanted).map(decode_pair).collect();
        if pairs.len() != self.query.len() {
            return None;
        }
        for (name, expected) in &self.query {
            let (_, value) = pairs.iter().find(|it| it.0 == *name)?;
            match placeholder(expected) {
                // A browser would resolve these, and leave the destination's directory.
                Some(_) if value.split('/').any(|it| matches!(it, "." | "..")) => return None,
                Some((name, "")) => captures.push((name, value)),
                _ if value == expected => {}
                _ => return None,
            }
        }
        let Some(mut to) = expand(&self.to, &captures) else { return Some(Action::Reject(StatusCode::URI_TOO_LONG)) };
        let invalid = Action::Reject(StatusCode::BAD_REQUEST);
        if !self.status.is_redirection() {
            return Some(path_of(&to).map_or(invalid, Action::Rewrite));
        }
        let end = to.find('#').unwrap_or(to.len());
        if self.query.is_empty() && !to[..end].contains('?') {
            // `/a /a/` also matches its own destination.
            if self.stays_on_origin(request) && path_of(&to).is_some_and(|it| it == path) {
                return None;
            }
            if !query.is_empty() {
                to.insert_str(end, &format!("?{query}"));
            }
        }
        Some(HeaderValue::try_from(self.origin.clone() + &to).map_or(invalid, Action::Redirect))
    }

    fn stays_on_origin(&self, Parts { uri, .. }: &Parts) -> bool {
        let own = uri.scheme_str().zip(uri.authority().map(Authority::as_str));
        self.origin.is_empty() || (own.is_some() && self.origin.split_once("://") == own)
    }
}

pub(super) fn parameter(word: &str) -> Option<(&str, &str)> {
    word.split_once('=').filter(|(name, _)| !name.contains('/'))
}

fn status(word: &str) -> Result<(StatusCode, bool), Fault> {
    let code = word.strip_suffix('!').unwrap_or(word).parse::<StatusCode>().ok();
    let code = code.filter(|it| matches!(it.as_u16(), 200 | 301..=303 | 307 | 308 | 400..=599));
    let fix = "Use 200, 301, 302, 303, 307, 308 or an error status, and %20 for a space in a path.";
    Ok((code.ok_or_else(|| fault(format!("{word:?} is not a supported status"), fix))?, word.ends_with('!')))
}

fn destination(url: &str, status: StatusCode) -> Result<(String, String), Fault> {
    let (origin, path) = split_origin(url);
    let is_fixed = |host: &str| host.parse::<Authority>().is_ok() && (host.starts_with('[') || !host.contains(':'));
    match origin.split_once("//") {
        Some(_) if !status.is_redirection() => Err(fault(
            "proxying to another server is not supported",
            "Redirect with 307, or run a proxy in a container.",
        )),
        Some((_, host)) if !is_fixed(without_port(host)) => Err(fault(
            format!("{host:?} is not a fixed hostname"),
            "Write it in ASCII, and placeholders after a slash.",
        )),
        None if status.is_redirection() && !path.starts_with('/') => {
            Err(fault(format!("{url:?} is not a path or URL"), "Start it with / or https://."))
        }
        _ => Ok((origin.into(), format!("/{}", utf8_percent_encode(path.trim_start_matches('/'), NOT_IN_URLS)))),
    }
}

fn path_of(url: &str) -> Option<String> {
    decode_path(url.split(['?', '#']).next()?).map(Into::into)
}

fn decode_pair((name, value): (&str, &str)) -> (String, String) {
    [name, value].map(|it| percent_decode_str(&it.replace('+', " ")).decode_utf8_lossy().into_owned()).into()
}
