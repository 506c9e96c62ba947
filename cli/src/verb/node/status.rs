//! `bocage node status`: what a node knows of itself and its mesh.
use std::fmt::Write as _;

use bocage_api::{
    node::{Node, Trust},
    time::wall,
};
use bocage_client::{failure::Failure, invocation::Invocation, whose::Whose};
use clap::Args;

use crate::{
    say::{self, Results as _},
    verb::{
        node::{init::peer_suffix, pause},
        offer,
    },
};

/// A certificate that ends sooner is worth a warning.
const WARN_MS: i128 = 60 * 86_400_000;

#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    whose: Whose,
}

impl Status {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let control = self.whose.control(at)?;
        let status = control.status().await?;
        let pause = pause::notice(&control).await;
        at.say.result(&status, |node| shown(node, &pause));
        Ok(())
    }
}

fn shown(node: &Node, pause: &str) -> String {
    let Node { operator, jurisdiction, site, known_nodes, records, cells, resting, leases, .. } = node;
    let mut text = format!("{}  {operator}, {jurisdiction}, {site}\n", say::bold(&say::short(&node.node_id)));
    let _ = writeln!(text, "id    {}\nmesh  {}, zone {}", node.node_id, node.mesh, node.zone);
    let peer = node.node_id.parse().map(peer_suffix).unwrap_or_default();
    for address in &node.addresses {
        let _ = writeln!(text, "addr  {address}{peer}");
    }
    let _ = writeln!(
        text,
        "knows {} in its jurisdiction, {}",
        say::counted(*known_nodes, "node"),
        say::counted(*records, "record")
    );
    let asleep = if *resting > 0 { format!(" ({resting} unloaded, on disk only)") } else { String::new() };
    let _ = writeln!(text, "hosts {}{asleep}, {}", say::counted(*cells, "replica"), say::counted(*leases, "lease"));
    text.push_str(pause);
    if node.draining_since_ms.is_some() {
        text.push_str("draining: not accepting new voters or leases. Check progress: bocage node drain\n");
    }
    if let Some(fault) = &node.disk_fault {
        let what =
            format!("disk failure: {fault}. The node acknowledges no writes until you repair the disk and restart it");
        let _ = writeln!(text, "{}", say::red(&what));
    }
    if node.clock_off_ms.unsigned_abs() > 1_000 {
        let _ = writeln!(text, "{}", say::red(&format!("clock offset from peers: {} ms", node.clock_off_ms)));
    }
    text.push_str(&keys(&node.keys));
    text.push_str("\npeers\n");
    text.push_str(&say::table(
        ["NODE", "OPERATOR", "JURISDICTION", "SITE", "ROUND TRIP", "WIRE"],
        node.peers.iter().map(|peer| {
            let trip = match peer.round_trip_us {
                0 => "?".to_owned(),
                us => format!("{}.{:03} ms", us / 1_000, us % 1_000),
            };
            let short = say::short(&peer.node_id);
            [short, peer.operator.clone(), peer.jurisdiction.clone(), peer.site.clone(), trip, peer.wire.to_string()]
        }),
    ));
    match &node.offer {
        Some(offer) => {
            let _ = write!(text, "\noffer\n{}", offer::shown(offer));
        }
        None => text.push_str("\nThis node has no offer.\n"),
    }
    text
}

/// What is to be done about keys, and how old they are.
fn keys(keys: &Trust) -> String {
    let mut text = String::new();
    let left_ms = i128::from(keys.certificate_expires_ms) - i128::from(wall().0);
    let days = left_ms / 86_400_000;
    let _ = writeln!(text, "keys  operator key serial {}, certificate valid for {days} days", keys.serial);
    if left_ms < WARN_MS {
        let what = format!("the certificate expires in {days} days: bocage node renew --operator-key FILE");
        let _ = writeln!(text, "{}", say::red(&what));
    }
    if let Some(why) = &keys.void {
        let _ = writeln!(text, "{}", say::red(&format!("the certificate is no longer valid: {why}")));
    }
    if let Some(addresses) = &keys.double {
        let what = format!(
            "another process at {} is using this node's key: stop one of them and recreate it with `bocage node init`",
            addresses.join(", ")
        );
        let _ = writeln!(text, "{}", say::red(&what));
    }
    for one in &keys.contradicted {
        let of = one.operator.as_ref().map(|name| format!(" of {name}")).unwrap_or_default();
        let bar = if one.barred { "barred from new voters and leases" } else { "resolved by its operator" };
        let what = format!("node {}{of} signed conflicting statements (equivocation): {bar}", say::short(&one.node_id));
        let _ = writeln!(text, "{}", if one.barred { say::red(&what) } else { what });
    }
    text
}
