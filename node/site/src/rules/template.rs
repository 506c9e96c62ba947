//! Puts captured parts of a request into a destination or a header.

use percent_encoding::utf8_percent_encode;

use super::pattern::placeholder;
use crate::route::ESCAPED;

/// A destination, or all headers that a site's rules add to a response. A request that needs more gets 414.
pub(super) const EXPANDED_BYTES_MAX: usize = 32 << 10;

/// Visitors choose the captures. They are percent-encoded, so they cannot end a line, a URL or a parameter.
pub(super) fn expand(mut template: &str, captures: &[(&str, &str)]) -> Option<String> {
    let mut text = String::new();
    while let Some(colon) = template.find(':').filter(|_| text.len() <= EXPANDED_BYTES_MAX) {
        text += &template[..colon];
        let known = placeholder(&template[colon..])
            .and_then(|(name, rest)| Some((captures.iter().find(|it| it.0 == name)?.1, rest)));
        if let Some((value, rest)) = known {
            // Two slashes in a row could start a hostname.
            text.extend(utf8_percent_encode(after(&text, value), ESCAPED));
            template = after(&text, rest);
        } else {
            text.push(':');
            template = &template[colon + 1..];
        }
    }
    (text.len() + template.len() <= EXPANDED_BYTES_MAX).then(|| text + template)
}

fn after<'a>(text: &str, next: &'a str) -> &'a str {
    if text.ends_with('/') { next.trim_start_matches('/') } else { next }
}
