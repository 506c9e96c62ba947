//! `bocage mesh invite`: an elector's yes to an operator whom he does not name. The node that is asked counts the uses; it
//! must run when the invite is used.
use std::time::Duration;

use bocage_api::time::wall;
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::{
    charter::{Invite as Statement, InviteId, Seat, Token},
    id::NodeId,
    identity::{Keypair, Signed},
    reach::address::{Scope, scope},
};
use clap::Args;
use serde_json::json;

use super::invitation::Invitation;
use crate::{
    roll::Elector,
    say::{self, Results as _},
    verb::node::{
        init::peer_suffix,
        make::{address, expand},
    },
};

/// An invite is valid so long at most: whoever finds an old one finds nothing.
const EXPIRES_MAX: Duration = Duration::from_hours(30 * 24);
/// Addresses in a token.
const ADDRESSES_MAX: usize = 8;

#[derive(Debug, Args)]
pub(crate) struct Invite {
    #[command(flatten)]
    elector: Elector,
    /// Validity period, such as 24h or 7d
    #[arg(long, default_value = "24h", value_name = "TIME", value_parser = bocage_protocol::quantity::duration)]
    expires: Duration,
    /// Number of operators that can use the invite
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    uses: u32,
    /// HOST:PORT or multiaddress for joining nodes (repeatable) [default: this node's announced addresses]
    #[arg(long, value_name = "ADDR", value_parser = address)]
    address: Vec<String>,
}

impl Invite {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let known = self.elector.known(at).await?;
        let key = self.elector.elector_key(&known)?;
        let status = known.control.status().await?;
        let witness = status.node_id.parse::<NodeId>().map_err(|error| {
            Failure::new(Exit::Failed, "other-version", format!("cannot parse the node's response: {error}"))
        })?;
        let addresses = if self.address.is_empty() { reachable(&status.addresses) } else { expand(&self.address) };
        let addresses: Vec<String> = addresses.into_iter().map(|address| with_peer(address, witness)).collect();
        if addresses.is_empty() {
            return Err(Failure::new(Exit::Usage, "address", "this node has no known reachable address")
                .next("pass --address HOST:PORT, or set listen.announce in bocage.toml"));
        }
        if self.address.is_empty() && addresses.iter().all(|address| scope(address) == Scope::Private) {
            say::warning(
                "the invite has only private addresses: for operators on other networks, pass --address HOST:PORT \
                 or set listen.announce",
            );
        }
        let (mut id, mut bearer) = ([0; 16], [0; 32]);
        getrandom::fill(&mut id).and_then(|()| getrandom::fill(&mut bearer)).map_err(|error| {
            Failure::new(Exit::Failed, "random", format!("cannot get random bytes from the operating system: {error}"))
        })?;
        let invite = Statement {
            mesh: known.charter.mesh,
            charter: known.charter.hash(),
            id: InviteId(id),
            bearer: Keypair::from_secret(&bearer).public(),
            witness,
            uses: self.uses,
            expires: wall() + self.expires.min(EXPIRES_MAX),
            made: wall(),
        };
        let signed = Signed::seal(&key.keys, &invite);
        let token = Token {
            founding: known.founding.clone(),
            invites: vec![signed.envelope().clone()],
            bearer,
            addresses: addresses.into_iter().take(ADDRESSES_MAX).collect(),
        };
        let text = Invitation { token, zone: Some(status.zone) }.text();
        let needed = known.charter.needed();
        let more = needed.saturating_sub(1);
        if more > 0 {
            let others: Vec<_> =
                known.charter.electorate.iter().filter(|it| it.key() != key.keys.public()).map(Seat::name).collect();
            at.say.step(format!(
                "Admission requires {needed} votes, and the invite includes yours. {more} more of {} must either \
                 cosign it before use (bocage mesh cosign INVITE) or vote afterwards (bocage operator admit NAME).",
                others.join(", ")
            ));
        }
        at.say.step(format!(
            "Valid for {} until {}. Anyone with the invite can use it. This node must be running when it is used.",
            say::counted(self.uses as usize, "operator"),
            say::time(invite.expires.0),
        ));
        at.say.result(
            &json!({ "invite": text, "expires_ms": invite.expires.0, "uses": self.uses, "ballots": 1, "needed": needed }),
            |_| format!("{text}\n"),
        );
        Ok(())
    }
}

/// What others can dial: not the addresses that only this machine or this link knows, unless there are no others.
fn reachable(addresses: &[String]) -> Vec<String> {
    let starts = ["/ip4/127.", "/ip6/::1/", "/ip6/fe80:", "/ip4/169.254."];
    let local = |address: &&String| starts.iter().any(|start| address.starts_with(start));
    let mut far: Vec<String> = addresses.iter().filter(|address| !local(address)).cloned().collect();
    if far.is_empty() {
        far = addresses.to_vec();
    }
    far
}

fn with_peer(address: String, node: NodeId) -> String {
    if bocage_node::transport::node_of_address(&address).is_some() { address } else { address + &peer_suffix(node) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_names_what_others_can_dial() {
        let address = |text: &str| text.to_owned();
        let all = [address("/ip4/127.0.0.1/udp/1/quic-v1"), address("/ip4/203.0.113.7/udp/1/quic-v1")];
        assert_eq!(reachable(&all), [all[1].clone()]);
        assert_eq!(
            reachable(&[address("/ip6/fe80::1/udp/1/quic-v1"), all[1].clone()]),
            [all[1].clone()],
            "of one link"
        );
        assert_eq!(reachable(&all[..1]), [all[0].clone()], "on one machine there is nothing else");
    }
}
