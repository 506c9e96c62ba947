//! Shares the disk and the links between tenants. One process does all volume I/O, so the kernel cannot.
mod rounds;
mod disk;
mod link;
mod window;

pub(crate) use self::{
    disk::{Share, Turn, Turns},
    link::{Class, Frame, Message, Outbox},
};

/// Each party gets an equal share of what several compete for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Party {
    /// A group whose daemon does not name the tenant counts as one, under its own id.
    Tenant([u8; 32]),
    /// All the replicas that are being copied to or from this node.
    Copies,
}
