//! What the router knows of one app, and whom it asks for more.
use std::sync::Arc;

use crate::{
    cell::Told,
    id::{NodeId, TenantId},
    route::{AppRoute, wire::Update},
    time::Instant,
};

/// What is known of one app.
#[derive(Debug)]
pub(super) struct Known {
    pub(super) tenant: TenantId,
    pub(super) app: String,
    /// A replica here says all; then no voter is asked, unless it is `behind`.
    pub(super) local: Option<Told>,
    /// The cell seems to have gone on without that replica: see `behind`.
    pub(super) is_behind: bool,
    /// What a voter elsewhere said last.
    pub(super) heard: Option<Box<Update>>,
    /// When somebody last said so, with that count.
    pub(super) heard_at: Instant,
    /// Voters by the binding, in the order in which they are asked.
    pub(super) voters: Vec<NodeId>,
    /// Where in that order asking began: at a voter that is linked.
    pub(super) first: usize,
    /// Voters asked since the last answer.
    pub(super) asked: usize,
    pub(super) subscribed_at: Option<Instant>,
    /// Only requests wanted it, and it has never answered: it is given up then.
    pub(super) given_up_at: Option<Instant>,
    pub(super) served: Option<Arc<AppRoute>>,
}

impl Known {
    pub(super) fn new(tenant: TenantId, app: &str) -> Self {
        Self {
            tenant,
            app: app.to_owned(),
            local: None,
            is_behind: false,
            heard: None,
            heard_at: Instant::START,
            voters: Vec::new(),
            first: 0,
            asked: 0,
            subscribed_at: None,
            given_up_at: None,
            served: None,
        }
    }

    /// The replica here, unless it is behind.
    pub(super) fn believed(&self) -> Option<&Told> {
        self.local.as_ref().filter(|_| !self.is_behind)
    }

    /// Whether voters elsewhere are asked.
    pub(super) fn is_followed(&self) -> bool {
        self.believed().is_none()
    }

    /// Who is asked about the cell: whom a voter named last, or else the binding.
    pub(super) fn voters(&self) -> &[NodeId] {
        let heard = self.heard.as_ref().map(|update| &update.voters);
        heard.filter(|voters| !voters.is_empty()).unwrap_or(&self.voters)
    }

    /// All whom a voter named have been asked in vain: the cell may have moved on since. Then the binding says who votes.
    pub(super) fn fall_back(&mut self) -> bool {
        let in_vain = |update: &&mut Box<Update>| !update.voters.is_empty() && self.asked >= update.voters.len();
        let Some(heard) = self.heard.as_mut().filter(in_vain) else { return false };
        (heard.voters, heard.leader) = (Vec::new(), None);
        self.asked = 0;
        true
    }

    /// Whether somebody is left to ask: of those whom a voter named, or then of the binding's.
    pub(super) fn has_more_to_ask(&self) -> bool {
        let named = self.heard.as_ref().is_some_and(|update| !update.voters.is_empty());
        named || self.asked < self.voters().len()
    }

    /// A voter elsewhere said that its tenant ended the app: there will be no more news.
    pub(super) fn has_ended(&self) -> bool {
        self.heard.as_ref().is_some_and(|update| update.removed)
    }

    pub(super) fn is_served_by(&self, node: NodeId) -> bool {
        let route = self.served.iter().flat_map(|route| &route.targets);
        route.into_iter().any(|target| target.node == node)
    }
}
