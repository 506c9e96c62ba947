//! A node with many apps: running containers, or parked apps, of which a tenth are containers and the rest components.

use anyhow::ensure;
use tokio::time::{Instant, sleep};

use super::{
    CONSTANT, Cost, LINEAR,
    subject::{SETTLE, Subject, visit},
};
use crate::{client::Client, table::count};

const COMPONENT: &[u8] = include_bytes!("../../../examples/fixtures/hello/hello.wasm");
const REQUESTS: usize = 3_000;

pub(super) async fn measure(subject: &Subject, small: usize, parks: bool) -> anyhow::Result<[Vec<Cost>; 2]> {
    std::fs::write(subject.demo.home().join("hello.wasm"), COMPONENT)?;
    let mut apps = Apps { subject, parks, sample: small / 2, hosts: Vec::new() };
    Ok([apps.costs_at(small).await?, apps.costs_at(10 * small).await?])
}

struct Apps<'a> {
    subject: &'a Subject,
    parks: bool,
    /// The number of apps that an operation is averaged over.
    sample: usize,
    hosts: Vec<String>,
}

impl Apps<'_> {
    async fn costs_at(&mut self, size: usize) -> anyhow::Result<Vec<Cost>> {
        let (subject, ms_each) = (self.subject, 1e3 / count(self.sample));
        self.grow(size - self.sample)?;
        let deploys = subject.cpu_of(async { self.grow(size) }).await?;
        let [idle @ (.., idle_percent), memory] = subject.idle().await;
        let mut costs = vec![idle, memory, ("A further deploy, ms", CONSTANT, deploys * ms_each)];
        let newest = &self.hosts[size - self.sample..];
        if self.parks {
            costs.push(("A wake, ms", CONSTANT, subject.cpu_of(visit(&subject.node, newest)).await? * ms_each));
        }
        // Another node finds an app only if this one could publish its hostname.
        visit(&subject.demo.said.nodes[1], newest).await?;
        sleep(SETTLE).await;
        let began = Instant::now();
        let requests = subject.cpu_of(self.request()).await? - began.elapsed().as_secs_f64() * idle_percent / 100.0;
        costs.push(("A request beyond idle, µs", CONSTANT, requests * 1e6 / count(REQUESTS)));
        let awake = if self.parks { &self.hosts[..1] } else { &self.hosts };
        costs.push(("Restarting the daemon, s", LINEAR, subject.restart(&["node"], awake).await?));
        eprintln!("growth: {size} apps: {costs:.2?}");
        Ok(costs)
    }

    fn grow(&mut self, size: usize) -> anyhow::Result<()> {
        for number in self.hosts.len()..size {
            let kind =
                if self.parks && number % 10 != 5 { "component.path = 'hello.wasm'" } else { &self.subject.container };
            let scale = if self.parks { "min = 0, cooldown = '1s'" } else { "min = 1" };
            let lines = format!("{kind}\nscale = {{ {scale}, max = 1 }}");
            self.hosts.push(self.subject.deploy(&format!("app{number}"), &lines)?);
        }
        Ok(())
    }

    async fn request(&self) -> anyhow::Result<()> {
        let mut client = Client::new(&self.subject.node.edge, &self.hosts[0]);
        for _ in 0..REQUESTS {
            let status = client.get("/").await?.status();
            ensure!(status.is_success(), "a request failed with {status}");
        }
        Ok(())
    }
}
