//! `bocage doctor`: how a node reaches each peer, why not better, what to do; its clock, certificate and disk.
use std::{fmt::Write as _, process::ExitCode};

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
    whose::Whose,
};
use bocage_node::control::doctor::{Finding, FullHealth, Reached};
use clap::Args;

use crate::say::{self, Results as _};

/// Exits with status 1 if a problem prevents the node from working.
#[derive(Debug, Args)]
pub(crate) struct Doctor {
    #[command(flatten)]
    whose: Whose,
}

impl Doctor {
    pub(crate) async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let full = self.whose.control(at)?.get::<FullHealth>("/v1/doctor").await?;
        at.say.result(&full, shown);
        let problems = full.health.findings.iter().filter(|finding| finding.wrong).count();
        if problems > 0 {
            let what = format!("the node has {}", say::counted(problems, "problem"));
            return Err(Failure::explained(Exit::Failed, "unhealthy", what).next("see the findings on stdout"));
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn shown(FullHealth { health, public_tcp, .. }: &FullHealth) -> String {
    let mut text = format!("{}\n", say::bold(&say::short(&health.node_id)));
    let open = match health.openness.as_str() {
        "announced" => "at an address configured by the operator",
        "tested" => "yes, confirmed by peers",
        "closed" => "no, peers cannot dial it",
        "local" => "from this machine only",
        _ => "not tested yet",
    };
    let nat = match health.nat.as_str() {
        "none" => "none",
        "steady" => "endpoint-independent mapping (hole punching is possible)",
        "shifting" => "symmetric (hole punching is not possible)",
        _ => "unknown",
    };
    let _ = writeln!(text, "reachable    {open}\nnat          {nat}");
    for address in &health.announced {
        let _ = writeln!(text, "announces    {address}");
    }
    for relay in &health.relays {
        let _ = writeln!(text, "relayed by   {}", say::short(relay));
    }
    if let Some(relaying) = &health.relaying {
        let circuits = usize::try_from(relaying.circuits).unwrap_or_default();
        let _ = writeln!(
            text,
            "relaying     {}, {} transferred",
            say::counted(circuits, "circuit"),
            say::in_bytes(relaying.bytes)
        );
    }
    let _ = writeln!(text, "clock        {} ms offset from peers", health.clock_off_ms);
    let _ = writeln!(text, "certificate  expires {}", say::time(health.certificate_expires_ms));
    if let Some(free) = health.disk_free_bytes {
        let _ = writeln!(text, "disk         {} free", say::in_bytes(free));
    }
    let _ = writeln!(text, "runner       {}", health.runner.as_deref().unwrap_or("none (containers are off)"));
    let _ = writeln!(text, "public TCP   {}", public_tcp.as_deref().unwrap_or("off (bocage.toml has no [tcp])"));
    text.push_str("\npeers\n");
    text.push_str(&say::table(
        ["NODE", "OPERATOR", "JURISDICTION", "PATH", "ROUND TRIP", "CLOCK"],
        health.peers.iter().map(row),
    ));
    for peer in &health.peers {
        if let (Some(why), Some(advice)) = (&peer.why, &peer.advice) {
            let _ = write!(text, "\n{}  {why}\n          → {advice}\n", say::bold(&say::short(&peer.node_id)));
        }
    }
    text.push('\n');
    for Finding { wrong, what, advice } in &health.findings {
        let what = if *wrong { say::red(what) } else { what.clone() };
        let _ = writeln!(text, "{what}\n          → {advice}");
    }
    if health.findings.is_empty() {
        let _ = writeln!(text, "{}", say::green("no problems found"));
    }
    text
}

fn row(peer: &Reached) -> [String; 6] {
    let unknown = || "?".to_owned();
    let path = match &peer.relay {
        Some(relay) => format!("relayed by {}", say::short(relay)),
        None => peer.path.clone(),
    };
    [
        say::short(&peer.node_id),
        peer.operator.clone().unwrap_or_else(unknown),
        peer.jurisdiction.clone().unwrap_or_else(unknown),
        path,
        peer.round_trip_us.map_or_else(unknown, |us| format!("{}.{:03} ms", us / 1_000, us % 1_000)),
        peer.clock_off_ms.map_or_else(unknown, |ms| format!("{ms:+} ms")),
    ]
}
