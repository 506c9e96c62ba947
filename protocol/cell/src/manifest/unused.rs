//! Keys that other settings leave without effect. Each gets a warning, so that none is silently ignored.

use std::ops::Range;

use bocage_scheduling::placement::{AwayInCut, Policy};
use toml::de::{DeTable, DeValue};

use super::{Check, ManifestError, document::Document};

impl Check<'_> {
    pub(super) fn unused(&self, document: &Document, policy: &Policy) -> Vec<ManifestError> {
        let Ok(table) = DeTable::parse(self.text) else { return Vec::new() };
        let (has_away, has_stores) = (!policy.away.is_empty(), document.component.is_some());
        let is_private = document.container.as_ref().is_some_and(|it| it.get_ref().public == Some(false));
        let reads = "read.max_staleness cut.away cut.stale_for_max";
        let rules = [
            (
                policy.scale.max <= policy.scale.min.max(1),
                "scale.target_concurrency",
                "scale.max leaves no room to grow",
            ),
            (policy.scale.max == policy.scale.min, "scale.cooldown", "scale.min equals scale.max"),
            (!has_away, "cut.lost_after", "place.away is empty"),
            (!has_away && has_stores, reads, "place.away is empty"),
            (!has_stores, reads, "only components read from stores"),
            (!has_stores, "state", "only components use stores"),
            (has_away && has_stores && policy.cut.away == AwayInCut::Stop, "cut.stale_for_max", "cut.away is \"stop\""),
            (document.site.is_some(), "env http.retry_keyed", "a static site runs no code"),
            (
                is_private && document.routes.is_none() && document.tcp.is_none(),
                "container.http2 http domains",
                "the container is not public",
            ),
            (
                is_private && document.checks.is_none(),
                "container.port container.internal_port",
                "the container is not public",
            ),
        ];
        let mut warnings = Vec::new();
        for (_, keys, reason) in rules.into_iter().filter(|(applies, ..)| *applies) {
            warnings.extend(keys.split(' ').filter_map(|key| {
                Some(ManifestError::at(
                    self.text,
                    find(table.get_ref(), key)?,
                    format!("{key} has no effect: {reason}"),
                    None,
                ))
            }));
        }
        if let Some(span) = find(table.get_ref(), "place.away").filter(|_| has_away && policy.scale.parks()) {
            warnings.push(self.wrong(span, "with scale.min = 0, no instance runs in place.away", "set min = 1"));
        }
        warnings
    }
}

fn find(table: &DeTable<'_>, dotted: &str) -> Option<Range<usize>> {
    let Some((first, rest)) = dotted.split_once('.') else { return Some(table.get(dotted)?.span()) };
    let DeValue::Table(inner) = table.get(first)?.get_ref() else { return None };
    find(inner, rest)
}
