//! The rules for volumes from version 25 on: their recovery epoch, and what a release may change.

use bocage_base::refusal::Code;
use bocage_scheduling::placement::Policy;

use super::{Effects, RULES_OF_DATA, Refusal, State, no};
use crate::cell::{
    Outcome,
    data::{Data, DataState, VolumeRecovery, check_volume_size},
    history::Incident,
};

/// Room for a timestamp in milliseconds.
const EPOCHS_PER_LINE: u64 = 1 << 42;

impl State {
    /// In epoch 0 a quorum of the founders can start the group. Any later one needs all of them.
    pub(super) fn begin_volume_epochs(&mut self) {
        self.enter_volume_epoch(0);
    }

    /// After a recovery of the cell. Its survivor may not have heard of recoveries of the volumes alone, or of a rival
    /// recovery of the cell, so the epoch follows from the line's number and time.
    pub(super) fn restart_data(&mut self) {
        let made = self.which_line().recovered.map_or(0, |made| made.0 % EPOCHS_PER_LINE);
        self.enter_volume_epoch(self.line.saturating_mul(EPOCHS_PER_LINE).saturating_add(made));
    }

    fn enter_volume_epoch(&mut self, epoch: u64) {
        if self.keeps_data() {
            self.data = Some(Box::new(Data { epoch: Some(epoch), ..Data::default() }));
        }
    }

    pub(super) fn recover_volumes(&mut self, recovery: &VolumeRecovery) -> Result<Effects, Refusal> {
        let conflict = |detail| Err(no(Code::Conflict, detail));
        let epoch = self.data.as_ref().and_then(|it| it.epoch).unwrap_or(self.line);
        if !self.policy.has_volumes() || recovery.epoch != epoch {
            return conflict("the volumes have been recovered meanwhile: check `bocage status`");
        }
        let base = self.replica_of(recovery.base).and_then(|id| self.reported(id)).map(|it| &it.report);
        let Some(base) = base.filter(|it| it.position.is_some() && it.state != DataState::Failed) else {
            return conflict("that node has not reported a usable copy of the volumes: run `bocage recover` again");
        };
        let reports = self.members.voters().filter_map(|voter| self.reported(voter.replica));
        if base.has_leader || reports.filter(|it| !it.report.has_leader).count() <= self.members.voters().count() / 2 {
            return conflict("the volumes have a quorum, or had one seconds ago: wait, or check `bocage status`");
        }
        self.record_incident(&Incident::VolumesRecovered { complete_until: base.current_at });
        let data = self.data.get_or_insert_default();
        (data.epoch, data.base) = (Some(epoch.saturating_add(1)), Some(recovery.base));
        self.leases.end_all();
        Ok(Effects::head(Outcome::Done))
    }

    pub(super) fn check_volume_size(&self, policy: &Policy, before: Option<&Policy>) -> Result<(), Refusal> {
        if self.rules < RULES_OF_DATA { Ok(()) } else { check_volume_size(policy, before) }
    }

    /// A rollback has no receipts, so it cannot claim more space than the voters have reserved.
    pub(super) fn check_rolled_back_volumes(&self, policy: &Policy) -> Result<(), Refusal> {
        let size = |name| self.policy.volumes.iter().find(|it| it.name == name).map_or(0, |it| it.size_bytes);
        match policy.volumes.iter().find(|it| it.size_bytes > size(it.name.clone())) {
            Some(volume) if self.rules >= RULES_OF_DATA => Err(no(
                Code::Conflict,
                format!("volume {} was deleted after that release: deploy the release's source again", volume.name),
            )),
            _ => Ok(()),
        }
    }

    /// For a rollback, a revert or a token's release. Only a release under the tenant's own key lowers retention.
    pub(super) fn keep_retention(&self, policy: &mut Policy) {
        for volume in policy.volumes.iter_mut().filter(|_| self.rules >= RULES_OF_DATA) {
            let before = self.policy.volumes.iter().find(|it| it.name == volume.name);
            volume.snapshots = volume.snapshots.max(before.map_or(0, |it| it.snapshots));
        }
    }
}
