//! One tenant writes as fast as it can to a volume or to scratch space, and the other tenants' commits are timed.
use std::{
    ops::Range,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use async_trait::async_trait;
use tokio::time::sleep;

use super::{Operation, failure};
use crate::{
    pilot::{
        checks::availability::judge_slowdown,
        model::{App, Model},
        session::Session,
        settling::await_service,
        workload::Kind,
    },
    random::Random,
};

/// The length of the quiet, and of the noise.
const PHASE: Duration = Duration::from_secs(10);

pub(super) struct NoisyNeighbour;

#[async_trait(?Send)]
impl Operation for NoisyNeighbour {
    fn name(&self) -> &'static str {
        "noisy-neighbour"
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none() && model.of_kind(Kind::Sqlite).next().is_some()
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let noisy = random.choose(session.model.of_kind(Kind::Sqlite)).context("no database runs")?;
        let name = noisy.name().to_owned();
        let tenant = noisy.tenant;
        let file = if random.below(2) == 0 { "/data/noise" } else { "/tmp/noise" };

        let quiet_began = Instant::now();
        sleep(PHASE).await;
        let noise_began = Instant::now();
        // Tenants are protected from each other, and not from themselves.
        for app in session.model.apps.iter_mut().filter(|app| app.tenant == tenant) {
            app.is_excused = true;
        }
        session.exec(session.model.app(&name)?, &flood(file)).await?;
        let noise_ended = Instant::now();
        // Slow commits that are still under way count too.
        await_service(session).await;

        let victims: Vec<_> = session.model.databases().collect();
        let quiet = p95(&victims, &(quiet_began..noise_began)).context("no other tenant committed before the noise")?;
        let beside =
            p95(&victims, &(noise_began..noise_ended)).context("no other tenant committed during the noise")?;
        session
            .cli()
            .journal
            .comment(format!("the p95 of other tenants' commits went from {quiet:.0?} to {beside:.0?}"));
        session.step.violations.extend(judge_slowdown(quiet, beside, session.setup.slack));
        failure::end(session);
        Ok(())
    }
}

fn flood(file: &str) -> String {
    format!(
        "end=$(($(date +%s) + {})); while [ $(date +%s) -lt $end ]; do \
         dd if=/dev/urandom of={file} bs=1M count=16 conv=fsync,notrunc status=none; done; rm {file}",
        PHASE.as_secs()
    )
}

fn p95(apps: &[&App], window: &Range<Instant>) -> Option<Duration> {
    let mut latencies: Vec<_> = apps.iter().flat_map(|app| app.writer.record().history.latencies(window)).collect();
    latencies.sort_unstable();
    latencies.get(latencies.len() * 95 / 100).copied()
}
