//! `bocage bucket retention`.

use bocage_api::buckets::POOL;
use bocage_client::{
    buckets::storage::Account,
    confirm::{self, Answer},
    control,
    failure::{Exit, Failure},
    old_nodes::explain_old_node,
};
use bocage_protocol::{
    cell::bucket::BucketRetention,
    time::{Timestamp, millis},
};
use clap::Args;
use serde_json::json;

use crate::{
    quantity::Time,
    say::{self, Results as _},
};

#[derive(Debug, Args)]
pub(crate) struct Retention {
    /// The bucket's name
    name: String,
    /// How long a snapshot is kept once the bucket has changed, up to 90d; 0s turns snapshots off
    period: Option<Time>,
    /// Delete all existing snapshots
    #[arg(long)]
    purge: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl Retention {
    pub(super) async fn run(self, account: Account<'_>) -> Result<(), Failure> {
        let (Account { control, tenant }, name) = (account, &self.name);
        let storage = account.bucket(name).await?;
        let known = control.octets(&format!("/v1/cells/{}/buckets/retention", storage.cell)).await;
        let old: BucketRetention = control::decode(&known.map_err(explain_old_node)?)?;
        let mut new = old;
        new.period = self.period.map_or(old.period, |it| it.0);
        if self.period.is_some() || self.purge {
            if storage.app != *name {
                let what = format!("{name} shares its snapshots with all buckets made with CreateBucket");
                return Err(Failure::new(Exit::Usage, "bucket", what)
                    .next(format!("change them together: bocage bucket retention {POOL}")));
            }
            if self.purge || new.period < old.period {
                self.confirm(new)?;
            }
            // Never the node's figure, with which it could have the tenant sign a purge.
            new.purged = if self.purge { bocage_api::time::wall() } else { Timestamp(0) };
            control.submit(storage.cell, &tenant.command(Some(storage.cell), new.action())).await?;
        }
        let purged = if self.purge { "Its replicas are deleting the existing snapshots.\n" } else { "" };
        control.say.result(&json!({ "bucket": name, "retention_ms": millis(new.period) }), |_| {
            format!("{name} keeps {}.\n{purged}", describe(new))
        });
        Ok(())
    }

    fn confirm(&self, new: BucketRetention) -> Result<(), Failure> {
        let which = if self.purge { "all" } else { "older" };
        let effect = format!("deletes {which} snapshots of {}, which then keeps {}", self.name, describe(new));
        let question = format!("This {effect}. Type the bucket's name to confirm: ");
        if self.yes || matches!(confirm::ask(&question, &self.name)?, Answer::Yes) {
            return Ok(());
        }
        Err(Failure::new(Exit::Usage, "unconfirmed", format!("this {effect}; nothing was changed"))
            .next("confirm with --yes"))
    }
}

fn describe(retention: BucketRetention) -> String {
    if retention.period.is_zero() {
        "no snapshots".into()
    } else {
        format!("snapshots for {}", say::duration(retention.period))
    }
}
