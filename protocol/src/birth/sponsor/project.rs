//! One thing being placed: what for, how far, what was gathered.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use super::{
    Address, Candidate, CellGenesis, Context, Description, Founder, Grant, Jurisdiction, Need, Plan, Policy, Receipt,
    Refusal, Resources, Role, Seeking, Signed, TenantAction, Want, placement,
};
use crate::{
    capacity::{Capacity, Named, Shortlist, WITHHELD_MAX},
    cell::{
        Brief, Cause, Placement, TenantCommand,
        state::{RULES_MAX, RULES_OF_CONVERGING, RULES_OF_CREDENTIALS, RULES_OF_HOSTING},
    },
    charter::Credentials,
    context::WireContext,
    id::{CellId, ContentHash, MeshId, NodeId, OperatorId, TenantId},
    identity::{Admitted, Endorsed, Genesis, Lineage, Succession},
    internal::{Obstacle, without_cpu},
    placement::{Current, Placing, Rule, Steering, Unplaceable},
    record::Keyring,
    refusal::Code,
    resources::VoterPlace,
    time::{Now, Timestamp},
};

/// Candidates asked for in each jurisdiction, at least.
const CANDIDATES: u32 = 16;

/// What round trip is assumed between voters that never measured one: across a continent.
const ROUND_TRIP_ASSUMED: Duration = Duration::from_millis(30);

/// What is wanted.
#[derive(Clone, Debug, PartialEq)]
pub enum Goal {
    /// A new cell.
    Deploy {
        /// Who.
        tenant: Signed<Genesis>,
        /// How it came from its first key to the current one.
        successions: Vec<Endorsed<Succession>>,
        /// What.
        release: Signed<TenantCommand>,
    },
    /// Only to see where.
    Plan {
        /// What must stay true.
        policy: Box<Policy>,
    },
    /// A release for a living cell.
    Release {
        /// Which.
        cell: CellId,
        /// What.
        signed: Signed<TenantCommand>,
    },
    /// A stand-in for a cell that is led here.
    Seek {
        /// The cell as it is.
        description: Arc<Description>,
        /// What it lacks.
        need: Need,
        /// What else its leader knows.
        brief: Box<Brief>,
    },
}

impl Goal {
    /// The operators that a repair avoids, and whether it replaces one of them.
    fn integrity(&self) -> (crate::cell::integrity::Integrity, bool) {
        let Self::Seek { description, need, .. } = self else { return Default::default() };
        let integrity = description.integrity();
        let replaces =
            description.members.iter().any(|it| Some(it.replica) == need.replaces && integrity.avoids(it.operator));
        (integrity, replaces)
    }

    /// The goal of a command for a living cell whose bytes must be placed before it is proposed; `None` for any other.
    #[must_use]
    pub fn for_release(cell: CellId, command: &crate::cell::Command) -> Option<Self> {
        let crate::cell::Command::Tenant { signed, receipts } = command else { return None };
        let is_release = signed.open().is_ok_and(|command| matches!(command.action, TenantAction::Release(_)));
        (is_release && receipts.is_empty()).then(|| Self::Release { cell, signed: signed.clone() })
    }
}

#[derive(Debug)]
pub(super) enum Stage {
    /// Candidates are asked for; these gates have not answered for their jurisdictions.
    Gathering { pending: BTreeSet<(Jurisdiction, NodeId)> },
    /// Candidates are asked; these have not answered, and what for.
    Granting { plan: Plan, pending: BTreeMap<NodeId, Vec<Role>>, grants: BTreeMap<NodeId, Vec<Signed<Grant>>> },
    /// Bytes are being put on disks; these have not said so.
    Storing {
        plan: Option<Plan>,
        grants: BTreeMap<NodeId, Vec<Signed<Grant>>>,
        pending: BTreeSet<NodeId>,
        receipts: Vec<Signed<Receipt>>,
    },
    /// Members are told; these have not started.
    Founding {
        cell: CellId,
        genesis: Arc<CellGenesis>,
        founders: BTreeMap<NodeId, Vec<Address>>,
        pending: BTreeSet<NodeId>,
        started: BTreeSet<NodeId>,
        refused: Vec<Refusal>,
        /// The person was told.
        answered: bool,
    },
    /// A living cell is asked where it is.
    Describing,
}

#[derive(Debug)]
pub(super) struct Project {
    pub(super) context: Context,
    pub(super) goal: Goal,
    pub(super) stage: Stage,
    pub(super) policy: Policy,
    pub(super) tenant: TenantId,
    pub(super) app: String,
    /// What grants are asked for.
    pub(super) purpose: ContentHash,
    /// The bytes of the release.
    pub(super) content: Option<(ContentHash, u64)>,
    /// The cell that gets the release, once it is known.
    pub(super) cell: Option<Box<Description>>,
    pub(super) locality: placement::Locality,
    pub(super) rounds: u32,
    /// The nodes that may hold a grant for a new app, and how they were asked.
    pub(super) asked: BTreeMap<NodeId, (Vec<Address>, WireContext)>,
    /// Who said no, and why.
    pub(super) exclude: BTreeMap<NodeId, String>,
    /// Their operators.
    pub(super) declined: BTreeSet<OperatorId>,
    /// What the last host said who knows an app of this name. Any host can say so: it counts as a no like another.
    name_taken: Option<Refusal>,
    /// By what those who were asked are members.
    pub(super) credentials: BTreeMap<OperatorId, Credentials>,
    /// It is asked for by name, and others only if it will not do: gates name a few of their choice.
    first_choice: Option<NodeId>,
    /// The first choice, once it did not.
    passed_over: Option<NodeId>,
    shortlist: Shortlist,
    /// Whom the cap on dominance keeps out of it.
    withheld: BTreeSet<NodeId>,
}

impl Stage {
    /// Moves on from granting (or, for a living cell, from describing) to storing.
    pub(super) fn store(&mut self, pending: BTreeSet<NodeId>) {
        let (plan, grants) = match std::mem::replace(self, Self::Describing) {
            Self::Granting { plan, grants, .. } => (Some(plan), grants),
            Self::Gathering { .. } | Self::Storing { .. } | Self::Founding { .. } | Self::Describing => {
                (None, BTreeMap::new())
            }
        };
        *self = Self::Storing { plan, grants, pending, receipts: Vec::new() };
    }

    pub(super) fn storing(&mut self) -> Option<(&mut BTreeSet<NodeId>, &mut Vec<Signed<Receipt>>)> {
        match self {
            Self::Storing { pending, receipts, .. } => Some((pending, receipts)),
            Self::Gathering { .. } | Self::Granting { .. } | Self::Founding { .. } | Self::Describing => None,
        }
    }
}

impl Project {
    /// Reads what is wanted. Nodes of other operators than the `admitted` ones are not asked.
    pub(super) fn new(
        now: crate::time::Timestamp,
        context: Context,
        goal: Goal,
        mesh: MeshId,
        keyring: Arc<Keyring>,
        admitted: Admitted,
    ) -> Result<Self, Box<(Goal, Refusal)>> {
        let read = |signed: &Signed<TenantCommand>| {
            let invalid = |why: String| Refusal::definite(Code::Invalid, why);
            let command = signed.open().map_err(|error| invalid(error.to_string()))?;
            let TenantAction::Release(release) = command.action else {
                return Err(invalid("only a release can be deployed".into()));
            };
            Ok((command.tenant, *release))
        };
        if let Goal::Deploy { tenant, successions, release } = &goal
            && let Err(why) = speaks(&keyring, tenant, successions, release)
        {
            return Err(Box::new((goal, Refusal::definite(Code::Unauthorised, why))));
        }
        let (tenant, app, policy, purpose, content) = match &goal {
            Goal::Deploy { release: signed, .. } | Goal::Release { signed, .. } => match read(signed) {
                Ok((tenant, release)) => {
                    let content = release.workload.stored();
                    (tenant, release.app, release.policy, ContentHash(signed.hash()), content)
                }
                Err(refusal) => return Err(Box::new((goal, refusal))),
            },
            Goal::Plan { policy } => {
                (TenantId::default(), String::new(), (**policy).clone(), ContentHash::default(), None)
            }
            Goal::Seek { description, .. } => {
                let purpose = ContentHash(description.cell.0);
                (description.tenant, description.app.clone(), description.search_policy(now), purpose, None)
            }
        };
        Ok(Self {
            context,
            first_choice: first_choice(&goal),
            passed_over: None,
            goal,
            stage: Stage::Describing,
            policy,
            tenant,
            app,
            purpose,
            content,
            cell: None,
            locality: placement::Locality::default(),
            rounds: 0,
            exclude: BTreeMap::new(),
            declined: BTreeSet::new(),
            asked: BTreeMap::new(),
            name_taken: None,
            credentials: BTreeMap::new(),
            shortlist: Shortlist::new(mesh, keyring, admitted),
            withheld: BTreeSet::new(),
        })
    }

    /// A host does not grant what it was asked for; why, in its words.
    pub(super) fn said_no(&mut self, refusal: Refusal) -> String {
        if refusal.code == Code::Conflict && matches!(self.goal, Goal::Deploy { .. }) {
            self.name_taken = Some(Refusal::definite(Code::Conflict, &refusal.detail));
        }
        refusal.detail
    }

    /// Where too few hosts are left because the app exists, that is what its tenant needs to hear.
    pub(super) fn why_not(&self, refusal: Refusal) -> Refusal {
        if refusal.code != Code::Unplaceable {
            return refusal;
        }
        let shortages = self.waits().into_iter().map(|wait| (wait.obstacle, wait.at.named()));
        let refusal = match Obstacle::summary(shortages) {
            Some(summary) => Refusal::definite(refusal.code, format!("{}. For this app, {summary}", refusal.detail)),
            None => refusal,
        };
        match (&self.name_taken, self.exclude.values().next()) {
            (Some(taken), _) => taken.clone(),
            (None, Some(why)) if !refusal.detail.contains(why) => {
                Refusal::definite(refusal.code, format!("{}. A node declined: {why}", refusal.detail))
            }
            (None, _) => refusal,
        }
    }

    pub(super) fn demand(&self) -> Option<crate::birth::Demand> {
        let before = self.cell.as_ref().map_or(&self.policy, |cell| &cell.policy);
        let after = self.policy.clone().keeping_volumes_of(before);
        let (needs, growth) = (after.replica_needs(), after.replica.less(&before.replica));
        after.uses_blobs().then_some(crate::birth::Demand { tenant: self.tenant, needs, growth })
    }

    /// Whether the receipts so far suffice for a release to an existing cell.
    pub(super) fn has_quorum(&self) -> bool {
        let (Some(cell), Stage::Storing { receipts, .. }) = (&self.cell, &self.stage) else { return false };
        let stored = cell.voters().filter(|voter| receipts.iter().any(|receipt| receipt.key() == (*voter).into()));
        cell.rules >= RULES_OF_HOSTING && stored.count() > cell.voters().count() / 2
    }

    /// Whether the release has the content of the current one and needs no more room.
    pub(super) fn needs_no_receipts(&self) -> bool {
        let Some(cell) = &self.cell else { return false };
        cell.rules >= crate::cell::state::RULES_OF_MOVES
            && cell.release().and_then(|release| release.workload.stored()) == self.content
            && self.demand().is_none_or(|demand| demand.growth == Resources::default())
    }

    /// The one jurisdiction that can help, if it is one.
    pub(super) const fn law(&self) -> Option<Jurisdiction> {
        match &self.goal {
            Goal::Seek { need, .. } => need.law,
            Goal::Deploy { .. } | Goal::Plan { .. } | Goal::Release { .. } => None,
        }
    }

    /// The one node that is asked for, if it is one.
    pub(super) fn only(&self) -> Option<NodeId> {
        match &self.goal {
            Goal::Seek { need, .. } => need.node.or(self.first_choice),
            Goal::Deploy { .. } | Goal::Plan { .. } | Goal::Release { .. } => None,
        }
    }

    /// Others are asked for than the first choice from now on; false if they were already.
    pub(super) const fn pass_over(&mut self) -> bool {
        self.passed_over = self.first_choice.take();
        self.passed_over.is_some()
    }

    /// What orders equal candidates.
    pub(super) fn salt(&self) -> u64 {
        self.purpose.0.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
    }

    /// Whether an app lacks a vote or an instance at home meanwhile.
    pub(super) fn is_urgent(&self) -> bool {
        matches!(self.goal, Goal::Seek { .. }) && (self.law().is_none() || self.policy.has_volumes())
    }

    /// Whether a gate is worth asking: the one of a small jurisdiction may be the very node that is to be replaced.
    pub(super) fn may_wait_for(&self, gate: NodeId) -> bool {
        !(self.is_urgent() && matches!(&self.goal, Goal::Seek { brief, .. } if brief.unlinked.contains(&gate)))
    }

    /// The least that a candidate must have free.
    pub(super) fn need(&self) -> Resources {
        match &self.goal {
            // An older gateway omits the nodes that lack it, although a failover or repair may fit there.
            Goal::Seek { .. } if self.is_failover() && self.only().is_some() => Resources::default(),
            Goal::Seek { need, .. } if need.replaces.is_some() => without_cpu(&self.policy.replica),
            Goal::Seek { need, .. } if need.role != Seeking::Instance => self.policy.replica,
            Goal::Seek { .. } => self.policy.instance,
            Goal::Deploy { .. } | Goal::Plan { .. } | Goal::Release { .. } => {
                let (replica, instance) = (self.policy.replica, self.policy.instance);
                if replica.covers(&instance) { instance } else { replica }
            }
        }
    }

    /// Takes candidates in from a gate that was asked; what does not count is left out. One gate that names somebody is
    /// enough for its jurisdiction; one that has nobody to name leaves the word to the others.
    pub(super) fn gathered(&mut self, now: Now, gate: NodeId, named: Named) {
        let Stage::Gathering { pending } = &mut self.stage else { return };
        let Some(asked) = pending.iter().find(|(_, asked)| *asked == gate).copied() else { return };
        // An answer to the question before, from the slower of two gates.
        if let (Some(passed_over), [(only, _)]) = (self.passed_over, &named.candidates[..])
            && only.certificate.open().is_ok_and(|certificate| certificate.node == passed_over)
        {
            return;
        }
        pending.remove(&asked);
        self.withheld.extend(named.withheld.into_iter().take(WITHHELD_MAX));
        for (candidate, addresses) in named.candidates {
            if self.shortlist.add(candidate, &addresses, now.wall).is_ok() {
                pending.retain(|(jurisdiction, _)| *jurisdiction != asked.0);
            }
        }
    }

    pub(super) fn candidates(&self) -> impl Iterator<Item = &Capacity> {
        self.shortlist.candidates()
    }

    /// Operators that have declined since the last call. A duplicate name is the tenant's mistake, and not counted.
    pub(super) fn new_declines(&mut self) -> Vec<OperatorId> {
        let nodes = self.shortlist.candidates().filter(|it| self.exclude.contains_key(&it.offer.node));
        nodes.map(|it| it.by.operator).filter(|it| self.declined.insert(*it) && self.name_taken.is_none()).collect()
    }

    /// The operator that this search relieves, if the dominance cap is its only reason.
    pub(super) fn rebalances(&self) -> Option<OperatorId> {
        let Goal::Seek { description: app, need, brief } = &self.goal else { return None };
        if need.node.is_some() || brief.unlinked.iter().any(|node| app.is_hosted_by(*node)) {
            return None;
        }
        app.moves().filter(|(it, _)| it.cause == Cause::Cap).find_map(|(it, node)| match it.placement {
            Placement::Replica(replica) if need.replaces == Some(replica) => {
                app.members.iter().find(|member| member.node == node).map(|member| member.operator)
            }
            Placement::Instance(_) if need.role == Seeking::Instance => {
                app.leases.iter().find(|lease| lease.node == node).map(|lease| lease.operator)
            }
            Placement::Replica(_) | Placement::Instance(_) => None,
        })
    }

    /// Candidates that do not meet the app's requirements, and why.
    pub(super) fn unqualified(&self, steering: Steering<'_>) -> Vec<(NodeId, String)> {
        let nodes = self.shortlist.candidates();
        nodes.filter_map(|node| Some((node.offer.node, steering.objection(&self.policy, node)?))).collect()
    }

    /// Whom to ask, by what was gathered.
    pub(super) fn plan(
        &self,
        now: Now,
        placing: Option<&dyn Placing>,
        steering: Steering<'_>,
    ) -> Result<Plan, Unplaceable> {
        let (want, current) = match &self.goal {
            Goal::Seek { description, need, brief } => {
                let want = match (need.role, need.law, need.node) {
                    (Seeking::Copy, Some(law), _) => Want::Copy { law, replaces: need.replaces },
                    (Seeking::Instance, _, Some(node)) => Want::InstanceOn(node),
                    (Seeking::Instance, _, None) => Want::Instance,
                    (Seeking::Replica | Seeking::Copy, ..) => Want::Replica { replaces: need.replaces },
                };
                (want, current_of(description, brief))
            }
            Goal::Deploy { .. } | Goal::Plan { .. } | Goal::Release { .. } => (Want::All, Vec::new()),
        };
        let exclude = self.exclude.keys().copied().collect();
        let salt = self.salt();
        let policy = self.policy.clone();
        let withheld = self.withheld.clone();
        let rejoins = match &self.goal {
            Goal::Seek { need, .. } if need.role != Seeking::Instance => need.node,
            Goal::Seek { .. } | Goal::Deploy { .. } | Goal::Plan { .. } | Goal::Release { .. } => None,
        };
        // Who rejoins stands in nobody's way: neither the vote that it takes over again nor what came for it in vain.
        let stays = |at: &Current| at.role == Role::Instance || Some(at.node) != rejoins;
        let current = current.into_iter().filter(stays).collect();
        let request = placement::Request { policy, current, want, exclude, withheld, at: now.wall, salt };
        let (tried, goes) = match &self.goal {
            Goal::Seek { description, brief, .. } if rejoins.is_none() => {
                let goes = description.members.iter().find(|member| Some(member.replica) == brief.came_for);
                (&brief.tried, goes.map(|member| member.node))
            }
            Goal::Seek { .. } | Goal::Deploy { .. } | Goal::Plan { .. } | Goal::Release { .. } => {
                (&BTreeSet::new(), None)
            }
        };
        let ceiling = self.ceiling();
        let (integrity, replaces_named) = self.goal.integrity();
        let avoiding = |tried: &BTreeSet<NodeId>, avoids_named: bool| {
            let may_serve = |node| rejoins.is_none_or(|it| it == node) && Some(node) != goes && !tried.contains(&node);
            let candidates = self.shortlist.candidates().filter(|it| {
                let (per_hour, currency) = (it.offer.price.per_hour(&self.policy.instance), it.offer.price.currency);
                may_serve(it.offer.node)
                    && !(avoids_named && integrity.avoids(it.by.standing.operator))
                    && ceiling
                        .is_none_or(|most| most.allows(&self.policy, it.by.standing.jurisdiction, per_hour, currency))
            });
            self.plan_in_room(&request, &candidates.collect::<Vec<_>>(), |request, nodes| {
                steering.plan_in(&self.locality, placing, request, nodes.iter().map(AsRef::as_ref))
            })
        };
        // A named operator is better than a missing replica, but no better than itself.
        let needs_anybody = !integrity.named.is_empty() && (rejoins.is_some() || !replaces_named);
        let without = |tried: &BTreeSet<NodeId>| {
            avoiding(tried, true).or_else(|nobody| if needs_anybody { avoiding(tried, false) } else { Err(nobody) })
        };
        let plan =
            without(tried).or_else(|nobody| if tried.is_empty() { Err(nobody) } else { without(&BTreeSet::new()) })?;
        if self.rebalances().is_some()
            && !plan.voters.is_empty()
            && matches!(&self.goal, Goal::Seek { description, .. } if plan.grade < description.grade)
        {
            return Err(Unplaceable { rule: Rule::Voters, message: "the move would lower fault tolerance".into() });
        }
        if self.needs_two_voters() {
            without(&plan.voters.iter().map(|voter| voter.node).collect())?;
        }
        Ok(plan)
    }

    /// The cell would reject an instance above it.
    fn ceiling(&self) -> Option<crate::cell::rollout::Ceiling> {
        let Goal::Seek { description, need, .. } = &self.goal else { return None };
        description.rollout()?.ceiling.filter(|_| need.role == Seeking::Instance)
    }

    /// An even number of voters is less available than one fewer, so a cell starts to grow only if it can gain two.
    /// A recovered cell takes a second voter anyway, to get its data onto a second disk.
    fn needs_two_voters(&self) -> bool {
        let Goal::Seek { description, need, .. } = &self.goal else { return false };
        let voters = description.voters().count();
        *need == Need::vote(None) && voters % 2 == 1 && (description.recovered.is_none() || voters > 1)
    }

    /// How many candidates are asked for in each jurisdiction: gates name the cheapest, also such as the app has already.
    pub(super) fn candidates_wanted(&self) -> u32 {
        let instances = match &self.goal {
            Goal::Seek { description, .. } => u32::try_from(description.leases.len()).unwrap_or(u32::MAX),
            Goal::Deploy { .. } | Goal::Plan { .. } | Goal::Release { .. } => self.policy.scale.min,
        };
        // The closest nodes need not be among the cheapest.
        let least = if self.locality.near.is_empty() { CANDIDATES } else { 2 * CANDIDATES };
        least.max(instances.saturating_add(CANDIDATES / 2))
    }

    /// Whether a host's grants are what the plan asked of it, at the price that it offered: a cell takes no others.
    pub(super) fn is_as_planned(&self, now: Now, host: NodeId, grants: &[Signed<Grant>]) -> bool {
        let Stage::Granting { plan, .. } = &self.stage else { return false };
        let fits = |grant: Grant| {
            let (placed, resources) = match grant.role {
                Role::Vote | Role::Learn => (&plan.voters, self.policy.replica),
                Role::Instance => (&plan.instances, self.policy.instance),
            };
            (grant.node, grant.tenant, grant.purpose, grant.resources) == (host, self.tenant, self.purpose, resources)
                && grant.expires > now.wall
                && placed.iter().any(|placed| placed.node == host && placed.price_per_hour == grant.price_per_hour)
        };
        grants.iter().all(|signed| signed.key() == host.into() && signed.open().is_ok_and(fits))
    }

    /// What the node that gave these grants is too old for. It would ignore requirements that it does not know, and
    /// quarantine a replica on a later state machine version.
    pub(super) fn too_new_for(&self, grants: &[Signed<Grant>]) -> Option<String> {
        let known = self.rules(grants.iter());
        match &self.goal {
            _ if self.policy.requires.is_some() && known < crate::cell::state::RULES_OF_SOVEREIGNTY => {
                Some("[require]".into())
            }
            // Grants do not tell the versions before credentials apart.
            Goal::Seek { description: app, need, .. }
                if need.role != Seeking::Instance && app.rules >= RULES_OF_CREDENTIALS && known < app.rules =>
            {
                Some(format!("the app's state machine version {}", app.rules))
            }
            Goal::Seek { .. } | Goal::Deploy { .. } | Goal::Plan { .. } | Goal::Release { .. } => None,
        }
    }

    /// Why a living cell cannot become what this release says, if it cannot.
    pub(super) fn cannot_become(&self, cell: &Description) -> Option<String> {
        if self.policy.uses_blobs() && cell.rules < RULES_OF_HOSTING {
            return Some("some of the app's voters are too old for sites and containers: use another app name".into());
        }
        if self.policy.requires.is_some() && cell.rules < crate::cell::state::RULES_OF_SOVEREIGNTY {
            return Some("some of the app's voters are too old for [require]: deploy again after they upgrade".into());
        }
        if self.policy.webhook.is_some() && cell.rules < crate::cell::state::RULES_OF_EVENTS {
            return Some("some of the app's voters are too old for [events]: deploy again after they upgrade".into());
        }
        if !self.policy.cron.is_empty() && cell.rules < crate::cell::state::RULES_OF_USAGE {
            return Some("some of the app's voters are too old for [[cron]]: deploy again after they upgrade".into());
        }
        if !self.policy.converging.is_empty() && cell.rules < RULES_OF_CONVERGING {
            return Some(format!(
                "CRDT stores require state machine version {RULES_OF_CONVERGING}, but the cell is on {}; deploy \
                 again after all its voters have been upgraded",
                cell.rules
            ));
        }
        // No repair adds votes or takes any away; and a cell with more than its policy says replaces none that is lost.
        let (before, wanted) = (cell.policy.voters, self.policy.voters);
        (wanted != before && wanted as usize != cell.voters().count()).then(|| {
            format!("the voter count is fixed at {before} for this app: set voters = {before}, or deploy a new app")
        })
    }

    /// The first candidate that said yes.
    pub(super) fn found(&self) -> Option<(Candidate, Signed<Grant>)> {
        let Stage::Granting { plan, grants, .. } = &self.stage else { return None };
        let placed = plan.voters.first().or(plan.instances.first())?;
        let grant = grants.get(&placed.node)?.first()?;
        let credentials = self.credentials.get(&placed.standing.operator).cloned().map(Box::new);
        Some((Candidate { credentials, ..placed.candidate.clone() }, grant.clone()))
    }

    /// The rules that a cell with these founders begins on: the newest ones that all of them know. With hosts that were not upgraded
    /// it begins as all cells once did.
    fn rules<'a>(&self, grants: impl Iterator<Item = &'a Signed<Grant>>) -> u32 {
        let known = grants.map(|grant| grant.open().ok().and_then(|grant| grant.rules).unwrap_or(1)).min();
        match known {
            Some(known) if known >= RULES_OF_CREDENTIALS => known.min(RULES_MAX),
            // Whoever does not know of converging stores must not found an app that has one.
            _ if !self.policy.converging.is_empty() => RULES_OF_CONVERGING,
            _ => 1,
        }
    }

    /// All nodes that the plan gives something to.
    pub(super) fn hosts(&self) -> BTreeMap<NodeId, Vec<Address>> {
        let Stage::Storing { plan: Some(plan), .. } = &self.stage else { return BTreeMap::new() };
        plan.voters.iter().chain(&plan.instances).map(|placed| (placed.node, placed.addresses.clone())).collect()
    }

    /// The genesis, once everybody granted and stored.
    pub(super) fn genesis(&self, mesh: MeshId, founded: Timestamp) -> Option<CellGenesis> {
        let Goal::Deploy { tenant, successions, release } = &self.goal else { return None };
        let Stage::Storing { plan: Some(plan), grants, receipts, .. } = &self.stage else { return None };
        let rules = self.rules(grants.values().flatten());
        let mut known = Credentials::default();
        // What one founder shows of the charter, the next need not show again.
        let mut introduced = |placed: &placement::Placed| {
            let credentials =
                self.credentials.get(&placed.standing.operator).filter(|_| rules >= RULES_OF_CREDENTIALS)?;
            let shown = credentials.clone().without(&known);
            known = known.with(&shown);
            (shown != Credentials::default()).then(|| Box::new(shown))
        };
        let mut founder = |(at, placed): (usize, &placement::Placed), role: Role| {
            let of_role = |grant: &&Signed<Grant>| grant.open().is_ok_and(|grant| grant.role == role);
            let grant = grants.get(&placed.node)?.iter().find(of_role)?.clone();
            let number = u64::try_from(at).ok()? + 1;
            let candidate = Candidate { credentials: introduced(placed), ..placed.candidate.clone() };
            Some(Founder { number, candidate, grant, why: placed.why.clone() })
        };
        Some(CellGenesis {
            mesh,
            tenant: tenant.clone(),
            release: release.clone(),
            voters: plan.voters.iter().enumerate().map(|one| founder(one, Role::Vote)).collect::<Option<_>>()?,
            instances: plan
                .instances
                .iter()
                .enumerate()
                .map(|one| founder(one, Role::Instance))
                .collect::<Option<_>>()?,
            receipts: receipts.clone(),
            founded,
            round_trip: ROUND_TRIP_ASSUMED,
            rules,
            successions: (!successions.is_empty()).then(|| successions.clone()),
        })
    }
}

/// Whether a release is signed by the key that is its tenant's now, as far as is known here.
fn speaks(
    keyring: &Keyring,
    tenant: &Signed<Genesis>,
    successions: &[Endorsed<Succession>],
    release: &Signed<TenantCommand>,
) -> Result<(), String> {
    let genesis = tenant.open().map_err(|error| error.to_string())?;
    let descent =
        Lineage { genesis, successions: successions.to_vec() }.descent().map_err(|error| error.to_string())?;
    if keyring.speaks_for(&descent, release.key()) {
        return Ok(());
    }
    Err("the release is not signed by the tenant's current key: deploy with the current key file".to_owned())
}

/// A lost instance goes to its successor. A copy belongs beside the instance that runs under its law: in a cut that one
/// can read from no other node.
fn first_choice(goal: &Goal) -> Option<NodeId> {
    let Goal::Seek { description, need, brief } = goal else { return None };
    if *need == Need::instance() {
        return super::room::successor_to_ask(description, &brief.unlinked);
    }
    let law = need.law.filter(|_| need.role == Seeking::Copy)?;
    let mut hosts = description.leases.iter().filter(|lease| lease.jurisdiction == law).map(|lease| lease.node);
    hosts.find(|host| description.members.iter().all(|member| member.node != *host))
}

/// What a living cell has already.
fn current_of(description: &Description, brief: &Brief) -> Vec<Current> {
    let members = description.members.iter().filter(|member| Some(member.replica) != brief.came_for);
    let members = members.map(|member| Current {
        role: if member.votes { Role::Vote } else { Role::Learn },
        number: member.replica.0,
        node: member.node,
        standing: VoterPlace {
            operator: member.operator,
            site: member.site.clone(),
            jurisdiction: member.jurisdiction,
        },
        price_per_hour: brief.replica_prices.get(&member.replica).copied().unwrap_or(0),
    });
    let leases = description.leases.iter().map(|lease| Current {
        role: Role::Instance,
        number: lease.instance.number,
        node: lease.node,
        standing: VoterPlace { operator: lease.operator, site: lease.site.clone(), jurisdiction: lease.jurisdiction },
        price_per_hour: brief.instance_prices.get(&lease.instance.number).copied().unwrap_or(0),
    });
    members.chain(leases).collect()
}
