//! Computes one run of a sweep, here or on a worker without access to the scenario's files.
use std::{collections::BTreeMap, path::Path};

use bocage_protocol::node::Node;
use serde::{Deserialize, Serialize};

use super::{Manifest, Program, ResultsError, parquet};
use crate::{Options, Scenario, Variant};

/// A variant in a form that can be sent to another process of the same build.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    program: Program,
    variant: String,
    /// With includes, matrices and traces resolved.
    scenario: String,
    hashes: BTreeMap<String, String>,
}

impl Job {
    /// Serves for any seed of the variant.
    #[must_use]
    pub fn new(variant: &Variant) -> Self {
        let Variant { name, scenario, hashes } = variant;
        Self { program: Program::this(), variant: name.clone(), scenario: scenario.to_toml(), hashes: hashes.clone() }
    }

    /// Returns the run's Parquet file. Fails on another build, whose results could differ.
    pub fn run(self, seed: u64) -> Result<Vec<u8>, String> {
        let here = Program::this();
        if here != self.program {
            return Err(format!(
                "this worker has simulator build {:.12}, but the sweep has {:.12}: install the same build everywhere",
                here.hash, self.program.hash
            ));
        }
        let scenario = Scenario::parse(&self.scenario).map_err(|error| error.to_string())?;
        run(&Variant { name: self.variant, scenario, hashes: self.hashes }, seed).map_err(|error| error.to_string())
    }
}

pub(super) fn run(variant: &Variant, seed: u64) -> Result<Vec<u8>, ResultsError> {
    let measured = crate::measure::<Node>(&variant.scenario, seed, &Options::default());
    let (rows, left_out) = (measured.rows.len() as u64, measured.rows_left_out);
    let config = variant.scenario.to_toml();
    let manifest = Manifest::new(&measured.report, &variant.name, &config, variant.hashes.clone(), rows, left_out);
    parquet(&Path::new(&variant.name).join(format!("{seed}.parquet")), &manifest, &measured.rows)
}
