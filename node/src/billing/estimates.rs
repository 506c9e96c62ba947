//! Merges the pages of several nodes, so that no one operator's word decides an estimate.

use std::collections::{BTreeMap, BTreeSet};

use bocage_billing::estimate::choose;
use bocage_protocol::{
    id::{CellId, NodeId, OperatorId},
    metering::Estimate,
};

use super::Page;

/// Nodes that one query dials for a second estimate.
const DIALLED_MAX: usize = 32;

pub(super) struct Gathered {
    reader: OperatorId,
    pub(super) asked: BTreeSet<NodeId>,
    /// Without estimates.
    pub(super) page: Page,
    estimates: BTreeMap<CellId, Vec<(OperatorId, Estimate)>>,
}

impl Gathered {
    pub(super) fn new(node: NodeId, reader: OperatorId) -> Self {
        Self { reader, asked: [node].into(), page: Page::default(), estimates: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, from: OperatorId, other: Page) {
        self.page.statements.extend(other.statements);
        self.page.statements.sort_by(|a, b| a.payload.cmp(&b.payload));
        self.page.statements.dedup();
        self.page.has_more |= other.has_more;
        self.page.problems.extend(other.problems);
        for (cell, estimate) in other.estimates.into_iter().filter(|(cell, it)| it.statement.id.series.cell == *cell) {
            self.estimates.entry(cell).or_default().push((from, estimate));
        }
    }

    pub(super) fn has_estimate(&self, cell: CellId) -> bool {
        self.estimates.get(&cell).is_some_and(|sent| choose(sent, self.reader).is_some())
    }

    /// The voters that could second an estimate, and have not been asked.
    pub(super) fn wanted(&self) -> BTreeSet<NodeId> {
        let open = self.estimates.values().filter(|sent| choose(sent, self.reader).is_none()).flatten();
        let voters = open.flat_map(|(_, it)| &it.statement.voters).map(|it| it.node);
        let all: BTreeSet<_> = voters.filter(|node| !self.asked.contains(node)).collect();
        all.into_iter().take(DIALLED_MAX).collect()
    }

    pub(super) fn finish(self) -> Page {
        let chosen = self.estimates.iter().filter_map(|(cell, sent)| Some((*cell, choose(sent, self.reader)?.clone())));
        Page { estimates: chosen.collect(), ..self.page }
    }
}
