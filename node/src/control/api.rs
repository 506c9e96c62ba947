//! What the control API says, in JSON: the names are promises. Fields are only ever added.

pub use bocage_api::app::{
    App, AppStatus, Applied, Cell, CronJob, Deployed, Founding, Instance, Keys, Release, Replica, Scaling, Sealed,
    Value, cell, grade,
};

pub use bocage_api::plan::{Placed, Plan, Rejected};

pub use bocage_api::node::{Away, Contradicted, Lineage, Node, Offer, Peer, Ruling, Trust};

pub use bocage_api::problem::Problem;
