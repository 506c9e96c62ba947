//! Warns while the remaining electors can still amend the charter, and of a proposal to exclude this node's operator.

use std::collections::BTreeSet;

use bocage_api::wording::plain;
use bocage_protocol::{
    charter::{CaseShown, Matter},
    command::{Command, Reply},
    id::OperatorId,
};

use super::{Hoster, findings::Finding};
use crate::settings::wall;

/// One elector, as this node sees it.
struct Elector {
    name: String,
    is_excluded: bool,
    has_node: bool,
}

impl Hoster {
    /// Peers disconnect an operator when the deciding ballot reaches them, so its own nodes may never receive that one.
    pub(super) async fn exclusion_finding(&self, has_peers: bool) -> Option<Finding> {
        let roll = self.roll().await.ok()?;
        let own = roll.members.iter().find(|member| member.operator.operator() == self.host.operator)?;
        let against = |case: &CaseShown| match &case.motion.matter {
            Matter::Exclude { operator, reason } if *operator == self.host.operator => {
                let is_current = case.motion.made >= own.since;
                is_current.then(|| (case.yes.len(), case.needed, plain(reason)))
            }
            _ => None,
        };
        let (ballots, needed, reason) = roll.cases.iter().filter_map(against).max()?;
        Some(judge_exclusion(ballots, needed, &reason, has_peers))
    }

    pub(super) async fn electorate_finding(&self) -> Option<Finding> {
        let (roll, Ok(Reply::Shares(mesh))) = (self.roll().await.ok()?, self.ask(Command::Shares).await) else {
            return None;
        };
        let peers = self.status().await.ok()?.peers;
        let connected = peers.iter().filter_map(|peer| self.host.mesh.member_operator(peer.node));
        let running = mesh.nodes.iter().filter(|node| !node.is_down).map(|node| node.by.operator);
        let present: BTreeSet<OperatorId> = running.chain(connected).chain([self.host.operator]).collect();
        // An amendment that has passed needs nothing more.
        let charter = &roll.versions.last()?.charter;
        let elector = |seat: &bocage_protocol::charter::Seat| {
            let member = roll.members.iter().find(|member| seat.names(&member.operator))?;
            let is_excluded = member.excluded.is_some_and(|from| from <= wall());
            let has_node = !is_excluded && present.contains(&member.operator.operator());
            Some(Elector { name: plain(&member.operator.name), is_excluded, has_node })
        };
        judge(&charter.electorate.iter().filter_map(elector).collect::<Vec<_>>(), charter.needed())
    }
}

fn judge_exclusion(ballots: usize, needed: usize, reason: &str, has_peers: bool) -> Finding {
    let why = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
    let settle = "ask an elector, and invoice your customers for the time until now: bocage invoice";
    if ballots >= needed {
        return (true, format!("the electors have excluded this node's operator{why}"), settle);
    }
    let what =
        format!("a proposal to exclude this node's operator{why} has {ballots} of the {needed} ballots it needs");
    if has_peers {
        return (false, what, "talk to the electors: bocage charter show");
    }
    (true, format!("{what}. It has probably passed since, because no peer stays connected"), settle)
}

fn judge(electors: &[Elector], needed: usize) -> Option<Finding> {
    let missing: Vec<_> = electors.iter().filter(|elector| !elector.has_node).collect();
    let present = electors.len() - missing.len();
    if missing.is_empty() || (present > needed && !missing.iter().any(|elector| elector.is_excluded)) {
        return None;
    }
    let names = missing.iter().map(|elector| elector.name.as_str()).collect::<Vec<_>>().join(", ");
    let state = format!("{present} of {} electors have a running node, and a proposal needs {needed}", electors.len());
    let advice = if present < needed {
        "nothing can be decided without them: an elector can vote with its key alone, through any node"
    } else {
        "if they will not return, amend the charter while you can: bocage charter amend --without NAME"
    };
    Some((false, format!("{state} (missing: {names})"), advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exclusion_is_a_problem_once_it_has_passed_or_the_peers_are_gone() {
        let cases =
            [(1, true, false, "has 1 of the 2"), (1, false, true, "probably passed"), (2, true, true, "have excluded")];
        for (ballots, has_peers, is_problem, words) in cases {
            let (found, what, _) = judge_exclusion(ballots, 2, "unpaid", has_peers);
            assert!(found == is_problem && what.contains(words) && what.contains("(unpaid)"), "{what}");
        }
    }

    #[test]
    fn the_warning_comes_before_the_quorum_is_lost() {
        // `+` has a node, `-` has none, and `x` is excluded.
        let advice = |electors: &str| {
            let elector = |it: char| Elector { name: it.into(), is_excluded: it == 'x', has_node: it == '+' };
            let electors: Vec<_> = electors.chars().map(elector).collect();
            judge(&electors, electors.len() / 2 + 1).map(|finding| finding.2.contains("amend"))
        };
        let cases =
            [("+++", None), ("++++-", None), ("+++-", Some(true)), ("++++x", Some(true)), ("++--", Some(false))];
        for (electors, expected) in cases {
            assert_eq!(advice(electors), expected, "{electors}");
        }
    }
}
