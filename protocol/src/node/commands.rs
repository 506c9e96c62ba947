//! Dispatches the driver's commands to the node's parts.
use super::{HandOver, Node, billing};
use crate::{
    balance,
    birth::Goal,
    cells, charter,
    command::{Command, Reply},
    context::Context,
    converge, departure, lease, membership, route, survey,
};

impl Node {
    pub(super) fn on_command(&mut self, context: Context, command: Command) {
        match command {
            Command::Deploy { tenant, successions, release } => {
                self.start(context, Goal::Deploy { tenant, successions, release });
            }
            Command::Plan { policy } => self.start(context, Goal::Plan { policy }),
            Command::Submit { .. } | Command::Read { .. } | Command::Write { .. } | Command::GuestRead { .. } => {
                self.hand(HandOver::Converge(converge::Input::Asked { context, command: Box::new(command) }));
            }
            Command::Resolve { host } => self.hand(HandOver::Router(route::Input::Resolve { context, host })),
            Command::Offer(terms) => {
                self.hand(HandOver::Departure(departure::Input::Terms(terms)));
                self.hand(HandOver::Balance(balance::Event::Mesh));
                self.reply(context.request, Ok(Reply::Done));
            }
            Command::Drain(order) => {
                let request = context.request;
                self.hand(HandOver::Departure(departure::Input::Order { request, order }));
            }
            Command::Drained => self.hand(HandOver::Drained(context.request)),
            Command::Depart => {
                self.hand(HandOver::Cells(cells::Input::Depart));
                self.hand(HandOver::Leases(lease::Input::Depart));
                self.reply(context.request, Ok(Reply::Done));
            }
            Command::Reach => {
                let reach = Reply::Reach(Box::new(self.reach.shown()));
                self.reply(context.request, Ok(reach));
            }
            Command::Roll => self.hand(HandOver::ShowRoll(context.request)),
            Command::Papers(papers) => {
                self.hand(HandOver::Roll(charter::Input::Submit { context, papers: *papers }));
            }
            Command::Status => {
                let status = Reply::Status(Box::new(self.status()));
                self.reply(context.request, Ok(status));
            }
            Command::Survey { cell } => self.hand(HandOver::Surveyor(survey::Input::Survey { context, cell })),
            Command::Recover(papers) => self.hand(HandOver::Surveyor(survey::Input::Recover { context, papers })),
            Command::Cells(of) => self.reply(context.request, Ok(Reply::Cells(self.leases.descriptions(of).collect()))),
            Command::AuthoriseFetch { content, peer } => self.authorise_fetch(context.request, content, peer, None),
            Command::AuthoriseTree { root, peer, owner } => {
                self.authorise_fetch(context.request, root, peer, Some(owner));
            }
            Command::Admit(admission) => {
                self.admit(admission);
                self.reply(context.request, Ok(Reply::Done));
            }
            Command::Link(peers) => {
                self.link_for_driver(&peers);
                self.reply(context.request, Ok(Reply::Done));
            }
            Command::Ingress(ingress) => {
                self.hand(HandOver::Router(route::Input::Ingress(ingress)));
                self.reply(context.request, Ok(Reply::Done));
            }
            Command::Contested => self.reply(context.request, Ok(Reply::Contested(self.router.contested()))),
            Command::AuthoriseOperator(operator) => {
                self.reply(context.request, self.check_member(operator).map(|()| Reply::Done));
            }
            Command::Meter(order) => self.hand(HandOver::Metering(billing::Event::Order(context.request, order))),
            Command::Shares => self.show_shares(context.request),
            Command::Attest { claim, unlisted } => self.attest(context.request, *claim, unlisted),
            Command::Needed => self.tell_needed(context.request),
            Command::Word(word) => {
                self.hand(HandOver::Membership(membership::Input::Word { request: context.request, word }));
            }
            Command::Certificate(certificate) => {
                let input = membership::Input::Certificate { request: context.request, certificate };
                self.hand(HandOver::Membership(input));
            }
            Command::Bring { content, size_bytes_max, from } => {
                self.bring(context.request, content, size_bytes_max, from);
            }
            Command::Apps { tenant, app } => {
                let apps = Reply::Apps(self.router.apps(tenant, app.as_deref()));
                self.reply(context.request, Ok(apps));
            }
        }
    }
}
