//! Some sites of a crowd: their nodes, their ends of links, their calendar.
//!
//! What stands in for the rest of a node is little. A link that one end wants comes up after a handshake. An end that has not wanted it for a
//! while says so, and the other hangs up unless it does: no end looks into the other, which may be on another core.
use std::sync::Arc;

use bocage_protocol::{
    frame::Frame,
    id::NodeId,
    machine::Machine as _,
    membership::{Draft, Input, Membership, Message, Output},
    notice::Notice,
    random::{Rng, Seed},
    wire::WIRE_NEWEST,
};

use super::roster::Roster;
use crate::{
    clock::Clock,
    host::UNARMED,
    measure::Samples,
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

/// What may happen to a node; the numbers are its peers'.
#[derive(Debug)]
enum Event {
    Start,
    Wake,
    Say(Box<Draft>),
    /// A frame is at the far end of its line.
    AtLine(u32, Box<(Frame, FrameMark)>),
    Frame(u32, Box<(Frame, FrameMark)>),
    Up(u32),
    /// Perhaps it does not want the link any more.
    Spare(u32),
    /// The other end does not.
    Unneeded(u32),
    Down(u32),
}

/// What one sector has for another after a window: when it happens, to whom, what.
pub(super) struct Mail {
    first_at: u64,
    events: Vec<(u64, u32, Event)>,
}

/// A node.
pub(super) struct Member {
    pub(super) number: u32,
    membership: Membership,
    clock: Clock,
    ends: Vec<End>,
    armed: u64,
    /// Which broadcasts it has heard, a bit each.
    pub(super) heard: u64,
}

/// A node's end of a link that is up, or was dialled.
#[derive(Clone, Copy, Debug)]
struct End {
    peer: u32,
    id: NodeId,
    up: bool,
    wanted: bool,
    /// When the last that was sent from here arrives: nothing later comes before it.
    last: u64,
}

/// What a sector counts and measures.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) trace: Trace,
    pub(super) traffic: Traffic,
    /// From when something was said until a node heard it.
    pub(super) delays: Samples,
    pub(super) counts: Counts,
    pub(super) events: u64,
    /// Records that came, new or not.
    pub(super) copies: u64,
}

/// See the module.
pub(super) struct Sector {
    number: usize,
    at: u64,
    pub(super) members: Vec<Member>,
    queue: Queue<Event>,
    /// By the sector that it is for.
    outgoing: Vec<Option<Mail>>,
    incoming: Vec<Mail>,
    network: Network,
    memo: Memo,
    rng: Rng,
    pub(super) tally: Tally,
}

/// A sector while something happens to one of its nodes.
struct Turn<'a> {
    sector: &'a mut Sector,
    roster: &'a Roster,
    node: u32,
    member: usize,
}

impl Member {
    pub(super) fn has_a_neighbour(&self) -> bool {
        self.membership.neighbours().next().is_some()
    }

    pub(super) fn links_wanted(&self) -> usize {
        self.ends.iter().filter(|end| end.wanted).count()
    }

    fn end(&mut self, peer: u32) -> Option<&mut End> {
        self.ends.iter_mut().find(|end| end.peer == peer)
    }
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
            members: Vec::with_capacity(roster.members[number] as usize),
            queue: Queue::default(),
            outgoing: roster.members.iter().map(|_| None).collect(),
            incoming: Vec::new(),
            network: network.with_draws_of(seed),
            memo: Memo::default(),
            rng: seed.rng(),
            tally: Tally::default(),
        }
    }

    pub(super) fn start_at(&mut self, at: u64, node: u32) {
        self.queue.push(at, node, Event::Start);
    }

    pub(super) fn say_at(&mut self, at: u64, node: u32, draft: Draft) {
        self.queue.push(at, node, Event::Say(Box::new(draft)));
    }

    /// Who had links to nodes that lost their power notices by silence.
    pub(super) fn miss_the_dark(&mut self, roster: &Roster, at: u64) {
        for member in &self.members {
            for end in member.ends.iter().filter(|end| roster.seat(end.peer).dark) {
                self.queue.push(at + self.network.silence_noticed(), member.number, Event::Down(end.peer));
            }
        }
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
            let seat = roster.seat(node);
            if !seat.dark {
                Turn { sector: self, roster, node, member: seat.member as usize }.happen(event);
            }
        }
        self.at = end;
    }
}

impl Turn<'_> {
    fn happen(&mut self, event: Event) {
        match event {
            Event::Start => self.start(),
            Event::Wake => self.wake(),
            Event::Say(draft) => self.give(Input::Say(*draft)),
            Event::AtLine(from, frame) => {
                let (through, _) = self.sector.network.through_line(self.node, self.sector.at, frame.1.size_bytes);
                self.later(through, Event::Frame(from, frame));
            }
            Event::Frame(from, frame) => self.arrive(from, frame.0, frame.1),
            Event::Up(peer) => self.up(peer),
            Event::Spare(peer) => self.spare(peer),
            Event::Unneeded(peer) => self.unneeded(peer),
            Event::Down(peer) => self.down(peer),
        }
    }

    fn member(&mut self) -> &mut Member {
        &mut self.sector.members[self.member]
    }

    /// Something happens to this node then.
    fn later(&mut self, at: u64, event: Event) {
        self.sector.queue.push(at, self.node, event);
    }

    /// Something happens to another node then.
    fn post(&mut self, at: u64, peer: u32, event: Event) {
        let there = self.roster.seat(peer).sector();
        if there == self.sector.number {
            return self.sector.queue.push(at, peer, event);
        }
        let mail = self.sector.outgoing[there].get_or_insert_with(|| Mail { first_at: at, events: Vec::new() });
        mail.first_at = mail.first_at.min(at);
        mail.events.push((at, peer, event));
    }

    fn start(&mut self) {
        let (number, mut clock) = (self.node, Clock::default());
        clock.start(self.sector.at);
        let membership = self.roster.open(number, clock.now(self.sector.at));
        assert_eq!(self.sector.members.len(), self.member, "nodes start in the order of their numbers");
        self.sector.members.push(Member { number, membership, clock, ends: Vec::new(), armed: UNARMED, heard: 0 });
        self.give(Input::Addresses(vec![address(number)]));
        for peer in acquaintances(&mut self.sector.rng, number) {
            if self.member().end(peer).is_none() {
                self.dial(peer, self.roster.certificate(peer).certificate.node, false);
            }
        }
    }

    fn give(&mut self, input: Input) {
        let (at, member) = (self.sector.at, self.member());
        member.membership.handle_input(member.clock.now(at), input);
        self.act();
    }

    fn wake(&mut self) {
        let (at, member) = (self.sector.at, self.member());
        if member.armed != at {
            return;
        }
        member.armed = UNARMED;
        if member.membership.poll_timeout().is_some_and(|deadline| member.clock.world_time(deadline.at) <= at) {
            member.membership.handle_timeout(member.clock.now(at));
            self.sector.tally.trace.note(at, self.node, Way::Timeout, 0);
        }
        self.act();
    }

    /// Does what the node asks for, and has it woken when it wants.
    fn act(&mut self) {
        while let Some(output) = self.member().membership.poll_output() {
            match output {
                Output::Send { to, message } => self.send(to, message),
                Output::Want { peer, wanted, .. } => self.want(peer, wanted),
                Output::Learned(record) => {
                    if let Some((broadcast, said)) = self.roster.said.get(&record.body.subject) {
                        self.member().heard |= 1 << broadcast;
                        self.sector.tally.delays.add(self.sector.at - said);
                    }
                }
                Output::Notice(Notice::RecordRefused { .. }) => self.sector.tally.count("records_refused"),
                _ => {}
            }
        }
        let (at, member) = (self.sector.at, self.member());
        let due = member.membership.poll_timeout().map(|deadline| member.clock.world_time(deadline.at).max(at));
        if let Some(due) = due.filter(|due| *due < member.armed) {
            member.armed = due;
            self.later(due, Event::Wake);
        }
    }

    fn want(&mut self, id: NodeId, wanted: bool) {
        if let Some(end) = self.member().ends.iter_mut().find(|end| end.id == id) {
            end.wanted = wanted;
            let peer = end.peer;
            if !wanted {
                self.later(self.sector.at + SPARE_FOR, Event::Spare(peer));
            }
        } else if let Some(peer) = self.roster.number(id).filter(|_| wanted) {
            self.dial(peer, id, true);
        }
    }

    fn dial(&mut self, peer: u32, id: NodeId, wanted: bool) {
        let (node, network) = (self.node, &mut self.sector.network);
        let delays = [network.delay_now(node, peer), network.delay_now(peer, node)];
        let [here_at, there_at] = network.handshake(self.sector.at, delays);
        self.member().ends.push(End { peer, id, up: false, wanted, last: there_at });
        self.later(here_at, Event::Up(peer));
        self.post(there_at, peer, Event::Up(node));
        if !wanted {
            self.later(here_at + SPARE_FOR, Event::Spare(peer));
        }
    }

    fn up(&mut self, peer: u32) {
        if self.roster.seat(peer).dark {
            return;
        }
        let certificate = Arc::clone(self.roster.certificate(peer));
        let id = certificate.certificate.node;
        match self.member().end(peer) {
            // Both dialled at once.
            Some(end) if end.up => return,
            Some(end) => end.up = true,
            None => self.member().ends.push(End { peer, id, up: true, wanted: false, last: 0 }),
        }
        self.give(Input::PeerUp { peer: id, certificate });
        self.give(Input::RoundTrip(id, self.sector.network.round_trip(self.node, peer)));
    }

    fn spare(&mut self, peer: u32) {
        if self.member().end(peer).is_some_and(|end| !end.wanted) {
            self.tell(peer, Event::Unneeded(self.node));
        }
    }

    fn unneeded(&mut self, peer: u32) {
        if self.member().end(peer).is_none_or(|end| !end.wanted) {
            self.tell(peer, Event::Down(self.node));
            self.down(peer);
        }
    }

    /// Says something of a link itself, behind the frames on it.
    fn tell(&mut self, peer: u32, event: Event) {
        let at = self.sector.at + self.sector.network.delay_now(self.node, peer);
        let at = self.member().end(peer).map_or(at, |end| end.last.max(at));
        self.post(at, peer, event);
    }

    fn down(&mut self, peer: u32) {
        let Some(end) = self.member().end(peer).filter(|end| end.up) else { return };
        end.up = false;
        let id = end.id;
        self.give(Input::PeerDown(id));
        let gone = self.member().ends.extract_if(.., |end| end.peer == peer).next();
        // It may have been wanted again meanwhile.
        if gone.is_some_and(|end| end.wanted) {
            self.dial(peer, id, true);
        }
    }

    fn send(&mut self, to: NodeId, message: Message) {
        let (node, Sector { at, members, network, tally, .. }) = (self.node, &mut *self.sector);
        if matches!(message, Message::Neighbour { .. }) {
            tally.count("neighbours_asked");
        }
        let frame = Frame::Gossip(message);
        let mark = FrameMark::of(WIRE_NEWEST, &frame);
        tally.traffic.sent(traffic::kind(&frame), traffic::Sent::one(mark.size_bytes));
        tally.trace.sent(*at, node, to, mark);
        let end = members[self.member].ends.iter_mut().find(|end| end.id == to);
        let Some(end) = end.filter(|end| end.up && !network.loses(node, end.peer)) else {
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
        let from = self.member().end(from).filter(|end| end.up).map(|end| end.id);
        let Sector { at, memo, tally, .. } = &mut *self.sector;
        let Some(from) = from else { return tally.count("frames_lost") };
        tally.trace.note(*at, self.node, Way::Input, mark.digest);
        let Ok(frame) = memo.check(frame, &mut Vec::new()) else { return tally.count("frames_with_bad_signatures") };
        let Frame::Gossip(message) = frame.into_inner() else { return };
        if let Message::Records(parcels) | Message::Found(parcels) = &message {
            tally.copies += parcels.len() as u64;
        }
        self.give(Input::Received { from, message });
    }
}
