//! What must hold, one property per file. Each checker keeps its own memory, asks no node's opinion of another's, and
//! looks only at what changed.
pub(crate) mod agreement;
pub(crate) mod exactly_once;
pub(crate) mod fencing;
pub(crate) mod lines;
pub(crate) mod convergence;
pub(crate) mod no_panic;
pub(crate) mod eviction;
pub(crate) mod strangers;
pub(crate) mod roll;
pub(crate) mod blame;
pub(crate) mod attribution;
pub(crate) mod offers;
pub(crate) mod cut_contract;
pub(crate) mod residence;
pub(crate) mod converge;
pub(crate) mod stated;
pub(crate) mod controllers;
pub(crate) mod ports;
pub(crate) mod restores;
pub(crate) mod rollouts;
pub(crate) mod groups;
pub(crate) mod volumes;
pub(crate) mod reserves;
pub(crate) mod pauses;
