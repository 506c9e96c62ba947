//! Changes to a [group](crate::group): one part after another, and back again if one fails.

pub mod arrange;
pub mod deploy;
pub mod rollback;
pub mod secrets;
pub mod removal;
mod order;
mod undo;
