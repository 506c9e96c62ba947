//! What the two sides of placing say, the host and the sponsor, and who listens.
use super::{HandOver, Node, fetches::Fetcher};
use crate::{
    birth::{self, HostInput, HostOutput, SponsorInput, SponsorOutput},
    caller::{Owner, What},
    cell, cells,
    frame::Frame,
    id::NodeId,
    lease,
};

impl Node {
    /// A frame of placing, from another node or from this one: to the host if it asks, to the sponsor if it answers.
    pub(super) fn on_birth(&mut self, from: NodeId, message: birth::Message) {
        use birth::Message;
        match message {
            Message::Candidates { context, ask } => {
                self.send(from, Frame::Birth(Message::naming(context.request, self.name_candidates(&ask))));
            }
            Message::Grant { context, tenant, app: Some(ref app), .. }
                if let Err(taken) = self.router.is_unused(tenant, birth::Creation::read(app).app) =>
            {
                self.send(from, Frame::Birth(Message::Granted { request: context.request, result: Err(taken) }));
            }
            Message::Grant { .. } | Message::Store { .. } | Message::Found { .. } => {
                self.hand(HandOver::Host(HostInput::Received { from, message }));
            }
            Message::CandidatesFound { .. }
            | Message::Granted { .. }
            | Message::Stored { .. }
            | Message::Founded { .. } => {
                self.hand(HandOver::Sponsor(SponsorInput::Received { from, message }));
            }
        }
    }

    pub(super) fn on_host(&mut self, output: HostOutput) {
        match output {
            HostOutput::Send { to, message } => self.send(to, Frame::Birth(message)),
            HostOutput::Fetch { from, what } => self.fetch(Fetcher::Host(what), from, what.content, what.size_bytes),
            HostOutput::Hint(place) => self.hint(place.node, place.addresses),
            HostOutput::Open(genesis) => self.hand(HandOver::Cells(cells::Input::Found(genesis))),
            HostOutput::Confirm(cell) => self.hand(HandOver::Cells(cells::Input::Confirm(cell))),
            HostOutput::Host(description) => {
                let description = (*description).into();
                self.hand(HandOver::Leases(lease::Input::Described { description, local: false }));
            }
            HostOutput::Expect(cell) => self.hand(HandOver::Cells(cells::Input::Expect(cell))),
            HostOutput::Look(cell) => self.hand(HandOver::Leases(lease::Input::Granted(cell))),
        }
    }

    pub(super) fn on_sponsor(&mut self, output: SponsorOutput) {
        match output {
            SponsorOutput::AskHere { request, ask } => {
                let named = self.name_candidates(&ask);
                self.hand(HandOver::Sponsor(SponsorInput::Candidates { request, named }));
            }
            SponsorOutput::Introduce { request, operators } => {
                let credentials = self.roll.credentials(operators);
                self.hand(HandOver::Sponsor(SponsorInput::Introduced { request, credentials }));
            }
            SponsorOutput::Send { to, addresses, message } => {
                self.hint(to, addresses);
                self.send(to, Frame::Birth(message));
            }
            SponsorOutput::Call { call, context, cell, what } => {
                self.call(Owner::Sponsor(call), context, cell, what);
            }
            SponsorOutput::Submit { context, cell, command } => {
                self.call(Owner::Person(context.request), context, cell, What::Submit(command));
            }
            SponsorOutput::Found { cell, found, .. } if self.recruits_for(cell) => {
                self.hand(HandOver::Recruiter(super::recruiting::Event::Found(cell, found.map(Box::new))));
            }
            SponsorOutput::Found { cell, need, found } => {
                let waits = self.sponsor.take_waits(cell, &need);
                self.hand(HandOver::Reserves(super::reserving::Event::Searched(cell, need.clone(), waits)));
                let input = Box::new(cell::Input::Found { need, found: found.map(Box::new) });
                self.hand(HandOver::Cells(cells::Input::To { cell, input }));
            }
            SponsorOutput::Reply { request, result } => self.reply(request, result),
        }
    }
}
