//! The node that an operator rules on. A ruling on another's node is taken and spread like any other, and does nothing: so he is told
//! before he believes in it.
use bocage_client::{
    failure::{Exit, Failure},
    whose::is_id,
};
use bocage_protocol::{id::NodeId, identity::Genesis};

/// Which node is meant.
pub(super) struct Subject {
    pub(super) node: NodeId,
    /// The node that was asked knows it, as one of an operator of this name.
    pub(super) is_known: bool,
}

impl Subject {
    /// By its id; or by how that begins, as tables show it, if the node of this `status` knows it.
    pub(super) fn find(
        text: &str,
        operator: &Genesis,
        status: Option<&bocage_api::node::Node>,
    ) -> Result<Self, Failure> {
        let mut known: Vec<_> = status.into_iter().flat_map(acquaintances).filter(|(id, _)| is_id(id, text)).collect();
        known.sort_unstable();
        known.dedup();
        let id = match known[..] {
            [] => text,
            [(id, owner)] if owner == operator.name => id,
            [(_, owner)] => {
                let what = format!(
                    "the node belongs to {owner}, but the key belongs to {}; nothing was changed",
                    operator.name
                );
                return Err(Failure::new(Exit::Unauthorised, "not-yours", what)
                    .next("pass the key of the node's operator with --operator-key FILE"));
            }
            [..] => {
                return Err(Failure::new(Exit::Usage, "node", format!("more than one node ID starts with {text}"))
                    .next(WHOLE_ID));
            }
        };
        let node = id
            .parse::<NodeId>()
            .map_err(|error| Failure::new(Exit::Usage, "node", error.to_string()).next(WHOLE_ID))?;
        Ok(Self { node, is_known: !known.is_empty() })
    }
}

const WHOLE_ID: &str = "use the full ID from `bocage node status --output json` on that node or a peer";

/// Ids of nodes, and what their operators are called.
fn acquaintances(status: &bocage_api::node::Node) -> impl Iterator<Item = (&str, &str)> {
    let peers = status.peers.iter().map(|peer| (peer.node_id.as_str(), peer.operator.as_str()));
    let contradicted =
        status.keys.contradicted.iter().filter_map(|it| Some((it.node_id.as_str(), it.operator.as_deref()?)));
    [(status.node_id.as_str(), status.operator.as_str())].into_iter().chain(peers).chain(contradicted)
}
