//! A cell: the raft group that holds an app's agreed state. It knows nothing of its node but inputs and outputs.
//!
//! Read in this order: what enters the log and what it answers (`command`), how a cell is born (`genesis`), what it says
//! of itself (`description`), who reads an app's secrets (`secrets`), how it goes on after its majority is lost (`recovery`), what replicas and callers say to each
//! other (`wire`).
mod command;
mod group;
mod repair;
mod query;
mod genesis;
mod description;
mod told;
mod hosting;
mod objection;
pub(crate) mod successor;
pub(crate) mod waits;
pub(crate) mod operation;
pub(crate) mod group_operation;
pub(crate) mod pause;
pub(crate) mod cache;
mod scaling;
mod authority;
mod token;
pub mod billing;
pub mod contract;
pub mod history;
pub mod rollout;
pub mod data;
pub mod deletion;
pub mod integrity;
mod header;
pub mod bucket;
pub mod shards;
mod secrets;
mod capture;
mod recovery;
mod wire;
mod io;
pub mod state;
mod replica;

pub use authority::{AppClaim, Authority, AuthorityAction, BindingProof, Delegation, ReleaseProof, VOUCHERS_MAX};
pub use capture::{CAPTURE_FORMAT, Capture, CapturedStore};
pub use command::{
    Command, DataBatch, Entry, InstanceState, Missed, Outcome, Release, Renewal, Served, SetBack, Support,
    TenantAction, TenantCommand, Workload, Write,
};
pub use description::{Description, LeaseInfo, Member, ReleaseInfo};
pub use genesis::{Candidate, CellGenesis, Founder, Grant, Receipt, Role};
pub use group::{DataGroup, GROUP_BATCHES_MAX, OVERWRITTEN};
pub use hosting::{Annotation, Eviction, HostAction, HostReport, Hosting};
pub use io::{Brief, CellConfig, Input, Need, Output, Seeking};
pub use objection::{Cause, OBJECTIONS_MAX, Objection, Objections, Placement};
pub use query::{Answer, Barrier, Query, Versioned};
pub use recovery::{
    Base, Carried, Holding, KeptLine, Line, RECOVERERS_MAX, RECOVERY_VALID_MAX, Recovered, Recovery, RecoveryPapers,
    Report,
};
pub use repair::{Evidence, Relief, Repair};
pub use replica::{Dormant, Kept, PIECE_BYTES_MAX, Replica, Slumber, Standing};
pub use replica::{MEMBER_ASKED, asks_who_leads, declined};
pub use scaling::{GrowthLimit, InstanceLoad, PARKED, Scaling};
pub use secrets::{Care, Custody, DataKey, Rewrap, Secrets, Wrapping};
pub use state::fixture;
pub use state::{Effects, Membership, REMOVAL_GRACE, State};
pub use token::{Token, TokenRole};
pub use told::{Folder, Told};
pub use wire::{Answered, Applied, Message, RaftMessage, Reached, SnapshotOffer};
