//! For Bocage's own crates. It may change in any release.

pub use crate::{
    address::{hostnames, locate},
    hazard::{Hazard, hazards},
    target::{bucket_and_key_id, with_credentials},
    write::continuing,
};
