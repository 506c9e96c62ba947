//! The order in which messages leave for one peer: leases and acknowledgements first, then the tenants in turn.
use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

use super::{Party, rounds::Rounds, window::Window};
use crate::{
    GroupId,
    pieces::{self, PIECE_BYTES, Receipt},
};

/// Two groups compete for a link if both have written over it within this time.
const COMPETE_FOR: Duration = Duration::from_mins(1);
/// Of small messages between two turns. Further ones queue, or they could keep the window closed for ever.
const OVERTAKE_BYTES_MAX: usize = 2 * PIECE_BYTES;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Heartbeats, which renew leases, and votes. They overtake everything.
    Control,
    /// Answers to appends. They overtake too, and show that their group is writing.
    Acknowledgement,
    /// Appends and proposals.
    Write,
    /// The rest, which keeps its place among the party's writes.
    Other,
}

pub(crate) struct Message {
    pub group: GroupId,
    pub party: Party,
    pub class: Class,
    pub packet: Bytes,
    pub permit: OwnedSemaphorePermit,
}

/// A whole message or a piece of one, as it goes on the stream.
pub(crate) struct Frame {
    pub head: Vec<u8>,
    pub body: Bytes,
    /// With a message's last frame.
    _permit: Option<OwnedSemaphorePermit>,
}

impl Frame {
    fn len(&self) -> usize {
        self.head.len() + self.body.len()
    }
}

#[derive(Default)]
pub(crate) struct Outbox {
    /// Control messages and acknowledgements.
    urgent: VecDeque<Frame>,
    /// Small messages that pass `rounds`.
    express: VecDeque<Frame>,
    rounds: Rounds<Frame>,
    /// The bytes that have passed `rounds` since it was last served.
    overtaken: usize,
    window: Window,
    /// Whether the peer acknowledges and joins pieces. Its first receipt tells.
    takes_pieces: Option<bool>,
    last_write: Option<(GroupId, Duration)>,
    contended_until: Duration,
    messages_cut: u64,
}

impl Outbox {
    pub(crate) fn push(&mut self, now: Duration, message: Message) {
        let Message { group, party, class, mut packet, permit } = message;
        if matches!(class, Class::Write | Class::Acknowledgement)
            && let Some((other, time)) = self.last_write.replace((group, now))
            && other != group
        {
            self.contended_until = time + COMPETE_FOR;
        }
        if packet.len() > PIECE_BYTES && self.is_limited(now) {
            self.messages_cut += 1;
            let mut permit = Some(permit);
            while !packet.is_empty() {
                let body = packet.split_to(packet.len().min(PIECE_BYTES));
                let head = pieces::head_of_piece(group, self.messages_cut, body.len(), packet.is_empty());
                self.rounds.push(
                    party,
                    body.len(),
                    Frame { head, body, _permit: permit.take_if(|_| packet.is_empty()) },
                );
            }
            return;
        }
        // A small commit need not wait for a receipt.
        let overtakes = packet.len() <= PIECE_BYTES && !self.rounds.has(party) && self.overtaken < OVERTAKE_BYTES_MAX;
        let frame = Frame { head: pieces::head_of_whole(group, packet.len()), body: packet, _permit: Some(permit) };
        if matches!(class, Class::Control | Class::Acknowledgement) {
            self.urgent.push_back(frame);
        } else if overtakes {
            self.overtaken += frame.len();
            self.express.push_back(frame);
        } else {
            self.rounds.push(party, frame.body.len(), frame);
        }
    }

    /// The frame to send now. After `None`, wait for a message or a receipt.
    pub(crate) fn pop(&mut self, now: Duration) -> Option<Frame> {
        let has_receipts = self.takes_pieces != Some(false);
        if let Some(frame) = self.urgent.pop_front() {
            if has_receipts {
                self.window.sent_exempt(frame.len());
            }
            return Some(frame);
        }
        let is_open = !self.is_limited(now) || self.window.in_flight() < self.window.size();
        let frame = match self.express.pop_front() {
            Some(frame) => frame,
            None if is_open => {
                self.overtaken = 0;
                self.rounds.pop()?
            }
            None => return None,
        };
        if has_receipts {
            self.window.sent(now, frame.len());
        }
        Some(frame)
    }

    pub(crate) fn receive(&mut self, now: Duration, receipt: Receipt) {
        self.takes_pieces.get_or_insert(receipt != Receipt::Plain);
        if receipt == Receipt::Piece {
            self.window.acknowledged(now);
        }
    }

    fn is_limited(&self, now: Duration) -> bool {
        self.takes_pieces == Some(true) && now < self.contended_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{links::Budget, pieces::Joiner};

    const NOW: Duration = Duration::from_secs(1);
    const BULK_BYTES: usize = 512 << 10;

    fn outbox(first: Receipt) -> Outbox {
        let mut outbox = Outbox::default();
        outbox.receive(NOW, first);
        outbox
    }

    /// A group's tenant is its number divided by ten.
    fn push(outbox: &mut Outbox, group: u8, class: Class, bytes: usize) -> Bytes {
        let packet: Bytes = (0..=group).cycle().take(bytes).collect();
        let (party, permit) = (Party::Tenant([group / 10; 32]), Budget::new().take(&packet).unwrap());
        outbox.push(NOW, Message { group: GroupId([group; 32]), party, class, packet: packet.clone(), permit });
        packet
    }

    /// The messages that arrive before the outbox has to wait, by group.
    fn send(outbox: &mut Outbox, joiner: &mut Joiner) -> Vec<(u8, Bytes)> {
        let frames = std::iter::from_fn(|| outbox.pop(NOW)).map(|frame| [&frame.head[4..], &frame.body].concat());
        frames.filter_map(|frame| joiner.take(&frame).unwrap()).map(|(group, packet)| (group.0[0], packet)).collect()
    }

    #[test]
    fn neither_a_lone_group_nor_an_older_peer_has_a_limit_or_gets_pieces() {
        for (first, groups) in [(Receipt::Alive, [10, 10]), (Receipt::Plain, [10, 20])] {
            let mut outbox = outbox(first);
            push(&mut outbox, 30, Class::Control, 100);
            for group in groups.repeat(8) {
                push(&mut outbox, group, Class::Write, BULK_BYTES);
            }
            let lengths: Vec<_> = std::iter::from_fn(|| outbox.pop(NOW)).map(|frame| frame.body.len()).collect();
            assert_eq!(lengths, [&[100][..], &[BULK_BYTES; 16]].concat());
        }
    }

    #[test]
    fn leases_and_small_commits_overtake_bulk_data() {
        let (mut outbox, mut joiner) = (outbox(Receipt::Alive), Joiner::default());
        let earlier = push(&mut outbox, 20, Class::Acknowledgement, 100);
        push(&mut outbox, 10, Class::Write, BULK_BYTES);
        assert_eq!(send(&mut outbox, &mut joiner), [(20, earlier)]);
        push(&mut outbox, 10, Class::Write, 200);
        let lease = push(&mut outbox, 10, Class::Control, 100);
        let commit = push(&mut outbox, 20, Class::Write, 8 << 10);
        assert_eq!(send(&mut outbox, &mut joiner), [(10, lease), (20, commit)]);
    }

    #[test]
    fn neither_small_commits_nor_acknowledgements_starve_a_large_commit() {
        let (mut outbox, mut joiner) = (outbox(Receipt::Alive), Joiner::default());
        push(&mut outbox, 20, Class::Write, 100);
        push(&mut outbox, 10, Class::Write, BULK_BYTES);
        let has_arrived = (0..100).any(|_| {
            push(&mut outbox, 20, Class::Write, PIECE_BYTES);
            push(&mut outbox, 30, Class::Acknowledgement, PIECE_BYTES);
            let arrived = send(&mut outbox, &mut joiner);
            (0..2).for_each(|_| outbox.receive(NOW + Duration::from_millis(1), Receipt::Piece));
            arrived.iter().any(|(group, _)| *group == 10)
        });
        assert!(has_arrived);
    }

    #[test]
    fn a_tenant_with_many_groups_gets_one_share_and_its_messages_arrive_whole_and_in_order() {
        let (mut outbox, mut joiner) = (outbox(Receipt::Alive), Joiner::default());
        let mut sent = Vec::new();
        for group in [10, 11, 12, 13, 20, 20, 20, 20] {
            sent.push((group, push(&mut outbox, group, Class::Write, BULK_BYTES + sent.len())));
        }
        let mut arrived = Vec::new();
        for _ in 0..1000 {
            arrived.extend(send(&mut outbox, &mut joiner));
            outbox.receive(NOW + Duration::from_millis(1), Receipt::Piece);
        }
        assert_eq!(arrived.iter().map(|(group, _)| *group).collect::<Vec<_>>(), [10, 20, 11, 20, 12, 20, 13, 20]);
        arrived.sort_by_key(|(group, _)| *group);
        assert!(arrived == sent);
    }
}
