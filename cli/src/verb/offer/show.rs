//! `bocage offer show`: what a node offers, and how much of it is used.
use bocage_node::{control::api::Offer, settings::Bandwidth};
use clap::Args;

use super::{Whose, shown};
use crate::{control::Control, failure::Failure, invocation::Invocation};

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
}

impl Offered {
    pub(super) async fn read(control: &Control) -> Result<Option<Self>, Failure> {
        // An older node lacks the route, and limits nothing.
        let bandwidth_bytes_per_second = control.probe("/v1/offer/bandwidth").await.flatten();
        Ok(control.status().await?.offer.map(|offer| Self { offer, bandwidth_bytes_per_second }))
    }

    pub(super) fn limit(&self) -> Option<Bandwidth> {
        self.bandwidth_bytes_per_second.map(|it| Some(it).into())
    }

    fn text(&self) -> String {
        format!("{}\nbandwidth per app: {}\n", shown(&self.offer), self.limit().unwrap_or_default())
    }
}
