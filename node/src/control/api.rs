//! What the control API says, in JSON: the names are promises. Fields are only ever added.

pub use bocage_api::{
    app::{
        App, AppStatus, Applied, Cell, CronJob, Deployed, Founding, Instance, Keys, Release, Replica, Scaling, Sealed,
        Value, cell, grade,
    },
    node::{Away, Contradicted, Lineage, Node, Offer, Peer, Ruling, Trust},
    plan::{Placed, Plan, Rejected},
    problem::Problem,
};
