//! The real state of a volume's copies, which no node knows.

use bocage_protocol::internal::Successor;
use bocage_protocol::{
    cell::{Description, Member, data::DataState},
    id::CellId,
};

use crate::{check::volumes::Version, scenario::VolumeFaultKind, volume::Log, world::World};

impl World {
    /// Whether its operator lets the app start there.
    pub(super) fn is_willing(&self, app: u32, node: u32) -> bool {
        self.faults_at(node, VolumeFaultKind::Evict).all(|it| it.app != app)
            && self.hosts[node as usize].drained_until.is_none_or(|until| until <= self.at)
    }

    pub(super) fn is_volume_lost(&self, app: u32) -> bool {
        self.intact(app).next().is_none()
    }

    pub(in crate::world) fn has_lost_its_volume(&self, cell: CellId) -> bool {
        self.volume_app(cell).is_some_and(|app| self.is_volume_lost(app))
    }

    /// The whole copies under a runner and on a disk that work.
    pub(super) fn intact(&self, app: u32) -> impl Iterator<Item = (u32, &Log)> {
        let logs = self.volume(app).group.replicas.iter().filter_map(|(node, it)| Some((*node, it.log.as_ref()?)));
        logs.filter(|(node, _)| self.has_working_runner(*node) && !self.is_out(*node))
    }

    /// Whether the disks of a quorum of the group, and of a quorum of the cell, have survived.
    pub(super) fn has_quorums(&self, app: u32) -> bool {
        let volume = self.volume(app);
        let newest = self.intact(app).map(|(_, log)| log).max_by_key(|log| log.position());
        let (Some(log), Some(view)) = (newest, &volume.newest) else { return false };
        let copies = self.intact(app).map(|(node, _)| node).filter(|node| volume.group.is_member(log, *node));
        let seats = view.members.iter().filter(|it| self.holds_vote(view, it)).count();
        log.epoch == view.volume_epoch() && log.is_quorum(&copies.collect()) && seats > view.voters().count() / 2
    }

    pub(super) fn holds_vote(&self, view: &Description, member: &Member) -> bool {
        member.votes
            && !self.is_out(self.numbers[&member.node])
            && !self.checks.eviction.is_forfeit(view.cell, member.replica)
    }

    /// The cell's voters whose copies are current and count towards the group's quorum.
    pub(super) fn serving_voters(&self, app: u32, view: &Description) -> impl Iterator<Item = u32> {
        let voters = view.members.iter().filter(|it| self.holds_vote(view, it)).map(|it| self.numbers[&it.node]);
        voters.filter(move |node| self.is_responsive(*node) && self.replica_report(app, *node).is_in_service())
    }

    pub(super) fn is_current(&self, app: u32, node: u32) -> bool {
        self.is_responsive(node) && self.replica_report(app, node).state == DataState::Current
    }

    pub(super) fn version(&self, app: u32, node: u32) -> Option<Version> {
        self.volume(app).group.replicas.get(&node)?.log.as_ref().map(|log| (log.epoch, log.writes))
    }

    pub(super) fn explain_volume(&self, app: u32) -> String {
        let volume = self.volume(app);
        let cell = volume.newest.iter().map(|view| {
            let learners = self.numbered(view.members.iter().filter(|it| !it.votes).map(|it| it.node));
            let (voters, leases) = (self.numbered(view.voters()), self.numbered(view.leases.iter().map(|it| it.node)));
            let successor = self.numbered(Successor::of(view).map(|it| it.node));
            let epoch = view.volume_epoch();
            format!(
                "epoch {epoch}, voters {voters:?}, learners {learners:?}, lease {leases:?}, successor {successor:?}"
            )
        });
        let copies = volume.group.replicas.iter().map(|(node, replica)| {
            let state = if self.runs(*node) { self.replica_report(app, *node).state.name() } else { "down" };
            let log = replica.log.as_ref().map(|log| (log.epoch, log.voters().collect::<Vec<_>>()));
            let log = log.map(|(epoch, voters)| format!(" in epoch {epoch} of {voters:?}")).unwrap_or_default();
            format!("node {node} {state}{log}")
        });
        cell.chain(copies).collect::<Vec<_>>().join("; ")
    }
}
