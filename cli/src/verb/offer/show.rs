//! `bocage offer show`: what a node offers, and how much of it is used.
use std::fmt::Write as _;

use bocage_api::{bandwidth::Bandwidth, node::Offer};
use bocage_client::{control::Control, failure::Failure, invocation::Invocation, whose::Whose};
use bocage_node::internal::Booking;
use clap::Args;

use super::shown;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Show {
    #[command(flatten)]
    whose: Whose,
}

impl Show {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let offer = Offered::read(&self.whose.control(at)?).await?;
        at.say.result(&offer, |offer| offer.as_ref().map(Offered::text).unwrap_or_default());
        if offer.is_none() {
            at.say.step("This node has no offer. Set one: bocage offer set --cpu 2 --memory 2GiB --disk 20GiB");
        }
        Ok(())
    }
}

#[derive(serde::Serialize)]
pub(super) struct Offered {
    #[serde(flatten)]
    offer: Offer,
    bandwidth_bytes_per_second: Option<u64>,
    #[serde(flatten)]
    booking: Option<Booking>,
}

impl Offered {
    pub(super) async fn read(control: &Control) -> Result<Option<Self>, Failure> {
        // An older node lacks the route, and limits nothing.
        let bandwidth_bytes_per_second = control.probe("/v1/offer/bandwidth").await.flatten();
        let booking = control.probe("/v1/offer/reserve").await;
        Ok(control.status().await?.offer.map(|offer| Self { offer, bandwidth_bytes_per_second, booking }))
    }

    pub(super) fn limit(&self) -> Option<Bandwidth> {
        self.bandwidth_bytes_per_second.map(|it| Some(it).into())
    }

    /// A warning if the offer is smaller than what is booked.
    pub(super) fn shortfall(&self) -> Option<&'static str> {
        let (offer, booking) = (&self.offer, self.booking.as_ref()?);
        let is_short = offer.memory_bytes < offer.memory_bytes_used + booking.memory_bytes_reserved
            || offer.disk_bytes < offer.disk_bytes_used + booking.disk_bytes_reserved;
        is_short.then_some(
            "the offer is less than this node uses and reserves. Its apps keep running, but others may lose their room \
             to fail over. See: bocage offer show",
        )
    }

    fn text(&self) -> String {
        let reserve = self.booking.as_ref().map(|booking| self.reserve(booking)).unwrap_or_default();
        format!("{}{reserve}\nbandwidth per app: {}\n", shown(&self.offer), self.limit().unwrap_or_default())
    }

    fn reserve(&self, booking: &Booking) -> String {
        let offer = &self.offer;
        let left =
            |total: u64, used: u64, reserved: u64| say::in_bytes(total.saturating_sub(used).saturating_sub(reserved));
        let mut text = format!(
            "\nreserved for failovers: {} memory and {} disk, for {}\nleft for new work: {} memory and {} disk\n",
            say::in_bytes(booking.memory_bytes_reserved),
            say::in_bytes(booking.disk_bytes_reserved),
            say::counted(booking.apps_promised, "app"),
            left(offer.memory_bytes, offer.memory_bytes_used, booking.memory_bytes_reserved),
            left(offer.disk_bytes, offer.disk_bytes_used, booking.disk_bytes_reserved),
        );
        for (what, _) in booking.warnings() {
            let _ = writeln!(text, "{}: {what}", say::bold("warning"));
        }
        text
    }
}
