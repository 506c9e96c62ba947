//! Connects the claims registry to gossip, the disk and the charter.

use super::{HandOver, Node};
use crate::{
    claims::{self, Attestation, Publication},
    id::RequestId,
    identity::Signed,
    io::Output,
    membership,
    record::{Kind, Tier},
};

impl Node {
    pub(super) fn attest(&mut self, request: RequestId, claim: Signed<Attestation>, unlisted: bool) {
        let publication = Box::new(Publication::new(claim, &self.identity));
        self.hand(HandOver::Attestations(claims::Input::Submit { request, publication, unlisted }));
    }

    /// Also offers the records again: one may have arrived before the vote on its attestor or publisher.
    pub(super) fn update_trust(&mut self) {
        self.hand(HandOver::Attestations(claims::Input::Trust(self.roll.trust())));
        let records = self.membership.records().of_kind(Tier::Mesh, Kind::CLAIM);
        self.pending.extend(records.map(|record| HandOver::Attestations(claims::Input::Learned(record.clone()))));
    }

    pub(super) fn on_attestations(&mut self, output: claims::Output) {
        match output {
            claims::Output::Publish(draft) => self.hand(HandOver::Membership(membership::Input::Say(draft))),
            claims::Output::Persist { key, value } => self.keep(key, value),
            claims::Output::Changed(claims) => self.set_claims(claims),
            claims::Output::Submitted(request, Ok(())) => self.reply_once_kept(request),
            claims::Output::Submitted(request, Err(rejection)) => self.reply(request, Err(rejection.into())),
            claims::Output::Notice(notice) => self.outbox.push(Output::Notice(notice)),
        }
    }
}
