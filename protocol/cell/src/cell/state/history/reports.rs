//! Applies nodes' observations, and their endorsements of new voters.

use std::time::Duration;

use bocage_base::{
    id::NodeId,
    refusal::{Code, Refusal},
};
use bocage_membership::identity::Signed;
use minicbor::{Decode, Encode};

use crate::cell::{
    HostReport, Outcome,
    history::{Change, Handover, Note, roster},
    state::{Effects, State, leases::cut, no},
};

/// Changes of voters since the tenant's last claim. Beyond it, evidence needs a new claim, which every deploy makes.
pub const HANDOVERS_MAX: usize = 128;
/// The encoding of an endorsement of five voters, with room to spare.
const ENDORSEMENT_BYTES_MAX: usize = 384;
/// A note that repeats within this time is recorded once.
pub(super) const REPEAT: Duration = Duration::from_mins(1);
/// The same for certificates, which are retried for days.
const CERTIFICATE_REPEAT: Duration = Duration::from_hours(24);

/// Leads from the nodes that the tenant claimed to the present voters.
#[derive(Clone, Debug, Default, Encode, Decode)]
pub(super) struct Chain {
    #[n(0)]
    claimed: Vec<NodeId>,
    #[n(1)]
    pub(super) handovers: Vec<Handover>,
    /// The present voters, and their endorsements while those are short of a majority.
    #[n(2)]
    next: Handover,
}

impl Chain {
    pub(super) fn follow(&mut self, state: &State) {
        let Some(claim) = state.authority.as_ref().and_then(|it| it.claim.open().ok()) else { return };
        let (claimed, voters) = (roster(claim.nodes), roster(state.members.voters().map(|it| it.node)));
        if claimed != self.claimed || claimed == voters {
            *self = Self { claimed, ..Self::default() };
        }
        if voters != self.next.voters {
            self.next = Handover { voters, endorsements: Vec::new() };
        }
    }

    fn trusted(&self) -> &[NodeId] {
        self.handovers.last().map_or(&self.claimed[..], |it| &it.voters[..])
    }

    pub(super) fn endorsers(&self) -> Vec<NodeId> {
        if self.next.voters == self.trusted() || self.handovers.len() >= HANDOVERS_MAX {
            return Vec::new();
        }
        let is_missing = |node: &NodeId| self.next.endorsements.iter().all(|it| it.key().0 != node.0);
        self.trusted().iter().copied().filter(is_missing).collect()
    }
}

impl State {
    pub(in crate::cell::state) fn endorse(
        &mut self,
        voters: &[NodeId],
        signed: &Signed<HostReport>,
    ) -> Result<Effects, Refusal> {
        let chain = &mut self.history.as_mut().ok_or_else(not_recorded)?.chain;
        let is_wanted = chain.next.voters == voters && chain.endorsers().contains(&NodeId(signed.key().0));
        if !is_wanted || signed.envelope().payload.len() > ENDORSEMENT_BYTES_MAX {
            return Err(no(Code::Conflict, "the app does not need this endorsement"));
        }
        chain.next.endorsements.push(signed.clone());
        if chain.next.endorsements.len() > chain.trusted().len() / 2 {
            chain.handovers.push(std::mem::take(&mut chain.next));
        }
        Ok(Effects::head(Outcome::Done))
    }

    pub(in crate::cell::state) fn observe(
        &mut self,
        by: NodeId,
        node: NodeId,
        is_reachable: bool,
    ) -> Result<Effects, Refusal> {
        if self.members.voters().all(|voter| voter.node != by) {
            return Err(no(Code::Unauthorised, "only a voter can report an outage"));
        }
        let at = self.location_of(node).ok_or_else(|| no(Code::NotFound, "the node does not host this app"))?;
        let mut history = self.history.take().ok_or_else(not_recorded)?;
        let head_changed = history.set_reachable(self, at, is_reachable);
        self.history = Some(history);
        Ok(Effects { outcome: Outcome::Done, head_changed })
    }

    pub(in crate::cell::state) fn note(&mut self, by: NodeId, note: Note) -> Result<Effects, Refusal> {
        let (note, window) = match note {
            Note::Crashed { service, error } => {
                (Note::Crashed { service: service.map(cut), error: cut(error) }, REPEAT)
            }
            Note::JobFailed { job, error } => (Note::JobFailed { job: cut(job), error: cut(error) }, REPEAT),
            Note::CertificateIssued { hostname, expires } => {
                (Note::CertificateIssued { hostname: cut(hostname), expires }, CERTIFICATE_REPEAT)
            }
            Note::CertificateFailed { hostname, error } => {
                (Note::CertificateFailed { hostname: cut(hostname), error: cut(error) }, CERTIFICATE_REPEAT)
            }
        };
        let (now, by) = (self.time, self.location_of(by).ok_or_else(not_recorded)?);
        let history = self.history.as_mut().ok_or_else(not_recorded)?;
        let mut recent = history.events.iter().filter(|event| now.since(event.time) < window);
        if recent.any(|event| matches!(&event.change, Change::Noted { note: earlier, .. } if *earlier == note)) {
            return Ok(Effects::quiet(Outcome::Done));
        }
        history.push(now, Change::Noted { by, note });
        Ok(Effects::head(Outcome::Done))
    }
}

fn not_recorded() -> Refusal {
    no(Code::Invalid, "the app has no timeline")
}
