//! Makes a new app, or a local directory, from an export file, a backup or another app.

mod source;
mod mesh;
mod tiers;
mod in_place;
pub mod operation;
mod placement;
mod shared;
mod stores;
mod scratch;
pub mod directory;

use bocage_protocol::id::CellId;

use crate::{control::Control, deployment::Live, failure::Failure, tenant::Tenant};

pub use self::{
    in_place::InPlace,
    mesh::{into_mesh, into_mesh_with},
    placement::Placement,
    source::{Source, extras},
};

/// Copies a live or deleted app to a new one. `at_ms` chooses the time of its volumes.
pub async fn copy(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    name: &str,
    at_ms: Option<u64>,
    placement: &Placement,
) -> Result<Live, Failure> {
    let source = Box::pin(Source::of_app(control, tenant, cell, at_ms)).await?;
    into_mesh(control, tenant, &source, Some(name), placement).await
}
