//! `bocage offer set`: change what a node offers, now; and in its settings, where they are at hand, so that it stays so.
use std::path::Path;

use bocage_api::bandwidth::Bandwidth;
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes::explain_old_node,
    target::Target,
    whose::Whose,
};
use bocage_node::settings::OfferSettings;
use bocage_protocol::{
    quantity::{self, OfferPrice},
    resources::Currency,
};
use clap::Args;
use serde_json::{Value, json};

use super::show::Offered;
use crate::{
    quantity::euro,
    say::Results as _,
    verb::node::{edit, machine::Machine, make::modest},
};

/// Offer flags, shared with `node init`.
#[derive(Clone, Debug, Args)]
pub(crate) struct Terms {
    /// CPU cores to offer, such as 2 or 0.5
    #[arg(long, value_name = "CORES", value_parser = quantity::cpu)]
    pub(crate) cpu: Option<u64>,
    /// Memory to offer, such as 2GiB
    #[arg(long, value_name = "BYTES", value_parser = quantity::mebibytes)]
    pub(crate) memory: Option<u64>,
    /// Disk space to offer, such as 20GiB
    #[arg(long, value_name = "BYTES", value_parser = quantity::gibibytes)]
    pub(crate) disk: Option<u64>,
    /// Currency of the prices: an ISO 4217 code
    #[arg(long, value_name = "CODE", value_parser = quantity::currency)]
    pub(crate) currency: Option<Currency>,
    /// Monthly price per core, in cents
    #[arg(long, value_name = "CENTS")]
    pub(crate) cpu_price: Option<OfferPrice>,
    /// Monthly price per GiB of memory, in cents
    #[arg(long, value_name = "CENTS")]
    pub(crate) memory_price: Option<OfferPrice>,
    /// Monthly price per GiB of disk, in cents
    #[arg(long, value_name = "CENTS")]
    pub(crate) disk_price: Option<OfferPrice>,
}

#[derive(Debug, Args)]
pub(crate) struct Set {
    #[command(flatten)]
    whose: Whose,
    #[command(flatten)]
    terms: Terms,
    /// Rate at which each app may send and receive, such as 100Mbit/s, or `unlimited`
    #[arg(long, value_name = "RATE", conflicts_with = "nothing")]
    bandwidth: Option<Bandwidth>,
    /// Withdraw the offer; existing workloads keep running
    #[arg(long, conflicts_with_all = ["cpu", "memory", "disk", "currency", "cpu_price", "memory_price", "disk_price"])]
    nothing: bool,
    /// Allow the offer to exceed the machine's capacity
    #[arg(long)]
    overcommit: bool,
}

impl Terms {
    /// These terms, and `before` where nothing is said.
    pub(crate) fn over(&self, before: &OfferSettings) -> Result<OfferSettings, Failure> {
        let currency = self.currency.unwrap_or(before.currency);
        let price = |flag: &str, price: Option<OfferPrice>, before: u64| {
            price.map_or(Ok(before), |price| price.minor_units(currency)).map_err(|error| {
                Failure::new(Exit::Usage, "currency", format!("{flag}: {error}"))
                    .next("to change the offer's currency, pass --currency")
            })
        };
        Ok(OfferSettings {
            cpu_millis: self.cpu.unwrap_or(before.cpu_millis),
            memory_mib: self.memory.unwrap_or(before.memory_mib),
            disk_gib: self.disk.unwrap_or(before.disk_gib),
            currency,
            cpu_core_month: price("--cpu-price", self.cpu_price, before.cpu_core_month)?,
            memory_gib_month: price("--memory-price", self.memory_price, before.memory_gib_month)?,
            disk_gib_month: price("--disk-price", self.disk_price, before.disk_gib_month)?,
        })
    }

    /// Of an offer by these terms only the quantities that they say: whoever changes a price need not have them all free.
    fn raised(&self, offer: &OfferSettings) -> OfferSettings {
        OfferSettings {
            cpu_millis: self.cpu.map_or(0, |_| offer.cpu_millis),
            memory_mib: self.memory.map_or(0, |_| offer.memory_mib),
            disk_gib: self.disk.map_or(0, |_| offer.disk_gib),
            ..*offer
        }
    }

    /// Whether no flag says anything.
    pub(crate) fn is_empty(&self) -> bool {
        let Self { cpu, memory, disk, currency, cpu_price, memory_price, disk_price } = self;
        let quantities = cpu.is_none() && memory.is_none() && disk.is_none() && currency.is_none();
        quantities && cpu_price.is_none() && memory_price.is_none() && disk_price.is_none()
    }
}

impl Set {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        if self.terms.is_empty() && self.bandwidth.is_none() && !self.nothing {
            return Err(Failure::new(Exit::Usage, "nothing-to-set", "no change was specified")
                .next("pass a flag such as --memory 4GiB, or --nothing to withdraw the offer"));
        }
        let control = self.whose.control(at)?;
        let before = control.status().await?.offer;
        let offer =
            (!self.nothing).then(|| self.terms.over(&before.as_ref().map_or_else(nothing, settings))).transpose()?;
        let folder = match &control.target {
            Target::Unix(socket) => socket.parent().map(Path::to_owned),
            remote => self.whose.dir.clone().or_else(|| bocage_client::demos::folder_of(&remote.to_string())),
        };
        if let (Some(folder), Some(offer), false) = (&folder, &offer, self.overcommit) {
            Machine::here(folder).check(&self.terms.raised(offer)).map_err(|failure| {
                let less = failure.next.clone().unwrap_or_default();
                failure.next(format!("{less}, or add --overcommit"))
            })?;
        }
        if let Some(bandwidth) = self.bandwidth {
            control.put_json("/v1/offer/bandwidth", &bandwidth.bytes_per_second).await.map_err(explain_old_node)?;
        }
        control.put_json("/v1/offer", &offer.as_ref().map(asked)).await?;
        let kept = folder.as_ref().map(|folder| edit::offer(folder, offer.as_ref())).transpose()?;
        let offered = Offered::read(&control).await?;
        if let Some((folder, offered)) = folder.zip(offered.as_ref()) {
            // Also without the flag, because a limit outlasts a withdrawal, which removes the section.
            if let Some(rate) = self.bandwidth.or(offered.limit().filter(|_| before.is_none())) {
                edit::change(&folder, |it| it["offer"]["bandwidth"] = toml_edit::value(rate.to_string()))?;
            }
        }
        let said = match (offer.is_some(), kept.is_some()) {
            (true, true) => "Offer updated and saved to bocage.toml.",
            (true, false) => "Offer updated until the next restart. To keep it, edit bocage.toml on the node.",
            (false, true) => "Offer withdrawn and removed from bocage.toml. Existing workloads keep running.",
            (false, false) => "Offer withdrawn until a restart reloads bocage.toml. Existing workloads keep running.",
        };
        at.say.done(&offered, said);
        if let Some(shortfall) = offered.as_ref().and_then(Offered::shortfall) {
            crate::say::warning(shortfall);
        }
        Ok(())
    }
}

/// Nothing, at the prices that a new node has.
fn nothing() -> OfferSettings {
    OfferSettings { cpu_millis: 0, memory_mib: 0, disk_gib: 0, ..modest() }
}

/// An offer as a node tells it, in the units of settings.
fn settings(offer: &bocage_api::node::Offer) -> OfferSettings {
    let cents = |micro: u64| micro.saturating_mul(730).div_ceil(1_000_000);
    OfferSettings {
        cpu_millis: offer.cpu_millis,
        memory_mib: offer.memory_bytes >> 20,
        disk_gib: offer.disk_bytes >> 30,
        currency: offer.currency.parse().unwrap_or_else(|_| euro()),
        cpu_core_month: cents(offer.cpu_core_hour_micro),
        memory_gib_month: cents(offer.memory_gib_hour_micro),
        disk_gib_month: cents(offer.disk_gib_hour_micro),
    }
}

/// An offer as the control API wants it.
fn asked(offer: &OfferSettings) -> Value {
    let terms = offer.terms();
    json!({
        "cpu_millis": terms.total.cpu_millis,
        "memory_bytes": terms.total.memory_bytes,
        "disk_bytes": terms.total.disk_bytes,
        "currency": terms.price.currency,
        "cpu_core_hour_micro": terms.price.cpu_core_hour,
        "memory_gib_hour_micro": terms.price.memory_gib_hour,
        "disk_gib_hour_micro": terms.price.disk_gib_hour,
    })
}
