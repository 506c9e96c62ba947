//! The group's leader steers its members towards the plan, one change at a time.

use std::collections::BTreeSet;

use super::{Group, Links, Log, replica::Seat};

impl Group {
    pub(super) fn review_members(&self, log: &mut Log, leader: u32, in_step: &BTreeSet<u32>, links: Links<'_>) {
        let newest = in_step.iter().map(|node| &self.replicas[node].plan).max_by_key(|plan| plan.revision);
        if let Some(plan) = newest.filter(|plan| plan.revision > log.plan.revision) {
            log.plan = plan.clone();
        }
        let id_at = |node: u32| {
            self.replicas.get(&node).filter(|it| links(leader, node) && it.plan.epoch == log.epoch).map(|it| it.id)
        };
        match next_change(log, leader, in_step, id_at) {
            Some((node, Some(seat))) => drop(log.members.insert(node, seat)),
            Some((node, None)) => drop(log.members.remove(&node)),
            None => {}
        }
    }
}

/// A node and its new seat. `id_at` is the id under which a node answers.
fn next_change(
    log: &Log,
    leader: u32,
    in_step: &BTreeSet<u32>,
    id_at: impl Fn(u32) -> Option<u64>,
) -> Option<(u32, Option<Seat>)> {
    let plan = &log.plan;
    let is_staffed = plan.voters.iter().all(|node| log.votes(*node));
    let change = log.members.iter().filter(|(node, _)| **node != leader).find_map(|(&node, &Seat { id, votes })| {
        let (is_wiped, should_vote) = (id_at(node).is_some_and(|now| now != id), plan.voters.contains(&node));
        let toggled = (node, Some(Seat { id, votes: !votes }));
        if votes {
            let is_needed = in_step.contains(&node) && !plan.voters.is_subset(in_step);
            let is_spare = is_wiped || (!should_vote && is_staffed && !is_needed && log.writer != Some(node));
            let others = || log.voters().filter(|other| *other != node);
            (is_spare && others().filter(|it| in_step.contains(it)).count() > others().count() / 2).then_some(toggled)
        } else if is_wiped || !plan.wants(node) {
            Some((node, None))
        } else {
            (should_vote && in_step.contains(&node)).then_some(toggled)
        }
    });
    change.or_else(|| {
        let mut missing = plan.nodes().filter(|node| !log.members.contains_key(node));
        missing.find_map(|node| Some((node, Some(Seat { id: id_at(node)?, votes: false }))))
    })
}
