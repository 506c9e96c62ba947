//! Commands that are killed at a random moment, and then repeated.
use std::time::Duration;

use crate::{
    pilot::harness::{
        cli::{Cli, Failure, Tenant},
        retry,
    },
    random::Random,
};

/// About as long as a command on a small database takes.
const DELAY_MS_MAX: u64 = 2_500;
/// The room of a deleted app is offered again within this time, unless reserves need it.
const ROOM_PATIENCE: Duration = Duration::from_secs(15);

pub(super) async fn kill(cli: &Cli, tenant: Tenant, arguments: &[&str], random: &mut Random) -> anyhow::Result<()> {
    // Most commands end in a fraction of the longest delay.
    let delay_ms = random.below(DELAY_MS_MAX) >> random.below(4);
    cli.tenant(tenant, arguments).kill_after(Duration::from_millis(delay_ms)).await
}

pub(super) async fn kill_and_repeat(
    cli: &Cli,
    tenant: Tenant,
    arguments: &[&str],
    random: &mut Random,
) -> anyhow::Result<()> {
    kill(cli, tenant, arguments, random).await?;
    cli.tenant(tenant, arguments).run().await.map(drop)
}

/// For a command that brings a deleted app back. Returns whether the booked mesh had room for it.
pub(super) async fn bring_back(
    cli: &Cli,
    tenant: Tenant,
    arguments: &[&str],
    random: &mut Random,
) -> anyhow::Result<bool> {
    kill(cli, tenant, arguments, random).await?;
    let repeat = async || match cli.tenant(tenant, arguments).run().await {
        Err(error) if Failure::has_code(&error, "unplaceable") => Err(error),
        result => Ok(result),
    };
    match retry(ROOM_PATIENCE, repeat).await {
        // The first command finished before it was killed.
        Ok(Err(error)) if Failure::has_code(&error, "exists") => Ok(true),
        Ok(result) => result.map(|_| true),
        Err(refusal) => {
            cli.journal.comment(format!("refused: {}", refusal.root_cause()));
            Ok(false)
        }
    }
}
