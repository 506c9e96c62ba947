//! Keeps the members' [data reports](crate::cell::data).

use bocage_base::{
    id::{NodeId, ReplicaId},
    refusal::Code,
};

use super::{RULES_OF_DATA, Refusal, State, leases::cut, no};
use crate::cell::{
    data::{Data, DataReport, DataState, FULL_PERCENT, Reported},
    history::Incident,
};

impl State {
    pub(super) fn take_data_report(&mut self, by: NodeId, mut sent: Data) -> Result<(), Refusal> {
        let own = self.replica_of(by).filter(|_| self.keeps_data()).and_then(|id| sent.members.remove_entry(&id));
        let (member, Reported { mut report, serial, .. }) =
            own.ok_or_else(|| no(Code::Unauthorised, "a node can only report on its own copy of the data"))?;
        if self.reported(member).is_some_and(|last| last.serial >= serial) {
            return Err(no(Code::Conflict, "this node has made a later report"));
        }
        (report.problem, report.snapshot_problem) = (report.problem.map(cut), report.snapshot_problem.map(cut));
        report.used_percent.retain(|name, _| self.policy.volumes.iter().any(|it| it.name == *name));
        report.object_bytes.take_if(|_| !self.guards_bucket());
        self.record_filling(&report);

        let (now, data) = (self.time, self.data.get_or_insert_default());
        data.base.take_if(|base| *base == by && report.position.map(|it| it.0) == data.epoch);
        let kept =
            data.members.entry(member).or_insert(Reported { changed: now, advanced: now, ..Reported::default() });
        if kept.report.state != report.state {
            kept.changed = now;
        }
        let progress = (report.position, report.copied_permille);
        let starts_over = kept.report.state == DataState::Current
            || (report.state == DataState::Copying && report.position.is_none() && kept.furthest.0.is_some());
        if starts_over || progress > kept.furthest {
            (kept.advanced, kept.furthest) = (now, progress);
        }
        (kept.report, kept.serial) = (report, serial);
        Ok(())
    }

    /// The first member to report that a volume is filling up, or full, makes the event.
    fn record_filling(&mut self, report: &DataReport) {
        for (volume, &percent) in &report.used_percent {
            let reports = self.data.iter().flat_map(|data| data.members.values());
            let known = reports.filter_map(|it| it.report.used_percent.get(volume)).max();
            if known.is_none_or(|known| *known < FULL_PERCENT && percent >= FULL_PERCENT) {
                self.record_incident(&Incident::VolumeFilling { volume: volume.clone(), percent });
            }
        }
    }

    /// Follows every change of the head, including a clock rollback.
    pub(super) fn follow_data(&mut self) {
        let Some(data) = &mut self.data else { return };
        data.members.retain(|id, _| self.members.iter().any(|member| member.replica == *id));
        for it in data.members.values_mut() {
            (it.changed, it.advanced) = (it.changed.min(self.time), it.advanced.min(self.time));
        }
    }

    /// For a description.
    pub(super) fn published_data(&self) -> Option<Data> {
        let data = self.keeps_data().then(|| self.data.as_deref().cloned().unwrap_or_default())?;
        Some(Data { last_lease: self.leases.last_number(), ..data })
    }

    /// Whether members report on their data.
    pub(in crate::cell) fn keeps_data(&self) -> bool {
        self.rules >= RULES_OF_DATA && (self.policy.has_volumes() || self.policy.is_bucket())
    }

    pub(in crate::cell) fn reported(&self, member: ReplicaId) -> Option<&Reported> {
        self.data.as_ref()?.members.get(&member)
    }

    /// Whether the member itself has reported that its copy is not current, which allows its replacement.
    pub(in crate::cell) fn lacks_data(&self, member: ReplicaId) -> bool {
        self.reported(member).is_some_and(|it| it.report.state != DataState::Current)
    }
}
