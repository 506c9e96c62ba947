//! Scenarios in which only some parts of each node run, and what cannot be asked of them.
use std::collections::BTreeMap;

use bocage_protocol::record::CONTENT_BYTES_MAX;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Broadcast, Knobs, Scenario, ScenarioError, What, source::Places};

/// Each of a crowd remembers in one word which it has heard.
const BROADCASTS_MAX: u32 = 64;

/// All nodes of a jurisdiction know each other: with those that came and went, more would be more than a node keeps.
const FELLOWS_MAX: u64 = 10_000;

/// What runs of each node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Parts {
    /// The whole node.
    #[default]
    All,
    /// Membership, market and sponsor, so that there may be a hundred thousand nodes. Apps are planned, and not founded.
    GossipAndPlacement,
}

impl Scenario {
    /// Whether only some parts of each node run.
    #[must_use]
    pub fn is_a_crowd(&self) -> bool {
        self.broadcast.is_some() || self.parts != Parts::All
    }

    /// That a crowd can do what is asked of it.
    pub(super) fn validate_crowd(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        match (&self.broadcast, self.parts) {
            (None, Parts::All) => Ok(()),
            (Some(broadcast), Parts::All) => self.validate_broadcast(broadcast, places),
            (_, Parts::GossipAndPlacement) => self.validate_placement(places),
        }
    }

    /// Refuses the first key that is there, of these and of those that no crowd has.
    fn refuse(&self, by: &str, keys: &[(&str, bool)], places: &Places<'_>) -> Result<(), ScenarioError> {
        let of_all = [
            ("churn.model", self.churn.model.is_some()),
            ("cpu", !self.cpu.is_free()),
            ("knobs.dominance_cap_percent", self.knobs.dominance_cap_percent.is_some()),
            ("liar", !self.liar.is_empty()),
            ("sometimes", !self.sometimes.is_empty()),
            ("validate", self.validate.is_some()),
        ];
        let Some((key, _)) = keys.iter().chain(&of_all).find(|(_, is_there)| *is_there) else { return Ok(()) };
        let is_table = !key.contains(['.', '_']);
        let shown = if is_table { format!("[{key}]") } else { (*key).to_owned() };
        let what = format!("a scenario with {by} has no full nodes, so it can have no {shown}");
        Err(places.wrong(key, what, Some("remove one of them")))
    }

    fn validate_broadcast(&self, broadcast: &Broadcast, places: &Places<'_>) -> Result<(), ScenarioError> {
        let keys = [
            ("app", !self.app.is_empty()),
            ("churn", self.churn.replaced_per_mille > 0 || self.churn.crashed_per_mille > 0),
            ("fault", !self.fault.is_empty()),
        ];
        self.refuse("[broadcast]", &keys, places)?;
        for (number, group) in self.population.iter().enumerate() {
            self.refuse("[broadcast]", &[(&format!("population.{number}.at_home"), group.at_home)], places)?;
        }
        let Broadcast { count, size_bytes, dark_per_mille, .. } = *broadcast;
        if (1..=BROADCASTS_MAX).contains(&count) && size_bytes <= CONTENT_BYTES_MAX && dark_per_mille < 1_000 {
            return Ok(());
        }
        let what = format!(
            "count must be 1 to {BROADCASTS_MAX}, size_bytes at most {CONTENT_BYTES_MAX}, and dark_per_mille less than 1000"
        );
        Err(places.wrong("broadcast", what, None))
    }

    fn validate_placement(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        const BY: &str = "parts = \"gossip-and-placement\"";
        if self.broadcast.is_some() {
            let what = "[broadcast] already selects which parts run: overlay and broadcast".into();
            return Err(places.wrong("parts", what, Some("remove one of them")));
        }
        let keys = [
            ("absent_founders", self.absent_founders > 0),
            ("knobs.detector", self.knobs.detector != Knobs::default().detector),
            ("knobs.previous_wire_per_mille", self.knobs.previous_wire_per_mille > 0),
            ("workload.offer_changes_per_minute", self.workload.offer_changes_per_minute > 0),
        ];
        self.refuse(BY, &keys, places)?;
        let mut fellows = BTreeMap::<_, u64>::new();
        for (number, group) in self.population.iter().enumerate() {
            let [at_home, admitted, law] =
                ["at_home", "admitted", "jurisdiction"].map(|key| format!("population.{number}.{key}"));
            self.refuse(BY, &[(&at_home, group.at_home), (&admitted, !group.admitted)], places)?;
            let nodes = fellows.entry(group.jurisdiction).or_default();
            *nodes += u64::from(group.operators) * u64::from(group.nodes);
            if *nodes > FELLOWS_MAX {
                let what = format!("{nodes} nodes in {} would all have to know each other", group.jurisdiction);
                return Err(places.wrong(
                    &law,
                    what,
                    Some(&format!("put at most {FELLOWS_MAX} into one jurisdiction")),
                ));
            }
        }
        let befalls = |what| matches!(what, What::Crash | What::Power | What::Leave | What::Replace | What::Fire);
        let Some(fault) = self.fault.iter().find(|fault| !befalls(fault.get_ref().what)) else { return Ok(()) };
        let what = format!("the fault \"{}\" needs full nodes", fault.get_ref().what.name());
        let help = format!("with {BY} there are crash, power, leave, replace and fire");
        Err(places.source.mistake(fault.span(), what, Some(help)))
    }
}
