//! A tenant's buckets, their keys, and the apps that they are attached to.

pub mod storage;
pub mod keys;
pub mod attach;
mod restore;
