//! The disks of both followers of a database are nearly full, and the app then writes as fast as it can.
//!
//! Its writes may be refused. `status` must then name the disks, and deleting the files must make it writable again.
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;

use super::{Operation, failure};
use crate::{
    pilot::{
        checks::{Property, truth},
        harness::{disks::Disk, retry},
        model::{App, Model},
        session::Session,
        workload::Kind,
    },
    random::Random,
};

/// Less than the flood writes, which is in turn less than the volume holds.
const BYTES_LEFT: u64 = 96 << 20;
/// Four writers of 40 MiB each. It prints their errors.
const FLOOD: &str = "for name in a b c d; do \
    dd if=/dev/urandom of=/data/flood-$name bs=1M count=40 conv=fsync status=none 2>&1 & done; wait";
const DELETE: &str = "rm -f /data/flood-*; echo room | dd of=/data/room conv=fsync status=none";
const DELETION_MAX: Duration = Duration::from_mins(1);

pub(super) struct FillFollowers;

#[async_trait(?Send)]
impl Operation for FillFollowers {
    fn name(&self) -> &'static str {
        "fill-followers"
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none() && model.of_kind(Kind::Sqlite).next().is_some()
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let name = random.choose(session.model.of_kind(Kind::Sqlite)).context("no database runs")?.name().to_owned();
        let writer = failure::host_of(session, &name).await?;
        let statuses = session.statuses().await?;
        let followers: Vec<_> =
            statuses[&name].voters().filter(|voter| *voter != writer.operator).map(str::to_owned).collect();
        for (other, status) in &statuses {
            let is_full = |operator: &str| followers.iter().any(|follower| follower == operator);
            let lacks_room = status.hosts().any(is_full) || status.voters().filter(|voter| is_full(voter)).count() > 1;
            if lacks_room && session.model.app(other)?.project.kind.is_database() {
                failure::excuse(session, other)?;
            }
        }

        session.step.has_fault = true;
        for follower in &followers {
            Disk::Volumes.fill(session.cli(), &session.mesh.node(follower)?, BYTES_LEFT).await?;
        }
        flood_and_delete(session, session.model.app(&name)?, &followers).await?;
        for follower in &followers {
            Disk::Volumes.free(session.cli(), &session.mesh.node(follower)?).await?;
        }
        failure::end(session);
        Ok(())
    }
}

async fn flood_and_delete(session: &Session<'_>, app: &App, followers: &[String]) -> anyhow::Result<()> {
    let errors = session.exec(app, FLOOD).await.map_err(|error| {
        Property::Availability.violation(format!("{} did not survive full followers: {error:#}", app.name()))
    })?;
    if errors.contains("No space left") {
        truth::await_full_disks(session, app, followers).await?;
    } else if errors.is_empty() {
        session.cli().journal.comment("every write was accepted");
    } else {
        let message = format!("{} got another error than ENOSPC from full followers: {errors}", app.name());
        return Err(Property::Availability.violation(message).into());
    }
    let deleted = retry(DELETION_MAX * session.setup.slack, async || session.exec(app, DELETE).await).await;
    deleted.map(drop).map_err(|error| {
        let message = format!("{} cannot make room by deleting files: {error:#}", app.name());
        Property::Availability.violation(message).into()
    })
}
