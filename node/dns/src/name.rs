//! Hostnames as people type them, mapped as browsers map them (UTS #46).

use std::net::{IpAddr, SocketAddr};

use hickory_proto::rr::Name;
use idna::uts46::{AsciiDenyList, DnsLength, Hyphens, Uts46};

const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;
/// Bounds the work of IDNA mapping and the length of errors. No valid name is this long in UTF-8.
const TYPED_BYTES_MAX: usize = 2048;

/// Why text is not a usable hostname.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("the hostname is empty\nUse a name such as www.example.com.")]
    Empty,
    #[error("{0:?} is a wildcard\nAdd each hostname separately.")]
    Wildcard(String),
    #[error("{0:?} is an IP address, not a hostname\nUse a name such as www.example.com.")]
    Address(String),
    #[error("{0:?} includes a port\nRemove the colon and the port.")]
    Port(String),
    #[error("{0:?} is a single label\nUse the full name, such as {0}.example.com.")]
    SingleLabel(String),
    #[error("{0:?} has an empty label\nRemove the extra dot.")]
    EmptyLabel(String),
    #[error("{0:?} contains {1:?}\nUse only letters, digits, hyphens and dots.")]
    Character(String, char),
    #[error("{0:?} has a label that starts or ends with a hyphen\nRemove that hyphen.")]
    Hyphen(String),
    #[error("{0:?} is not a valid international domain name\nCopy its xn-- form from your registrar.")]
    International(String),
    #[error(
        "the hostname is too long\n\
         Use at most {NAME_BYTES_MAX} characters, and {LABEL_BYTES_MAX} between dots, counted in its ASCII form."
    )]
    TooLong,
}

/// Converts a typed name or a pasted URL to a lowercase ASCII hostname without a trailing dot.
pub fn hostname(text: &str) -> Result<String, NameError> {
    let name = to_ascii(url_host(text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')))?;
    if name.contains('.') { Ok(name) } else { Err(NameError::SingleLabel(name)) }
}

/// The Unicode form of a hostname, or `ascii` unchanged if it has none. Different names can look alike, so show the
/// ASCII form too where that matters.
#[must_use]
pub fn display(ascii: &str) -> String {
    match Uts46::new().to_unicode(ascii.as_bytes(), AsciiDenyList::EMPTY, Hyphens::Allow) {
        (unicode, Ok(())) => unicode.into_owned(),
        (_, Err(_)) => ascii.to_owned(),
    }
}

/// An absolute name, to which no resolver appends a search domain. It may be a single label.
pub(crate) fn absolute(text: &str) -> Result<Name, NameError> {
    Name::from_ascii(to_ascii(text.trim())? + ".").map_err(|_| NameError::TooLong)
}

/// The inverse of [`absolute`]. Unprintable bytes, and dots inside labels, are escaped with a backslash.
pub(crate) fn plain(name: &Name) -> String {
    let mut name = name.to_lowercase();
    name.set_fqdn(false);
    name.to_ascii()
}

fn url_host(text: &str) -> &str {
    let rest = match text.split_once("://") {
        Some((scheme, rest)) if scheme.bytes().all(|byte| byte.is_ascii_alphabetic()) => rest,
        _ => text.strip_prefix("//").unwrap_or(text),
    };
    // A list of URLs must fail, not silently become its first host.
    if rest.contains(char::is_whitespace) || rest.contains(",http") {
        return rest;
    }
    rest.split_once(['/', '?', '#']).map_or(rest, |(host, _)| host)
}

fn to_ascii(typed: &str) -> Result<String, NameError> {
    if typed.len() > TYPED_BYTES_MAX {
        return Err(NameError::TooLong);
    }
    let fail = |error: fn(String) -> NameError| Err(error(typed.to_owned()));
    // The checks follow the mapping, which turns full-width punctuation and digits into ASCII.
    let Ok(mapped) = Uts46::new().to_ascii(typed.as_bytes(), AsciiDenyList::EMPTY, Hyphens::Allow, DnsLength::Ignore)
    else {
        return fail(NameError::International);
    };
    let name = mapped.strip_suffix('.').unwrap_or(&mapped);
    let unicode = display(name);
    if name.is_empty() {
        Err(NameError::Empty)
    } else if name.contains('*') {
        fail(NameError::Wildcard)
    } else if is_address(name) {
        fail(NameError::Address)
    } else if unicode.rsplit_once(':').is_some_and(|(_, port)| is_number(port)) {
        fail(NameError::Port)
    } else if let Some(character) = name.chars().find(|c| !is_hostname_char(*c)) {
        Err(NameError::Character(typed.to_owned(), character))
    } else if name.split('.').any(str::is_empty) {
        fail(NameError::EmptyLabel)
    } else if unicode.split('.').any(|label| label.starts_with('-') || label.ends_with('-')) {
        fail(NameError::Hyphen)
    } else if name.len() > NAME_BYTES_MAX || name.split('.').any(|label| label.len() > LABEL_BYTES_MAX) {
        Err(NameError::TooLong)
    } else {
        Ok(name.to_owned())
    }
}

pub(crate) fn is_hostname_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '.')
}

/// Browsers read any name that ends in a number as an IPv4 address.
fn is_address(name: &str) -> bool {
    let last = name.rsplit_once('.').map_or(name, |(_, last)| last);
    is_number(last)
        || last.strip_prefix("0x").is_some_and(|hex| hex.bytes().all(|byte| byte.is_ascii_hexdigit()))
        || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || name.parse::<SocketAddr>().is_ok()
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
