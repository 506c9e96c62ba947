//! Reports, before a deploy, the rules that will not do what their author expects.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use super::redirects::Redirect;
use super::{Fault, Problem, RULE_BYTES_MAX, Rules};
use crate::layout::{REDIRECTS, RULE_FILES, aliases};
use crate::walk::Listing;
use crate::{Error, Result};

/// Warnings of each kind about a site's rules. The rest are counted.
const WARNINGS_MAX: usize = 20;

/// Returns warnings, or an error if a page would lose its protection.
pub(crate) fn check(dir: &Path, listing: &Listing) -> Result<Vec<String>> {
    let invalid = |name: &str, why| Error::io(&dir.join(name))(io::Error::new(io::ErrorKind::InvalidData, why));
    let [redirects, headers] = RULE_FILES.map(|name| match listing.rules.iter().find(|file| file.path == name) {
        Some(file) if file.size > RULE_BYTES_MAX => {
            Err(invalid(name, format!("it is over {} MiB\nCombine rules with `*`.", RULE_BYTES_MAX >> 20)))
        }
        Some(file) => fs::read(&file.source).map_err(Error::io(&file.source)),
        None => Ok(Vec::new()),
    });
    let (rules, problems) = Rules::parse([&redirects?, &headers?]);
    let mut skipped = Vec::new();
    for Problem { file, line, fault: Fault { what, fix }, is_fatal } in problems {
        if is_fatal {
            return Err(invalid(file, format!("line {line}: {what}\n{fix}")));
        }
        skipped.push(format!("{file}: line {line} is ignored: {what}. {fix}"));
    }
    let paths = listing.files.iter().flat_map(|file| aliases(&file.path)).collect();
    let last = rules.redirects.iter().find(|it| it.from.matches_everything() && it.query.is_empty());
    let (mut hiding, mut others) = (Vec::new(), Vec::new());
    for rule in &rules.redirects {
        let found = match last.filter(|last| last.line < rule.line) {
            Some(last) => Some(format!("is never reached, because line {} matches every path. Move it up.", last.line)),
            None => surprise(rule, &paths),
        };
        let kind = if rule.status.is_client_error() { &mut hiding } else { &mut others };
        kind.extend(found.map(|it| format!("{REDIRECTS}: line {} {it}", rule.line)));
    }
    Ok([hiding, skipped, others].into_iter().flat_map(shortened).collect())
}

fn surprise(rule: &Redirect, paths: &BTreeSet<&str>) -> Option<String> {
    let (prefix, status, page) = (rule.from.prefix(), rule.status.as_u16(), rule.page());
    let page = page.as_deref().map(|it| it.trim_end_matches('/'));
    // A fallback is meant to yield to files. It covers a directory that holds its page.
    let is_fallback = status == 200 || (status == 404 && page.is_some_and(|it| rule.from.matches_path(it)));
    let mut near = paths.range(prefix..).take_while(|path| path.starts_with(prefix));
    match near.find(|path| rule.from.matches_path(path)) {
        Some(path) if rule.denies() => Some(format!(
            "hides /{path}, but a node that is too old for rules serves it. Remove private files from the site."
        )),
        Some(path) if !rule.is_forced && !is_fallback => {
            Some(format!("does not apply to /{path}, which exists and is served. To override it, write `{status}!`."))
        }
        _ => page
            .filter(|page| status == 200 && !paths.contains(page))
            .map(|page| format!("leads to /{page}, which is not in the site. Correct or remove it.")),
    }
}

fn shortened(mut warnings: Vec<String>) -> Vec<String> {
    if warnings.len() > WARNINGS_MAX {
        let more = warnings.split_off(WARNINGS_MAX).len();
        warnings.push(format!("further lines with such warnings: {more}"));
    }
    warnings
}
