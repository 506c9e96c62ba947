//! Asks the nodes of a plan for their grants, and returns those that a new app will not use.

use std::collections::BTreeMap;

use super::{GRANT_MAX, Goal, Output, Sponsor, Wanted, project::Stage};
use crate::{
    birth::wire::{Creation, Message},
    cell::{Grant, Role},
    context::{Context, WireContext},
    id::{NodeId, RequestId},
    identity::Signed,
    placement::Plan,
    refusal::Refusal,
    time::Now,
};

/// No project has it. Release 0.3.0 answers a returned grant, and that must not count as its answer to a later plan.
const NO_REQUEST: RequestId = RequestId(u64::MAX);

/// A request for grants has its project's id in this many low bits, and the number of earlier plans above them.
const PROJECT_BITS: u32 = 48;

/// Hosts repeat it in their answers. Without the round, a yes to an earlier plan would pass for a promise to be the
/// successor that only the next plan asks for.
fn request_for(id: u64, rounds: u32) -> RequestId {
    RequestId(id | (u64::from(rounds.saturating_sub(1)) << PROJECT_BITS))
}

const fn project_of(request: RequestId) -> u64 {
    request.0 & ((1 << PROJECT_BITS) - 1)
}

impl Sponsor {
    pub(super) fn ask_grants(&mut self, now: Now, id: u64, plan: Plan) {
        let Some(project) = self.projects.get_mut(&id) else { return };
        let mut roles: BTreeMap<NodeId, Wanted> = BTreeMap::new();
        let vote = if matches!(project.goal, Goal::Seek { .. }) { Role::Learn } else { Role::Vote };
        let (replica, instance) = (project.policy.replica, project.policy.instance);
        for placed in &plan.voters {
            let entry = roles.entry(placed.node).or_insert_with(|| (placed.addresses.clone(), Vec::new()));
            entry.1.push((vote, replica));
        }
        for placed in &plan.instances {
            let entry = roles.entry(placed.node).or_insert_with(|| (placed.addresses.clone(), Vec::new()));
            entry.1.push((Role::Instance, instance));
        }
        let operators = plan.voters.iter().chain(&plan.instances).map(|placed| placed.standing.operator).collect();
        self.outbox.push(Output::Introduce { request: RequestId(id), operators });
        let context = Context { request: request_for(id, project.rounds), ..project.context }.to_wire(now);
        let (purpose, tenant) = (project.purpose, project.tenant);
        let successor = project.succession(&plan);
        let app = matches!(project.goal, Goal::Deploy { .. }).then(|| project.app.clone());
        let pending =
            roles.iter().map(|(node, (_, roles))| (*node, roles.iter().map(|(role, _)| *role).collect())).collect();
        project.stage = Stage::Granting { plan, pending, grants: BTreeMap::new() };
        if app.is_some() {
            let asked = |(node, (addresses, _)): (&NodeId, &Wanted)| (*node, (addresses.clone(), context));
            project.asked.extend(roles.iter().map(asked));
            self.return_grants(id, |node| !roles.contains_key(&node));
        }
        for (to, (addresses, roles)) in roles {
            let succession = successor.filter(|(node, _)| *node == to).map(|(_, succession)| succession);
            let app = app.as_deref().map(|app| Creation { app, succession }.text());
            let message = Message::Grant { context, purpose, tenant, roles, app };
            self.outbox.push(Output::Send { to, addresses, message });
        }
        self.await_strangers(now, id, GRANT_MAX);
    }

    pub(super) fn on_granted(
        &mut self,
        now: Now,
        from: NodeId,
        request: RequestId,
        result: Result<Vec<Signed<Grant>>, Refusal>,
    ) {
        let id = project_of(request);
        let Some(project) = self.projects.get_mut(&id).filter(|project| request == request_for(id, project.rounds))
        else {
            return;
        };
        let too_new = result.as_ref().ok().and_then(|given| project.too_new_for(given));
        let as_planned = result.as_ref().is_ok_and(|given| project.is_as_planned(now, from, given));
        let Stage::Granting { pending, grants, .. } = &mut project.stage else { return };
        let Some(asked) = pending.remove(&from) else { return };
        let has_all_roles = |given: &[Signed<Grant>]| {
            let roles = given.iter().filter_map(|grant| Some(grant.open().ok()?.role));
            roles.eq(asked.iter().copied())
        };
        let why = match result {
            Ok(_) if let Some(feature) = too_new => format!("node {} is too old for {feature}", from.short()),
            Ok(given) if as_planned && has_all_roles(&given) => {
                grants.insert(from, given);
                if pending.is_empty() {
                    self.granted(now, id);
                }
                return;
            }
            Ok(_) => format!("the grant from node {} does not match its offer and the request", from.short()),
            Err(refusal) => project.said_no(refusal),
        };
        project.exclude.insert(from, why);
        self.plan_anew(now, id);
    }

    /// Otherwise they would hold their room for minutes, against other deploys and failovers.
    pub(super) fn return_grants(&mut self, id: u64, is_unused: impl Fn(NodeId) -> bool) {
        let Some((purpose, tenant)) = self.projects.get(&id).map(|project| (project.purpose, project.tenant)) else {
            return;
        };
        // A client's repeated request shares the grants of the first.
        let mut sharers = self.projects.iter().filter(|(_, project)| project.purpose == purpose);
        if sharers.any(|(other, project)| *other != id || matches!(project.stage, Stage::Founding { .. })) {
            return;
        }
        let Some(project) = self.projects.get_mut(&id) else { return };
        for (to, (addresses, context)) in project.asked.extract_if(.., |node, _| is_unused(*node)) {
            let context = WireContext { request: NO_REQUEST, ..context };
            let message = Message::Grant { context, purpose, tenant, roles: Vec::new(), app: None };
            self.outbox.push(Output::Send { to, addresses, message });
        }
    }
}
