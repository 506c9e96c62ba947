//! The size and price of a population's machines.
use bocage_protocol::{
    command::Terms,
    resources::{Price, Resources},
};

use super::{Population, Scenario, ScenarioError, source::Places};

/// Bounds `price`, `cores`, `memory_gib` and `disk_gib`.
const AMOUNT_MAX: f64 = 1_000_000.0;
const GIB: f64 = 1_073_741_824.0;

pub(super) const fn price() -> f64 {
    1.0
}

pub(super) const fn cores() -> f64 {
    16.0
}

pub(super) const fn memory_gib() -> f64 {
    32.0
}

pub(super) const fn disk_gib() -> f64 {
    1_024.0
}

/// The offer of a node whose population sets neither size nor price.
pub(crate) fn default_terms() -> Terms {
    terms(price(), cores(), memory_gib(), disk_gib())
}

fn terms(price: f64, cores: f64, memory_gib: f64, disk_gib: f64) -> Terms {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "amounts are validated")]
    let whole = |amount: f64| amount.round() as u64;
    Terms {
        total: Resources {
            cpu_millis: whole(cores * 1_000.0),
            memory_bytes: whole(memory_gib * GIB),
            disk_bytes: whole(disk_gib * GIB),
        },
        price: Price {
            currency: "EUR".parse().expect("EUR is a currency"),
            cpu_core_hour: whole(price * 1_000_000.0),
            memory_gib_hour: whole(price * 300_000.0),
            disk_gib_hour: whole(price * 5_000.0),
        },
    }
}

impl Population {
    /// The offer of each of its nodes.
    pub(crate) fn terms(&self) -> Terms {
        terms(self.price, self.cores, self.memory_gib, self.disk_gib)
    }
}

impl Scenario {
    pub(super) fn validate_machines(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        for (number, group) in self.population.iter().enumerate() {
            let amounts = [
                ("price", group.price, 0.0),
                ("cores", group.cores, 0.001),
                ("memory_gib", group.memory_gib, 0.001),
                ("disk_gib", group.disk_gib, 0.001),
            ];
            for (key, amount, least) in amounts {
                if !(least..=AMOUNT_MAX).contains(&amount) {
                    let what = format!("{key} = {amount}: it must be {least} to {AMOUNT_MAX}");
                    return Err(places.wrong(&format!("population.{number}.{key}"), what, None));
                }
            }
        }
        Ok(())
    }
}
