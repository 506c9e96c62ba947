//! The state machine's notices as sentences for the node's log.

use std::collections::BTreeMap;

use bocage_protocol::{
    id::{CellId, NodeId},
    io::Over,
    membership::Liveness,
    notice::Notice,
};
use tokio::sync::mpsc;
use tracing::Level;

/// The names that a sentence can use. Whatever is missing appears as a short id.
#[derive(Debug, Default)]
pub(crate) struct Names {
    pub(crate) nodes: BTreeMap<NodeId, String>,
    pub(crate) apps: BTreeMap<CellId, String>,
}

impl Names {
    fn node(&self, node: NodeId) -> String {
        self.nodes.get(&node).cloned().unwrap_or_else(|| format!("node {}", node.short()))
    }

    fn app(&self, cell: CellId) -> String {
        self.apps.get(&cell).map_or_else(|| format!("cell {}", cell.short()), |app| format!("{app} ({})", cell.short()))
    }
}

/// Passes the notice to the task that knows the names. One that may be the node's last is logged at once.
pub(super) fn pass_on(notice: &Notice, task: Option<&mpsc::Sender<Notice>>) {
    match notice {
        Notice::Applied { .. } => tracing::trace!(?notice),
        Notice::DiskFailed(_) | Notice::Doubled { .. } => write(notice, &Names::default()),
        _ if task.is_some_and(|task| task.try_send(notice.clone()).is_ok()) => {}
        _ => write(notice, &Names::default()),
    }
}

/// The node and the cell that a notice is about.
pub(crate) const fn subjects(notice: &Notice) -> (Option<NodeId>, Option<CellId>) {
    match notice {
        Notice::PeerUp(node)
        | Notice::PeerDown(node)
        | Notice::PeerDoubled(node)
        | Notice::PeerMoved { peer: node, .. }
        | Notice::PeerRefused { peer: node, .. }
        | Notice::RelayLost { relay: node, .. }
        | Notice::Verdict { about: node, .. }
        | Notice::RecordRefused { from: node, .. }
        | Notice::Contradiction { signer: node }
        | Notice::Contradicted { node }
        | Notice::Ruled { node, .. } => (Some(*node), None),
        Notice::Leader { cell, leader, .. } => (*leader, Some(*cell)),
        Notice::Instance { instance, .. } => (None, Some(instance.cell)),
        Notice::CellOpened { cell, .. }
        | Notice::Applied { cell, .. }
        | Notice::CellQuarantined { cell, .. }
        | Notice::Recovered { cell, .. }
        | Notice::RecoveryRefused { cell, .. }
        | Notice::Fenced { cell, .. } => (None, Some(*cell)),
        Notice::Operator { .. }
        | Notice::Charter { .. }
        | Notice::Succeeded { .. }
        | Notice::Doubled { .. }
        | Notice::DiskFailed(_)
        | Notice::ClockOff { .. } => (None, None),
    }
}

pub(crate) fn write(notice: &Notice, names: &Names) {
    let (level, event, text) = word(notice, names);
    // Other nodes choose names and reasons.
    let text = text.replace(char::is_control, " ");
    match level {
        Level::ERROR => tracing::error!(event, "{text}"),
        Level::WARN => tracing::warn!(event, "{text}"),
        Level::INFO => tracing::info!(event, "{text}"),
        _ => tracing::debug!(event, "{text}"),
    }
}

/// The level, a name for programs that read the log, and the sentence.
fn word(notice: &Notice, names: &Names) -> (Level, &'static str, String) {
    let (node, cell) = subjects(notice);
    let peer = node.map(|node| names.node(node)).unwrap_or_default();
    let app = cell.map(|cell| names.app(cell)).unwrap_or_default();
    let (info, warn, error) = (Level::INFO, Level::WARN, Level::ERROR);
    match notice {
        Notice::PeerUp(_) => (info, "PeerUp", format!("connected to {peer}")),
        Notice::PeerDown(_) => (info, "PeerDown", format!("lost the connection to {peer}")),
        Notice::PeerMoved { over, .. } => (info, "PeerMoved", format!("now reaches {peer} {}", path(*over, names))),
        Notice::RelayLost { why, .. } => (info, "RelayLost", format!("{peer} no longer relays for this node: {why}")),
        Notice::PeerRefused { reason, .. } => (warn, "PeerRefused", format!("rejected {peer}: {reason}")),
        Notice::Verdict { state, .. } => (info, "Verdict", format!("its observers report {peer} as {}", shown(*state))),
        Notice::RecordRefused { reason, .. } => {
            (warn, "RecordRefused", format!("rejected a record from {peer}: {reason}"))
        }
        Notice::Contradiction { .. } => (warn, "Contradiction", format!("{peer} has signed conflicting records")),
        Notice::Contradicted { .. } => {
            (warn, "Contradicted", format!("{peer} gets no new work, because it has signed conflicting records"))
        }
        Notice::Operator { name, member: true, .. } => (info, "Operator", format!("operator {name} is a member")),
        Notice::Operator { name, .. } => (info, "Operator", format!("operator {name} is no longer a member")),
        Notice::Charter { version } => (info, "Charter", format!("version {version} of the charter is in force")),
        Notice::Succeeded { party, .. } => (info, "Succeeded", format!("{} has a new key", party.short())),
        Notice::Ruled { .. } => (info, "Ruled", format!("the operator of {peer} has revoked or cleared its records")),
        Notice::Doubled { addresses } => {
            let (at, advice) = (addresses.join(", "), "stop one of them and recreate it with bocage node init");
            (error, "Doubled", format!("another process runs with this node's key, at {at}: {advice}"))
        }
        Notice::PeerDoubled(_) => {
            (warn, "PeerDoubled", format!("two processes run with the key of {peer}: its operator must stop one"))
        }
        Notice::CellOpened { .. } => (info, "CellOpened", format!("opened the replica of {app}")),
        Notice::Leader { leader: None, term, .. } => {
            (Level::DEBUG, "Leader", format!("{app} has no leader in term {term}"))
        }
        Notice::Leader { term, .. } => (info, "Leader", format!("{peer} leads {app} in term {term}")),
        Notice::Applied { index, .. } => (Level::DEBUG, "Applied", format!("applied entry {index} of {app}")),
        Notice::CellQuarantined { reason, .. } => {
            (error, "CellQuarantined", format!("stopped the replica of {app}, which will be rebuilt: {reason}"))
        }
        Notice::Recovered { line, .. } => {
            (warn, "Recovered", format!("{app} continues from this node's copy, in recovery epoch {line}"))
        }
        Notice::RecoveryRefused { reason, .. } => {
            (warn, "RecoveryRefused", format!("rejected a recovery of {app}: {reason}"))
        }
        Notice::Fenced { beyond: 0, .. } => (warn, "Fenced", format!("{app} was recovered without this node")),
        Notice::Fenced { line, beyond, .. } => {
            let kept = format!("at least {beyond} later entries are kept for bocage export --line {line}");
            (warn, "Fenced", format!("{app} was recovered without this node: {kept}"))
        }
        Notice::Instance { instance, what } => {
            (info, "Instance", format!("instance {} of {app}: {what}", instance.number))
        }
        Notice::DiskFailed(fault) => (error, "DiskFailed", format!("the disk has failed: {fault}")),
        Notice::ClockOff { by, ahead } => {
            let (seconds, way) = (by.as_secs(), if *ahead { "ahead of" } else { "behind" });
            let advice = "enable NTP with timedatectl set-ntp true";
            (
                warn,
                "ClockOff",
                format!("the clock is {seconds} s {way} its peers', so this node signs nothing: {advice}"),
            )
        }
    }
}

fn path(over: Over, names: &Names) -> String {
    match over {
        Over::Quic => "over QUIC".into(),
        Over::Tcp => "over TCP".into(),
        Over::Relay(relay) => format!("through {}", names.node(relay)),
    }
}

fn shown(state: Liveness) -> String {
    match state {
        Liveness::Alive => "alive".into(),
        Liveness::Down => "down".into(),
        Liveness::UnreachableFrom(jurisdiction) => format!("unreachable from {jurisdiction}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sentence_uses_the_names_that_are_known_and_short_ids_for_the_rest() {
        let (node, cell) = (NodeId([1; 32]), CellId([2; 32]));
        let notice = Notice::Leader { cell, leader: Some(node), term: 3 };
        let names = Names { nodes: [(node, "alder in Lyon (FR)".into())].into(), apps: [(cell, "shop".into())].into() };
        assert_eq!(word(&notice, &names).2, format!("alder in Lyon (FR) leads shop ({}) in term 3", cell.short()));
        let unnamed = format!("node {} leads cell {} in term 3", node.short(), cell.short());
        assert_eq!(word(&notice, &Names::default()).2, unnamed);
    }
}
