//! What runs of a node in a crowd: machines that ship, wired as `node.rs` of the protocol wires them.
use bocage_protocol::{
    birth::{self, Sponsor, SponsorInput, SponsorOutput},
    capacity::{self, Market},
    command::Reply,
    frame::Frame,
    id::{NodeId, RequestId},
    machine::Machine,
    membership::{self, Liveness, Membership},
    prefetch::prefetch,
    refusal::Refusal,
    time::{Instant, Now},
};

/// See the module.
pub(super) struct Machines {
    pub(super) membership: Membership,
    /// Unless it says nothing of itself.
    pub(super) market: Option<Box<Market>>,
    /// From when it is first asked for a plan.
    pub(super) sponsor: Option<Box<Sponsor>>,
    /// When the market wants to be woken: most steps need not fetch it from memory.
    market_due: Option<Instant>,
}

/// What they leave to their sector.
pub(super) enum Effect {
    Membership(membership::Output),
    /// To a node to which there may be no link yet.
    Birth(NodeId, Box<birth::Message>),
    Reply(RequestId, Box<Result<Reply, Refusal>>),
}

fn due(machine: &impl Machine) -> Option<Instant> {
    machine.poll_timeout().map(|deadline| deadline.at)
}

/// Wakes a machine if it wants that by now.
fn wake(machine: &mut impl Machine, now: Now) {
    if due(machine).is_some_and(|due| due <= now.instant) {
        machine.handle_timeout(now);
    }
}

impl Machines {
    pub(super) fn new(membership: Membership, market: Option<Box<Market>>) -> Self {
        Self { membership, market_due: market.as_deref().and_then(due), market, sponsor: None }
    }

    pub(super) fn give(&mut self, now: Now, input: membership::Input, effects: &mut Vec<Effect>) {
        if let membership::Input::RoundTrip(peer, round_trip) = input {
            self.give_market(now, capacity::Input::RoundTrip(peer, round_trip), effects);
        }
        self.membership.handle_input(now, input);
        self.drain_membership(now, effects);
    }

    pub(super) fn give_market(&mut self, now: Now, input: capacity::Input, effects: &mut Vec<Effect>) {
        let Some(market) = &mut self.market else { return };
        market.handle_input(now, input);
        self.drain_market(now, effects);
    }

    pub(super) fn give_sponsor(&mut self, now: Now, input: SponsorInput, effects: &mut Vec<Effect>) {
        let Some(sponsor) = &mut self.sponsor else { return };
        sponsor.handle_input(now, input);
        self.drain_sponsor(now, effects);
    }

    pub(super) fn receive(&mut self, now: Now, from: NodeId, frame: Frame, effects: &mut Vec<Effect>) {
        match (frame, &self.market) {
            (Frame::Gossip(message), _) => self.give(now, membership::Input::Received { from, message }, effects),
            (Frame::Birth(birth::Message::Candidates { context, ask }), Some(market)) => {
                effects
                    .push(Effect::Birth(from, Box::new(birth::Message::naming(context.request, market.answer(&ask)))));
            }
            (Frame::Birth(message), _) => self.give_sponsor(now, SponsorInput::Received { from, message }, effects),
            _ => unreachable!("no machine of a crowd sends another frame"),
        }
    }

    /// This frame is about to come, or else perhaps a wake-up.
    pub(super) fn prefetch(&self, frame: Option<&Frame>) {
        let message = if let Some(Frame::Gossip(message)) = frame { Some(message) } else { None };
        self.membership.prefetch(message);
        if matches!(message, Some(membership::Message::Records(_))) {
            self.market.as_deref().into_iter().for_each(prefetch);
        }
    }

    /// When the first of them wants to be woken.
    pub(super) fn due(&self) -> Option<Instant> {
        [due(&self.membership), self.market_due, self.sponsor.as_deref().and_then(due)].into_iter().flatten().min()
    }

    pub(super) fn wake(&mut self, now: Now, effects: &mut Vec<Effect>) {
        wake(&mut self.membership, now);
        self.drain_membership(now, effects);
        self.wake_market(now, effects);
        let Some(sponsor) = &mut self.sponsor else { return };
        wake(&mut **sponsor, now);
        self.drain_sponsor(now, effects);
    }

    pub(super) fn wake_market(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let is_due = self.market_due.is_some_and(|due| due <= now.instant);
        let Some(market) = self.market.as_mut().filter(|_| is_due) else { return };
        market.handle_timeout(now);
        self.drain_market(now, effects);
    }

    fn drain_membership(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let mut for_market = Vec::new();
        while let Some(output) = self.membership.poll_output() {
            match output {
                membership::Output::Learned(record) if self.market.is_some() => {
                    for_market.push(capacity::Input::Learned(record));
                }
                membership::Output::Expired(record) => for_market.push(capacity::Input::Expired(record)),
                membership::Output::Verdict { about, state, .. } => {
                    for_market.push(capacity::Input::Verdict { about, down: state != Liveness::Alive });
                }
                other => effects.push(Effect::Membership(other)),
            }
        }
        for input in for_market {
            self.give_market(now, input, effects);
        }
    }

    fn drain_market(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let outputs: Vec<_> = std::iter::from_fn(|| self.market.as_mut()?.poll_output()).collect();
        self.market_due = self.market.as_deref().and_then(due);
        for output in outputs {
            match output {
                capacity::Output::Say(draft) => self.give(now, membership::Input::Say(draft), effects),
                capacity::Output::Gates(gates) => {
                    if self.sponsor.is_some() {
                        self.give_sponsor(now, SponsorInput::Gates(gates.clone()), effects);
                    }
                    self.give(now, membership::Input::Gates(gates), effects);
                }
                capacity::Output::Notice(notice) => {
                    effects.push(Effect::Membership(membership::Output::Notice(notice)));
                }
            }
        }
    }

    fn drain_sponsor(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let outputs: Vec<_> = std::iter::from_fn(|| self.sponsor.as_mut()?.poll_output()).collect();
        for output in outputs {
            match (output, &self.market) {
                (SponsorOutput::AskHere { request, ask }, Some(market)) => {
                    self.give_sponsor(now, SponsorInput::Candidates { request, named: market.answer(&ask) }, effects);
                }
                (SponsorOutput::Send { to, message, .. }, _) => effects.push(Effect::Birth(to, Box::new(message))),
                (SponsorOutput::Reply { request, result }, _) => effects.push(Effect::Reply(request, Box::new(result))),
                _ => unreachable!("who only plans founds nothing, and calls no cell"),
            }
        }
    }
}
