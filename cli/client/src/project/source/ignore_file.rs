//! Tells whether a `.gitignore` or `.dockerignore` excludes a file that lies beside it.

/// The last pattern that matches decides. Of the wildcards, only `*` and `?` are known.
pub fn excludes(ignore_file: &str, name: &str) -> bool {
    let verdict = |line: &str| {
        let (pattern, is_excluded) = line.strip_prefix('!').map_or((line, true), |pattern| (pattern, false));
        let pattern = pattern.trim_start_matches("./").trim_start_matches('/').trim_start_matches("**/");
        matches(pattern.as_bytes(), name.as_bytes()).then_some(is_excluded)
    };
    ignore_file.lines().rev().map(str::trim).find_map(verdict).unwrap_or(false)
}

fn matches(pattern: &[u8], name: &[u8]) -> bool {
    match (pattern, name) {
        ([b'*', rest @ ..], _) if rest.starts_with(b"*") => matches(rest, name),
        ([b'*', rest @ ..], _) => (0..=name.len()).any(|skipped| matches(rest, &name[skipped..])),
        ([wanted, rest @ ..], [found, others @ ..]) => (wanted == found || *wanted == b'?') && matches(rest, others),
        _ => pattern.is_empty() && name.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_last_matching_pattern_decides() {
        for (patterns, is_excluded) in [
            ("", false),
            (".env\r\n", true),
            ("/.env", true),
            ("**/.env*", true),
            ("*.env", true),
            ("**", true),
            ("# .env", false),
            (".env.*\n/.env.local", false),
            ("config/.env", false),
            (".env*\n!.env", false),
            ("!.env\n.*", true),
        ] {
            assert_eq!(super::excludes(patterns, ".env"), is_excluded, "{patterns:?}");
        }
    }
}
