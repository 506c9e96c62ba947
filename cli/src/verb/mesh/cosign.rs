//! `bocage mesh cosign`: a second elector's yes on an invite, so that whoever comes with it waits for nobody.
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::identity::Signed;
use clap::Args;
use serde_json::json;

use super::invitation::Invitation;
use crate::{roll::Elector, say::Results as _, verb::node::bad_token};

#[derive(Debug, Args)]
pub(crate) struct Cosign {
    /// Invite created by another elector
    invite: String,
    #[command(flatten)]
    elector: Elector,
}

impl Cosign {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let Invitation { mut token, zone } = Invitation::parse(&self.invite).map_err(|error| bad_token(&error))?;
        let invite = token.usable(bocage_api::time::wall()).map_err(|error| bad_token(&error))?;
        let known = self.elector.known(at).await?;
        let key = self.elector.elector_key(&known)?;
        if invite.mesh != known.charter.mesh || invite.charter != known.charter.hash() {
            let what = "this invite is for another mesh or an outdated charter version";
            return Err(Failure::new(Exit::Conflict, "other-mesh", what).next("create a new one: bocage mesh invite"));
        }
        let signed = Signed::seal(&key.keys, &invite);
        if !token.invites.contains(signed.envelope()) {
            token.invites.push(signed.envelope().clone());
        }
        let (ballots, needed) = (token.invites.len(), known.charter.needed());
        let text = Invitation { token, zone }.text();
        at.say.step(format!(
            "The invite now has {ballots} of {needed} votes. Share this version instead of the original:"
        ));
        at.say.result(&json!({ "invite": text, "ballots": ballots, "needed": needed }), |_| format!("{text}\n"));
        Ok(())
    }
}
