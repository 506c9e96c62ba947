//! Rolls a group back. A release of the main app stands for the releases that were deployed with it.

use bocage_api::app::{Applied, Release};
use bocage_protocol::{cell::TokenRole, internal::group_operation::Kind};

use crate::{
    difference::{self, Difference},
    failure::{Exit, Failure},
    group::{Group, Retained},
    regroup::plan::{Act, MAIN, Plan},
    restore::Placement,
};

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
        // A restored app's record still names a release of the app that it was copied from.
        let previous = record.previous.filter(|previous| *previous < current.number);
        earlier.filter(is_own).map(|it| it.number).or(previous)
    }

    /// Whether the main app's release before the current one never reached all parts.
    pub fn follows_failure(&self) -> bool {
        let [.., Retained { record, .. }, _] = &self.main.releases[..] else { return false };
        let mut tiers = record.tiers.iter().filter_map(|it| self.tier(&it.app));
        record.is_bridge || tiers.any(|it| it.release_of(&record.deploy).is_none())
    }

    /// Whether this release of the main app is only a bridge to the rest of its deploy.
    pub fn is_step(&self, number: u64) -> bool {
        self.main.releases.iter().any(|it| it.number == number && it.record.is_bridge)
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

    /// Unless it `waits`, it returns once the nodes have taken over.
    pub async fn roll_back(&self, to: u64, waits: bool) -> Result<Applied, Failure> {
        let unusable = |why: String| {
            Failure::new(Exit::Conflict, "no-release", format!("cannot roll back to release {to}: {why}"))
                .next("choose another with --to, or deploy the earlier compose file")
        };
        let target = self.main.releases.iter().find(|it| it.number == to && !it.record.is_bridge);
        let target = target.ok_or_else(|| unusable("it was only a step of a deploy".into()))?;
        let (record, mut plan) = (&target.record, Plan::of(Kind::Rollback, self).await?);
        plan.retire_others(self, record)?;
        plan.return_to(MAIN, target);
        for name in record.tiers.iter().map(|it| &it.app) {
            let lacking = || unusable(format!("{name} has no working release from that deploy"));
            match self.tier(name) {
                Some(tier) if tier.record().deploy == record.deploy => {}
                Some(tier) => {
                    let part = plan.include(tier).await?;
                    plan.return_to(part, tier.release_of(&record.deploy).ok_or_else(lacking)?);
                }
                None => {
                    let deleted = self.revivable(name, &record.deploy).await?.ok_or_else(lacking)?;
                    let secrets = self.main.secrets().await?;
                    Box::pin(plan.revive(&deleted, secrets.as_ref(), &Placement::default())).await?;
                }
            }
        }
        let changed = plan.run(waits).await?;
        Ok(Applied { index: changed.index, outcome: "released".into(), number: changed.revision.release })
    }
}

impl Plan {
    /// A restored app's first release has no instances, because it waited for its data. The part then keeps its scale.
    fn return_to(&mut self, index: usize, target: &Retained) {
        let part = &self.parts[index];
        let title = format!("returning {} to release {}", part.name, target.number);
        let scale = part.full().map(|full| (full.status.scale_min, full.status.scale_max));
        // A deployer's rollback keeps the scale anyway.
        let stops = target.release.policy.scale.max == 0 && part.tenant.role() != Some(TokenRole::Deployer);
        self.push(index, Some(title), Act::Rollback(target.number));
        if let Some((min, max)) = scale.filter(|(_, max)| stops && *max > 0) {
            self.push(index, None, Act::Scale(min, max));
        }
    }
}
