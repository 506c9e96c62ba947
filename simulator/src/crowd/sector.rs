//! Some sites of a crowd: their nodes, their ends of links, their calendar.
//!
//! What stands in for the rest of a node is little. A link that one end wants comes up after a handshake. An end that has not wanted it for a
//! while says so, and the other hangs up unless it does: no end looks into the other, which may be on another core.
//! Who dies is noticed when a driver would notice it; what drivers ask each other meanwhile is neither sent nor counted.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_protocol::{
    birth::{Goal, SponsorInput},
    command::Reply,
    context::Context,
    frame::Frame,
    id::{NodeId, RequestId},
    membership::{Draft, Input, Liveness, Message, Output},
    notice::Notice,
    placement::Policy,
    prefetch::prefetch,
    random::{Rng, Seed},
    time::Now,
    vigil::{ASKED_AFTER, SILENT_AFTER},
    wire::WIRE_NEWEST,
};

use super::{
    machines::{Effect, Machines},
    member::{Disk, End, Member},
    roster::Roster,
};
use crate::{
    host::UNARMED,
    memo::Memo,
    network::{Network, Sent},
    population::{acquaintances, address},
    queue::Queue,
    trace::{FrameMark, Trace, Way},
    traffic::{self, Traffic},
    world::{Counts, SECOND},
};

/// An end says after so long that it does not need a link, as `reach` does.
const SPARE_FOR: u64 = 10 * SECOND;

/// A tenant waits so long for a plan.
const PLAN_MAX: Duration = Duration::from_secs(30);

/// What may happen to a node; the numbers are its peers'.
#[derive(Debug)]
pub(super) enum Event {
    Start {
        life: u32,
    },
    Wake,
    Say(Box<Draft>),
    /// A tenant asks for the plan of this number.
    Plan(u32, Box<Policy>),
    /// A frame is at the far end of its line.
    AtLine(u32, Box<(Frame, FrameMark)>),
    Frame(u32, Box<(Frame, FrameMark)>),
    /// A handshake is over, which began in these lives of the node and of its peer.
    Up(u32, [u32; 2]),
    /// None came about.
    Unanswered(u32),
    /// Perhaps it does not want the link any more.
    Spare(u32),
    /// The other end does not.
    Unneeded(u32),
    /// A link to this life of the peer is gone.
    Down(u32, u32),
    /// Its driver finds that no answer has come over it for a while.
    Silent(u32, u32),
}

/// How a node ends.
#[derive(Clone, Copy, Debug)]
pub(super) enum Death {
    /// Its machine closes its links.
    Heard,
    Silent,
}

/// What a node came to, for the programme.
pub(super) enum News {
    CalledDown(u32),
    /// On these nodes.
    Planned(RequestId, Vec<NodeId>),
}

/// What one sector has for another after a window: when it happens, to whom, what.
pub(super) struct Mail {
    first_at: u64,
    events: Vec<(u64, u32, Event)>,
}

/// A node heard what was said to all.
pub(super) struct Heard {
    pub(super) at: u64,
    pub(super) by: u32,
    /// So long after it was said.
    pub(super) after: u64,
}

/// What a sector counts and measures.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) trace: Trace,
    pub(super) traffic: Traffic,
    pub(super) heard: Vec<Heard>,
    pub(super) counts: Counts,
    pub(super) events: u64,
    /// Records that came, new or not.
    pub(super) copies: u64,
    pub(super) news: Vec<(u64, u32, News)>,
}

/// See the module.
pub(super) struct Sector {
    number: usize,
    at: u64,
    pub(super) members: Vec<Option<Member>>,
    /// Of those that were stopped.
    disks: BTreeMap<u32, Disk>,
    /// Empty between steps.
    effects: Vec<Effect>,
    queue: Queue<Event>,
    /// By the sector that it is for.
    outgoing: Vec<Option<Mail>>,
    incoming: Vec<Mail>,
    network: Network,
    memo: Memo,
    rng: Rng,
    pub(super) tally: Tally,
    /// How long its last window took to compute. Nothing that happens depends on it.
    pub(super) took: Duration,
}

/// A sector while something happens to one of its nodes.
struct Turn<'a> {
    sector: &'a mut Sector,
    roster: &'a Roster,
    node: u32,
    member: usize,
}

impl Tally {
    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }
}

impl Sector {
    pub(super) fn new(number: usize, roster: &Roster, network: &Network, seed: Seed) -> Self {
        let seed = seed.split_for("sector", &(number as u64).to_be_bytes());
        Self {
            number,
            at: 0,
            members: (0..roster.members[number]).map(|_| None).collect(),
            disks: BTreeMap::new(),
            effects: Vec::new(),
            queue: Queue::default(),
            outgoing: roster.members.iter().map(|_| None).collect(),
            incoming: Vec::new(),
            network: network.with_draws_of(seed),
            memo: Memo::default(),
            rng: seed.rng(),
            tally: Tally::default(),
            took: Duration::ZERO,
        }
    }

    pub(super) fn plan(&mut self, at: u64, node: u32, event: Event) {
        self.queue.push(at, node, event);
    }

    /// A node ends, between two windows.
    pub(super) fn stop(&mut self, roster: &Roster, at: u64, node: u32, death: Death) {
        let seat = roster.seat(node);
        let Some(Member { ends, disk, .. }) = self.members[seat.member as usize].take() else { return };
        self.disks.insert(node, disk);
        let look = roster.look_every();
        for End { peer, .. } in ends {
            let noticed = match death {
                Death::Heard => self.network.crash_noticed(),
                Death::Silent => self.network.silence_noticed(),
            };
            self.post(roster, at + noticed, peer, Event::Down(node, seat.life));
            // Its last answer came just after a look of its peer's driver, so the next question and the silence are each one look later.
            let answered = self.rng.below(look * u64::from(ASKED_AFTER + 1));
            let silent = look * u64::from(SILENT_AFTER + 1) - answered;
            self.post(roster, at + silent, peer, Event::Silent(node, seat.life));
        }
    }

    /// Something happens then to a node of whichever sector.
    fn post(&mut self, roster: &Roster, at: u64, node: u32, event: Event) {
        let there = roster.seat(node).sector();
        if there == self.number {
            return self.queue.push(at, node, event);
        }
        let mail = self.outgoing[there].get_or_insert_with(|| Mail { first_at: at, events: Vec::new() });
        mail.first_at = mail.first_at.min(at);
        mail.events.push((at, node, event));
    }

    pub(super) fn mail_for(&mut self, sector: usize) -> Option<Mail> {
        self.outgoing[sector].take()
    }

    pub(super) fn receive(&mut self, mail: Mail) {
        self.incoming.push(mail);
    }

    /// When something happens here next.
    pub(super) fn next_at(&mut self) -> Option<u64> {
        self.incoming.iter().map(|mail| mail.first_at).chain(self.queue.next_at()).min()
    }

    /// Has all happen that is due before `end`.
    pub(super) fn run_until(&mut self, roster: &Roster, end: u64) {
        for (at, node, event) in self.incoming.drain(..).flat_map(|mail| mail.events) {
            assert!(at >= self.at, "nothing comes from another sector within a window");
            self.queue.push(at, node, event);
        }
        while self.queue.next_at().is_some_and(|at| at < end)
            && let Some((at, node, event)) = self.queue.pop()
        {
            self.at = at;
            self.tally.events += 1;
            self.prefetch(roster);
            Turn { sector: self, roster, node, member: roster.seat(node).member as usize }.happen(event);
        }
        self.at = end;
    }

    /// Fetches what the next events are going to read: of the one after the next its node, and of the next what that points to.
    fn prefetch(&mut self, roster: &Roster) {
        self.queue.foresee(2);
        let coming = |ahead| {
            let (_, node, event) = self.queue.upcoming(ahead)?;
            let frame = if let Event::Frame(_, frame) = event { Some(&**frame) } else { None };
            Some((&self.members[roster.seat(node).member as usize], frame))
        };
        if let Some((Some(member), frame)) = coming(0) {
            member.prefetch(frame.map(|(frame, _)| frame));
        }
        if let Some((member, frame)) = coming(1) {
            prefetch(member);
            frame.into_iter().for_each(prefetch);
        }
    }
}

impl Turn<'_> {
    fn happen(&mut self, event: Event) {
        match event {
            Event::Start { life } if life == self.life(self.node) => self.start(),
            Event::Start { .. } => {}
            Event::Up(peer, [life, _]) if life != self.life(self.node) || !self.runs() => {
                // The other end may be up already.
                let after = self.sector.network.silence_noticed() + self.sector.network.delay(self.node, peer);
                self.post(self.sector.at + after, peer, Event::Down(self.node, life));
            }
            _ if !self.runs() => {}
            Event::Wake => self.wake(),
            Event::Say(draft) => self.give(Input::Say(*draft)),
            Event::Plan(number, policy) => self.plan(RequestId(number.into()), policy),
            Event::AtLine(from, frame) => {
                let (through, _) = self.sector.network.through_line(self.node, self.sector.at, frame.1.size_bytes);
                self.later(through, Event::Frame(from, frame));
            }
            Event::Frame(from, frame) => self.arrive(from, frame.0, frame.1),
            Event::Up(peer, [_, life]) => self.up(peer, life),
            Event::Unanswered(peer) => self.unanswered(peer),
            Event::Spare(peer) => self.spare(peer),
            Event::Unneeded(peer) => self.unneeded(peer),
            Event::Down(peer, life) => self.down(peer, life),
            Event::Silent(peer, life) => self.silent(peer, life),
        }
    }

    fn member(&mut self) -> &mut Member {
        self.sector.members[self.member].as_mut().expect("nothing happens to a node that does not run")
    }

    fn runs(&self) -> bool {
        self.sector.members[self.member].is_some()
    }

    fn life(&self, node: u32) -> u32 {
        self.roster.seat(node).life
    }

    /// Something happens to this node then.
    fn later(&mut self, at: u64, event: Event) {
        self.sector.queue.push(at, self.node, event);
    }

    /// Something happens to another node then.
    fn post(&mut self, at: u64, peer: u32, event: Event) {
        self.sector.post(self.roster, at, peer, event);
    }

    fn start(&mut self) {
        let (node, roster) = (self.node, self.roster);
        if !self.runs() {
            let disk = self.sector.disks.remove(&node).unwrap_or_default();
            self.sector.members[self.member] = Some(roster.open(node, self.sector.at, disk, Some(roster.terms(node))));
        }
        self.give(Input::Addresses(vec![address(node)]));
        let mut peers = acquaintances(&mut self.sector.rng, node);
        if node > 0 && !peers.iter().any(|peer| roster.seat(*peer).runs()) {
            peers.extend(roster.any_that_runs(&mut self.sector.rng).filter(|peer| *peer != node));
        }
        for peer in peers {
            if self.member().end(peer).is_none() {
                self.dial(End::to(peer, roster.id(peer)));
            }
        }
    }

    fn give(&mut self, input: Input) {
        self.step(|machines, now, effects| machines.give(now, input, effects));
    }

    fn wake(&mut self) {
        let (at, member) = (self.sector.at, self.member());
        if member.armed == at {
            member.armed = UNARMED;
            self.sector.tally.trace.note(at, self.node, Way::Timeout, 0);
            self.step(Machines::wake);
        }
    }

    fn plan(&mut self, request: RequestId, policy: Box<Policy>) {
        let (node, roster) = (self.node, self.roster);
        self.step(|machines, now, effects| {
            if let (None, Some(market)) = (&machines.sponsor, &machines.market) {
                machines.sponsor = Some(Box::new(roster.sponsor(node)));
                machines.give_sponsor(now, SponsorInput::Gates(market.gates()), effects);
            }
            let (context, goal) = (Context::until(request, now.instant + PLAN_MAX), Box::new(Goal::Plan { policy }));
            machines.give_sponsor(now, SponsorInput::Start { context, goal }, effects);
        });
    }

    /// The node takes a step. Does what it asks for, and has it woken when it wants.
    fn step(&mut self, step: impl FnOnce(&mut Machines, Now, &mut Vec<Effect>)) {
        let (at, mut effects, member) = (self.sector.at, std::mem::take(&mut self.sector.effects), self.member());
        step(&mut member.machines, member.clock.now(at), &mut effects);
        let due = member.machines.due().map(|due| member.clock.world_time(due).max(at));
        if let Some(due) = due.filter(|due| *due < member.armed) {
            member.armed = due;
            self.later(due, Event::Wake);
        }
        effects.drain(..).for_each(|effect| self.act(effect));
        self.sector.effects = effects;
    }

    fn act(&mut self, effect: Effect) {
        match effect {
            Effect::Membership(output) => self.on_membership(output),
            Effect::Birth(to, message) => self.reach(to, Frame::Birth(*message)),
            Effect::Reply(request, reply) => match *reply {
                Ok(Reply::Planned(plan)) => {
                    self.report(News::Planned(request, plan.placed.iter().map(|placed| placed.node).collect()));
                }
                _ => self.sector.tally.count("plans_refused"),
            },
        }
    }

    fn on_membership(&mut self, output: Output) {
        match output {
            Output::Send { to, message } => self.send(to, Frame::Gossip(message)),
            Output::Want { peer, wanted, observed, .. } => self.want(peer, wanted, observed),
            Output::Keep { key, value } if !self.roster.anonymous => self.member().disk.keep(key, value),
            Output::Learned(record) => {
                if let Some((broadcast, said)) = self.roster.said.get(&record.body.subject) {
                    self.member().heard |= 1 << broadcast;
                    let (at, by) = (self.sector.at, self.member().number);
                    if self.roster.id(by).0 != record.signer().0 {
                        self.sector.tally.heard.push(Heard { at, by, after: at - said });
                    }
                }
            }
            Output::Notice(Notice::Verdict { about, state }) if state != Liveness::Alive => {
                self.report(News::CalledDown(self.roster.number(about).expect("nobody here makes nodes up")));
            }
            Output::Notice(Notice::RecordRefused { .. }) => self.sector.tally.count("records_refused"),
            _ => {}
        }
    }

    fn report(&mut self, news: News) {
        self.sector.tally.news.push((self.sector.at, self.node, news));
    }

    fn want(&mut self, id: NodeId, wanted: bool, observed: bool) {
        if let Some(end) = self.member().ends.iter_mut().find(|end| end.id == id) {
            *(if observed { &mut end.observes } else { &mut end.gossips }) = wanted;
            let peer = end.peer;
            if !end.is_wanted() {
                self.later(self.sector.at + SPARE_FOR, Event::Spare(peer));
            }
        } else if let Some(peer) = self.roster.number(id).filter(|_| wanted) {
            self.dial(End { gossips: !observed, observes: observed, ..End::to(peer, id) });
        }
    }

    /// Sends a frame once there is a link for it.
    fn reach(&mut self, to: NodeId, frame: Frame) {
        let Some(peer) = self.roster.number(to) else { return };
        match self.member().end(peer) {
            Some(End { up: Some(_), .. }) => return self.send(to, frame),
            Some(_) => {}
            None => self.dial(End::to(peer, to)),
        }
        self.member().waiting.push((peer, frame));
    }

    fn dial(&mut self, end: End) {
        let (node, peer, network) = (self.node, end.peer, &mut self.sector.network);
        let delays = [network.delay_now(node, peer), network.delay_now(peer, node)];
        let Some(late) = network.dial_held_up(node, None, peer, self.sector.at) else {
            let gives_up = self.sector.at + network.dial_max();
            self.member().ends.push(end);
            return self.later(gives_up, Event::Unanswered(peer));
        };
        let [here_at, there_at] = network.handshake(self.sector.at + late, delays);
        self.member().ends.push(End { last: there_at, ..end });
        self.later(here_at, Event::Up(peer, [self.life(node), self.life(peer)]));
        self.post(there_at, peer, Event::Up(node, [self.life(peer), self.life(node)]));
        if !end.is_wanted() {
            self.later(here_at + SPARE_FOR, Event::Spare(peer));
        }
    }

    fn up(&mut self, peer: u32, life: u32) {
        if life != self.life(peer) || !self.roster.seat(peer).runs() {
            return self.later(self.sector.at + self.sector.network.dial_max(), Event::Unanswered(peer));
        }
        let id = self.roster.id(peer);
        match self.member().end(peer).map(|end| end.up.replace(life)) {
            // Both dialled at once.
            Some(Some(before)) if before == life => return,
            // It is back before it was missed.
            Some(Some(_)) => self.give(Input::PeerDown(id)),
            Some(None) => {}
            None => self.member().ends.push(End { up: Some(life), ..End::to(peer, id) }),
        }
        self.give(Input::PeerUp { peer: id, certificate: Arc::clone(self.roster.certificate(peer)) });
        self.give(Input::RoundTrip(id, self.sector.network.round_trip(self.node, peer)));
        for (_, frame) in self.member().waiting.extract_if(.., |(to, _)| *to == peer).collect::<Vec<_>>() {
            self.send(id, frame);
        }
    }

    /// There is no link, unless one came up meanwhile. Who is wanted is dialled again.
    fn unanswered(&mut self, peer: u32) {
        self.member().waiting.retain(|(to, _)| *to != peer);
        let gone = self.member().ends.extract_if(.., |end| end.peer == peer && end.up.is_none()).next();
        // Who has lost all its first dials tries again, as a daemon does its bootstrap nodes.
        let is_alone = self.member().ends.is_empty() && self.roster.seat(peer).runs();
        if let Some(end) = gone.filter(|end| end.is_wanted() || is_alone) {
            self.dial(end);
        }
    }

    fn spare(&mut self, peer: u32) {
        if self.member().end(peer).is_some_and(|end| !end.is_wanted()) {
            self.tell(peer, Event::Unneeded(self.node));
        }
    }

    fn unneeded(&mut self, peer: u32) {
        if self.member().end(peer).is_none_or(|end| !end.is_wanted()) {
            self.tell(peer, Event::Down(self.node, self.life(self.node)));
            self.down(peer, self.life(peer));
        }
    }

    /// Says something of a link itself, behind the frames on it.
    fn tell(&mut self, peer: u32, event: Event) {
        let at = self.sector.at + self.sector.network.delay_now(self.node, peer);
        let at = self.member().end(peer).map_or(at, |end| end.last.max(at));
        self.post(at, peer, event);
    }

    fn down(&mut self, peer: u32, life: u32) {
        let Some(end) = self.member().end(peer).filter(|end| end.up == Some(life)) else { return };
        end.up = None;
        let id = end.id;
        self.give(Input::PeerDown(id));
        self.unanswered(peer);
    }

    fn silent(&mut self, peer: u32, life: u32) {
        let (at, look) = (self.sector.at, self.roster.look_every());
        match self.member().end(peer).filter(|end| end.observes && end.up == Some(life)) {
            Some(end) if at < end.heard + look * u64::from(SILENT_AFTER) => {
                self.later(at + look, Event::Silent(peer, life));
            }
            Some(_) => self.give(Input::Silent(self.roster.id(peer))),
            None => {}
        }
    }

    fn send(&mut self, to: NodeId, frame: Frame) {
        let (node, Sector { at, members, network, tally, .. }) = (self.node, &mut *self.sector);
        if matches!(frame, Frame::Gossip(Message::Neighbour { .. })) {
            tally.count("neighbours_asked");
        }
        let mark = FrameMark::of(WIRE_NEWEST, &frame);
        tally.traffic.sent(traffic::kind(&frame), traffic::Sent::one(mark.size_bytes));
        tally.trace.sent(*at, node, to, mark);
        let end = members[self.member].as_mut().and_then(|member| member.ends.iter_mut().find(|end| end.id == to));
        let Some(end) = end.filter(|end| end.up.is_some() && !network.loses(node, end.peer)) else {
            return tally.count("frames_lost");
        };
        let (peer, copies) = (end.peer, 1 + usize::from(network.comes_twice()));
        let (at, event): (u64, fn(_, _) -> _) =
            match network.sent_alone(node, peer, *at, mark.size_bytes).behind(&mut end.last) {
                Sent::Arrives(at) => (at, Event::Frame),
                Sent::AtLine(at) => (at, Event::AtLine),
                Sent::Lost | Sent::QueueFull => return tally.count("frames_lost"),
            };
        for frame in std::iter::repeat_n(Box::new((frame, mark)), copies) {
            self.post(at, peer, event(node, frame));
        }
    }

    fn arrive(&mut self, from: u32, frame: Frame, mark: FrameMark) {
        let Sector { at, members, memo, tally, .. } = &mut *self.sector;
        let end = members[self.member].as_mut().and_then(|member| member.end(from));
        let Some(end) = end.filter(|end| end.up.is_some()) else { return tally.count("frames_lost") };
        end.heard = *at;
        let from = end.id;
        tally.trace.note(*at, self.node, Way::Input, mark.digest);
        let Ok(frame) = memo.spot_check(frame) else { return tally.count("frames_with_bad_signatures") };
        let frame = frame.into_inner();
        if let Frame::Gossip(Message::Records(parcels) | Message::Found(parcels)) = &frame {
            tally.copies += parcels.len() as u64;
        }
        self.step(|machines, now, effects| machines.receive(now, from, frame, effects));
    }
}
