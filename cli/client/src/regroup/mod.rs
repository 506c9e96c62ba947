//! Changes to a [group](crate::group). Each is a [`plan::Plan`], which the group's nodes finish or undo.

pub mod arrange;
pub mod deploy;
pub mod secrets;
pub mod removal;
pub mod operation;
pub(crate) mod plan;
mod order;
mod submit;
mod handover;
mod by_hand;
