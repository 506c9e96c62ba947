//! Which nodes may read an app's data: its members and lease holders. Other nodes get only what routing needs.
//!
//! A tenant reads through such a node by having it forward the signed request to a member's control API.
use bocage_base::{
    id::NodeId,
    refusal::{Code, Refusal},
};

use super::{RULES_OF_PRIVATE_READS, State, no};
use crate::cell::{
    Answer, Description, Hosting, Query, Secrets, deletion::Deletion, group_operation::Part, shards::Shards,
};

impl State {
    pub(in crate::cell) fn is_readable_by(&self, node: NodeId) -> bool {
        self.rules < RULES_OF_PRIVATE_READS
            || self.replica_of(node).is_some()
            || self.leases().any(|lease| lease.node == node)
    }
}

impl Description {
    /// Whether `node` may read the app's state, logs and components.
    #[must_use]
    pub fn is_readable_by(&self, node: NodeId) -> bool {
        self.rules < RULES_OF_PRIVATE_READS || self.is_hosted_by(node)
    }

    /// Whether `node` is a member or holds a lease.
    #[must_use]
    pub fn is_hosted_by(&self, node: NodeId) -> bool {
        self.members.iter().any(|member| member.node == node) || self.leases.iter().any(|lease| lease.node == node)
    }

    /// Answers a node that may not read the app's data.
    pub(in crate::cell) fn answer_non_member(mut self, queries: &[Query]) -> Result<Vec<Answer>, Refusal> {
        if queries != [Query::Describe] {
            let detail = "this node does not host the app, so it cannot read the app's data: upgrade the node and the \
                          bocage CLI, or use a node that `bocage status` lists";
            return Err(no(Code::Unauthorised, detail));
        }
        // A job's path or command, or the webhook's URL, may contain a token.
        self.policy.cron.clear();
        self.policy.webhook = None;
        let public = [Deletion::KEY, Shards::KEY, Part::KEY, crate::network::PORTS_KEY].into_iter();
        let annotations = public.filter_map(|key| Some((key.to_owned(), self.annotation(key)?.clone()))).collect();
        let hosting = Hosting { annotations, ..Hosting::default() };
        // The key generation is reset too, so that an update based on these empty secrets is rejected as outdated.
        Ok(vec![Answer::Description(Box::new(Self {
            env: Vec::new(),
            secrets: Secrets::default(),
            hosting: (!hosting.annotations.is_empty()).then(|| Box::new(hosting)),
            proof: None,
            ..self
        }))])
    }
}
