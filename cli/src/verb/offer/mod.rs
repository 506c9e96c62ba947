//! `bocage offer`: what a node offers to the mesh, and at which price. The operator's key signs over TCP; the node's own
//! socket needs none.
pub(crate) mod set;
mod show;

use bocage_client::{failure::Failure, invocation::Invocation};
use clap::Subcommand;

use crate::say;

#[derive(Debug, Subcommand)]
pub(crate) enum Offer {
    /// Change a node's offered resources and prices
    Set(set::Set),
    /// Show a node's offer and current usage
    Show(show::Show),
}

impl Offer {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Set(set) => set.run(at).await,
            Self::Show(show) => show.run(at).await,
        }
    }
}

/// An offer as a table.
pub(crate) fn shown(offer: &bocage_api::node::Offer) -> String {
    let monthly = |micro: u64| {
        let cents = (u128::from(micro) * 730).div_ceil(1_000_000);
        format!("{}.{:02} {}", cents / 100, cents % 100, offer.currency)
    };
    let cores = |millis: u64| format!("{}.{:03} cores", millis / 1_000, millis % 1_000);
    say::table(
        ["", "OFFERED", "IN USE", "MONTHLY PRICE"],
        [
            [
                "cpu".to_owned(),
                cores(offer.cpu_millis),
                cores(offer.cpu_millis_used),
                format!("{} per core", monthly(offer.cpu_core_hour_micro)),
            ],
            [
                "memory".to_owned(),
                say::in_bytes(offer.memory_bytes),
                say::in_bytes(offer.memory_bytes_used),
                format!("{} per GiB", monthly(offer.memory_gib_hour_micro)),
            ],
            [
                "disk".to_owned(),
                say::in_bytes(offer.disk_bytes),
                say::in_bytes(offer.disk_bytes_used),
                format!("{} per GiB", monthly(offer.disk_gib_hour_micro)),
            ],
        ],
    )
}
