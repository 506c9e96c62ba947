//! How much two looping guests slow down another app on their node, as a ratio within each run.
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::time::sleep;

use crate::{client::Client, demo::Bocage, table::Figure};

const SLOWDOWN_MAX: f64 = 3.0;
/// Shorter than the CPU limit that ends the loops.
const WINDOW: Duration = Duration::from_secs(3);
const EXERCISER: &[u8] = include_bytes!("../../examples/fixtures/exerciser/exerciser.wasm");

pub(crate) async fn measure(bocage: &Bocage, runs: usize) -> anyhow::Result<Vec<Figure>> {
    let demo = bocage.demo()?;
    // The demo has one node in DE, and it runs the guestbook too.
    let loops = demo.deploy_component("loops", EXERCISER, "place = { home = ['DE'], voters = 1 }")?;
    let (host, node) = (&loops.host, &loops.node);
    ensure!(demo.serving()?.contains(&node.node_id), "the guestbook does not run on {}", node.operator);

    let mut visitor = Client::new(&node.edge, &demo.said.app.host);
    let (mut alone, mut ratios) = (Vec::new(), Vec::new());
    for _ in 0..runs {
        let quiet = mean_ms(&mut visitor).await?;
        let endless = async || Client::new(&node.edge, host).get("/loop").await;
        let (beside, first, second) = tokio::join!(mean_ms(&mut visitor), endless(), endless());
        ensure!(first?.status() == 504 && second?.status() == 504, "a loop did not run into its CPU limit");
        alone.push(quiet);
        ratios.push(beside? / quiet);
    }
    Ok(vec![
        Figure::told("guestbook page: mean latency", "ms", alone),
        Figure::worst("the same beside two looping guests", "times", SLOWDOWN_MAX, ratios),
    ])
}

async fn mean_ms(client: &mut Client) -> anyhow::Result<f64> {
    let (began, mut total, mut requests) = (Instant::now(), Duration::ZERO, 0);
    while began.elapsed() < WINDOW {
        sleep(Duration::from_millis(20)).await;
        let sent = Instant::now();
        ensure!(client.get("/").await?.status().is_success(), "the guestbook failed");
        total += sent.elapsed();
        requests += 1;
    }
    Ok((total / requests).as_secs_f64() * 1e3)
}
