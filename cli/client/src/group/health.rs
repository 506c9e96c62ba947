//! Whether a group's parts fit together, and one health for all of them.

use bocage_api::{
    events::AppHealth,
    group_operations::{GroupOperationState, GroupOperationStatus},
};

use super::{Group, Member, Retained};
use crate::say;

/// From best to worst.
const STATES: [&str; 8] = ["idle", "healthy", "starting", "unknown", "degraded", "stopped", "deleted", "down"];

impl Group {
    /// Why the main app's deploy has not reached all parts.
    pub(crate) fn lag(&self) -> Option<String> {
        let record = self.main.record();
        if record.is_bridge {
            return Some(format!("{} has not switched to its new parts", self.main.name));
        }
        let behind = self.listed().find(|it| it.record().deploy != record.deploy);
        self.missing().or_else(|| behind.map(|it| format!("{} runs another deploy than {}", it.name, self.main.name)))
    }

    /// Whether a tier with a release command has begun a deploy that the main app does not have yet.
    pub(crate) fn is_tier_ahead(&self) -> bool {
        self.listed().any(|tier| self.is_ahead(tier.current()))
    }

    /// The tier whose release command or start has failed before the main app had that deploy.
    pub fn reverted_tier(&self) -> Option<&Member> {
        self.listed()
            .find(|tier| matches!(&tier.releases[..], [.., last, _] if last.was_reverted && self.is_ahead(last)))
    }

    fn is_ahead(&self, Retained { record, .. }: &Retained) -> bool {
        record.previous == Some(self.main.current().number)
            && self.main.releases.iter().all(|own| own.record.deploy != record.deploy)
    }

    /// What shows that a deploy or rollback is under way, or was interrupted.
    pub fn gap(&self) -> Option<String> {
        let surplus =
            self.tiers.iter().find(|it| !self.main.record().lists(&it.name) && !self.staged.contains(&it.name));
        self.lag().or_else(|| surplus.map(|it| format!("{} is left over", it.name)))
    }

    pub(crate) fn way_out(&self) -> String {
        let (name, record) = (&self.main.name, self.main.record());
        let has_earlier = record.previous.is_some_and(|previous| previous < self.main.current().number);
        if self.is_tier_ahead() || (has_earlier && self.lag().is_some()) {
            return format!("deploy its compose file again, or go back: bocage rollback {name}");
        }
        "deploy its compose file again".into()
    }

    /// The worst of its parts'. `tiers` has their names.
    pub fn health(&self, main: &AppHealth, tiers: &[(&str, &AppHealth)]) -> AppHealth {
        let new = |state: &str, summary| AppHealth { state: state.into(), summary };
        let record = self.main.record();
        let in_use = tiers.iter().filter(|it| record.lists(it.0) && !record.is_bridge);
        let mut all: Vec<_> = in_use.map(|(name, it)| new(&it.state, format!("{name}: {}", it.summary))).collect();
        all.extend(self.silent.iter().map(|(name, it)| new("unknown", format!("{name}: {}.", it.what))));
        let parts: Vec<_> = tiers.iter().map(|(name, it)| format!(" Its part {name} is {}.", it.state)).collect();
        all.push(new(&main.state, main.summary.clone() + &parts.concat()));
        let rank = |it: &AppHealth| STATES.iter().position(|state| *state == it.state);
        let operation = self.operation.as_ref().and_then(|operation| {
            Some(new(if operation.is_stalled { "degraded" } else { "starting" }, describe(operation)?))
        });
        let gap = self.gap().filter(|_| !self.awaits_data).map(|gap| {
            // A bridge serves what the app served before, which is nothing in a first deploy.
            let is_down = if record.is_bridge { record.previous.is_none() } else { self.missing().is_some() };
            let state = if is_down { "down" } else { "degraded" };
            new(state, format!("A deploy is incomplete: {gap}. Unless it is still running, {}", self.way_out()))
        });
        let worst = all.into_iter().max_by_key(rank).unwrap_or_default();
        match operation.or(gap) {
            Some(gap) if rank(&gap) < rank(&worst) => new(&worst.state, format!("{} {}", worst.summary, gap.summary)),
            gap => gap.unwrap_or(worst),
        }
    }

    fn missing(&self) -> Option<String> {
        let is_found = |name: &String| self.tier(name).is_some() || self.silent.iter().any(|it| it.0 == *name);
        let tier = self.main.record().tiers.iter().find(|it| !is_found(&it.app))?;
        Some(format!("no app runs {}", tier.services.join(", ")))
    }
}

/// A sentence for `status`. `None` once it has ended.
fn describe(operation: &GroupOperationStatus) -> Option<String> {
    let (kind, app) = (operation.kind, operation.app.as_ref()?);
    let error = operation.error.as_deref().unwrap_or_default();
    let text = match (operation.state, operation.step.zip(operation.steps)) {
        _ if operation.is_stalled => format!("A {kind} is waiting for {app}, which does not answer."),
        (GroupOperationState::Undoing, _) => format!("A {kind} is being undone in {app}: {error}."),
        (_, Some((step, steps))) => format!("A {kind} is under way in {app}, step {} of {steps}.", step + 1),
        _ => format!("A {kind} is under way."),
    };
    Some(say::printable(&text))
}
