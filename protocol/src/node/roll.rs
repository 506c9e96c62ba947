//! Who counts, told to every part that meets strangers.
use super::{HandOver, Node};
use crate::{
    balance,
    birth::{HostInput, SponsorInput},
    capacity, cells, charter,
    io::Output,
    membership, reach, route, survey,
};

impl Node {
    pub(super) fn on_roll(&mut self, output: charter::Output) {
        match output {
            charter::Output::Say(draft) => self.hand(HandOver::Membership(membership::Input::Say(draft))),
            charter::Output::Counted { admitted, dominance_permille } => {
                self.update_trust();
                self.outbox.push(Output::Counted(admitted.clone()));
                self.hand(HandOver::Reach(reach::Input::Counted(admitted.clone())));
                self.hand(HandOver::Membership(membership::Input::Counted(admitted.clone())));
                self.hand(HandOver::Sponsor(SponsorInput::Counted(admitted.clone())));
                self.hand(HandOver::Surveyor(survey::Input::Counted(admitted.clone())));
                self.hand(HandOver::Cells(cells::Input::Counted(admitted.clone())));
                self.hand(HandOver::Host(HostInput::Counted(admitted)));
                self.hand(HandOver::Market(capacity::Input::DominanceCap(dominance_permille)));
                self.hand(HandOver::Balance(balance::Event::Mesh));
            }
            charter::Output::Named(names) => self.hand(HandOver::Router(route::Input::Named(names))),
            charter::Output::Credentials(statements) => {
                self.hand(HandOver::Reach(reach::Input::Credentials(statements)));
            }
            charter::Output::Keep { key, value } => self.keep(key, value),
            charter::Output::Taken(request) => self.reply_once_kept(request),
            charter::Output::Refused(request, refusal) => self.reply(request, Err(refusal)),
            charter::Output::Notice(notice) => self.outbox.push(Output::Notice(notice)),
        }
    }
}
