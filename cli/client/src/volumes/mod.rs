//! An app's volumes, through the replica that suits a command.

pub mod choice;
pub mod replica;
pub mod download;
mod trash;
