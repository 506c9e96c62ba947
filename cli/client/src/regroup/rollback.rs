//! Rolls a group back. A release of the main app stands for the releases that were deployed with it.

use bocage_api::app::{Applied, Release};

use super::{removal, undo::Snapshot};
use crate::{
    authority::Owned,
    deployment::{self, until_running},
    difference::{self, Difference},
    failure::{Exit, Failure},
    group::{Group, Member, Retained},
    restore::Placement,
};

enum Step<'a> {
    RollBack(&'a Member, u64),
    Revive(Member),
}

impl Group {
    /// Where a rollback leads by default. `before` is the main app's release before the one that it runs.
    pub fn way_back(&self, releases: &[Release], before: Option<u64>) -> Option<u64> {
        let current = releases.iter().find(|it| it.current)?;
        if self.is_tier_ahead() {
            return Some(current.number);
        }
        // An interrupted rollback is finished, not taken further.
        if current.rolled_back_to.is_some()
            && self.gap().is_some()
            && self.listed().all(|it| it.release_of(&self.main.record().deploy).is_some())
            && !self.main.record().is_bridge
        {
            return current
                .rolled_back_to
                .filter(|to| releases.iter().any(|it| it.number == *to))
                .or(Some(current.number));
        }
        let record = self.main.record();
        let earlier = self.main.releases.iter().rfind(|it| Some(it.number) <= before && !it.record.is_bridge);
        // The resize of a volume, for example, is a release of the main app alone.
        let is_own = |it: &&Retained| record.tiers.is_empty() || (it.record == *record && self.lag().is_none());
        earlier.filter(is_own).map(|it| it.number).or(record.previous)
    }

    /// Whether the main app's release before the current one never reached all parts.
    pub fn follows_failure(&self) -> bool {
        let [.., Retained { record, .. }, _] = &self.main.releases[..] else { return false };
        let mut tiers = record.tiers.iter().filter_map(|it| self.tier(&it.app));
        record.is_bridge || tiers.any(|it| it.release_of(&record.deploy).is_none())
    }

    /// What changed in the tiers with this release of the main app, and whether one of them did not start.
    pub fn tier_changes(&self, number: u64) -> (Vec<Difference>, bool) {
        let (mut changes, mut has_failed) = (Vec::new(), false);
        for tier in &self.tiers {
            let [old, new] = [1, 0].map(|back| {
                let main = self.main.releases.iter().find(|it| it.number + back == number)?;
                tier.releases.iter().find(|it| it.record.deploy == main.record.deploy)
            });
            has_failed |= new.is_some_and(|it| it.was_reverted);
            let own = old.zip(new).map(|(old, new)| difference::of_releases(&old.release, &new.release));
            for mut change in own.unwrap_or_default() {
                change.setting = format!("{} of {}", change.setting, tier.name);
                changes.push(change);
            }
        }
        (changes, has_failed)
    }

    pub async fn roll_back(&self, to: u64) -> Result<Applied, Failure> {
        let unusable = |why: String| {
            Failure::new(Exit::Conflict, "no-release", format!("cannot roll back to release {to}: {why}"))
                .next("choose another with --to, or deploy the earlier compose file")
        };
        let target = self.main.releases.iter().find(|it| it.number == to && !it.record.is_bridge);
        let record = &target.ok_or_else(|| unusable("it was only a step of a deploy".into()))?.record;
        let mut steps = Vec::new();
        for name in record.tiers.iter().map(|it| &it.app) {
            let step = match self.tier(name) {
                Some(tier) if tier.record().deploy == record.deploy => continue,
                Some(tier) => tier.release_of(&record.deploy).map(|it| Step::RollBack(tier, it.number)),
                None => self.revivable(name, &record.deploy).await?.map(Step::Revive),
            };
            steps.push(step.ok_or_else(|| unusable(format!("{name} has no working release from that deploy")))?);
        }
        let surplus = removal::surplus(Some(self), record)?;
        let snapshot = Snapshot::take(&self.main.app, Some(self)).await?;
        let all = async {
            let applied = self.main.roll_back(to).await?;
            for step in &steps {
                match step {
                    Step::RollBack(tier, to) => drop(tier.roll_back(*to).await?),
                    Step::Revive(tier) => tier.revive(&self.main, &Placement::default()).await?,
                }
            }
            Ok(applied)
        };
        match Box::pin(all).await {
            Ok(applied) => removal::retire(&surplus).await.map(|()| applied),
            Err(failure) => Err(snapshot.restore(&record.deploy, failure).await),
        }
    }
}

impl Member {
    async fn roll_back(&self, to: u64) -> Result<Applied, Failure> {
        let Owned { control, cell, .. } = &self.app;
        control.say.step(format!("returning {} to release {to}", self.name));
        let applied = deployment::roll_back(&self.app, to).await?;
        until_running(control, *cell, applied.number).await.map(|_| applied)
    }
}
