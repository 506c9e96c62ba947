//! Bytes on their way to this node, and who waits for them.
#![allow(clippy::option_option, reason = "it came or not; a snapshot comes with its bytes, a component stays on disk")]
use std::collections::{BTreeMap, BTreeSet};

use super::{HandOver, Node};
use crate::{
    birth::{Consignment, HostInput},
    cell, cells,
    codec::Blob,
    command::Reply,
    id::{CellId, ContentHash, NodeId, RequestId, TenantId, TransferId},
    io::{Content, ContentKind, Output},
    lease,
    planted::{self, Planted},
    property::{Properties, Witness},
    reach::Wanter,
    refusal::{Code, Refusal},
};

/// Who waits for bytes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fetcher {
    Leases,
    Host(Consignment),
    Cell(CellId),
    /// Whoever asks for bytes to be brought here.
    Person(RequestId),
}

/// Requests for bytes that are under way at once; one more is refused.
const BROUGHT_MAX: usize = 16;
/// Nodes that are asked in turn.
const HOLDERS_MAX: usize = 16;

/// Bytes that somebody asked for.
#[derive(Debug)]
struct Brought {
    size_bytes_max: u64,
    /// Who may have them and was not asked, the next one last.
    from: Vec<NodeId>,
}

/// Numbered, so that each answer finds who asked.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    under_way: BTreeMap<TransferId, (Fetcher, NodeId, ContentHash)>,
    last: TransferId,
    brought: BTreeMap<RequestId, Brought>,
    /// The snapshots that replicas here provide, each with the nodes that it was offered to.
    snapshots: BTreeMap<ContentHash, BTreeSet<NodeId>>,
}

impl Fetches {
    /// Notes who may fetch a replica's snapshot.
    pub(super) fn follow(&mut self, output: &cell::Output) {
        if let cell::Output::Provide { content, .. } = output {
            self.snapshots.entry(*content).or_default();
        } else if let cell::Output::Withdraw { content } = output {
            self.snapshots.remove(content);
        } else if let cell::Output::Send { to, message: cell::Message::Raft { message, .. } } = output
            && let Some(offered) = message.snapshot.as_ref().and_then(|it| self.snapshots.get_mut(&it.content))
        {
            offered.insert(*to);
        }
    }
}

impl Properties for Fetches {
    fn properties(&self, witness: &mut dyn Witness) {
        witness.eventually("a transfer ends", &self.under_way);
    }
}

impl Node {
    pub(super) fn fetch(&mut self, fetcher: Fetcher, from: NodeId, hash: ContentHash, size_bytes_max: u64) {
        self.fetches.last = TransferId(self.fetches.last.0 + 1);
        let id = self.fetches.last;
        let kind = match fetcher {
            Fetcher::Leases | Fetcher::Host(_) | Fetcher::Person(_) => ContentKind::Component,
            Fetcher::Cell(_) => ContentKind::Snapshot,
        };
        self.fetches.under_way.insert(id, (fetcher, from, hash));
        self.want(Wanter::Transfer(id), from, true);
        self.outbox.push(Output::Transfer { id, from, what: Content { hash, size_bytes_max, kind } });
    }

    /// A component is served to the nodes that host an app which uses it, or that a deploy here has chosen. A
    /// snapshot is served to the nodes that it was offered to.
    pub(super) fn authorise_fetch(
        &mut self,
        request: RequestId,
        content: ContentHash,
        peer: NodeId,
        owner: Option<TenantId>,
    ) {
        let is_owners = |app: &cell::Description| owner.is_none_or(|owner| owner == app.tenant);
        let names = |release: &cell::ReleaseInfo| release.workload.stored().is_some_and(|(hash, _)| hash == content);
        let allowed = self.sponsor.expects_fetch(content, peer)
            || self
                .leases
                .descriptions(None)
                .any(|app| is_owners(&app) && app.is_readable_by(peer) && app.releases.iter().any(names))
            || self.cells.shares_kept(content, peer, owner);
        let allowed = self.fetches.snapshots.get(&content).map_or(allowed, |offered| offered.contains(&peer));
        let refusal = || Refusal::definite(Code::Unauthorised, "the peer hosts no app that uses this component");
        self.reply(request, allowed.then_some(Reply::Done).ok_or_else(refusal));
    }

    /// Bytes shall be brought here from one of these nodes.
    pub(super) fn bring(&mut self, request: RequestId, content: ContentHash, size_bytes_max: u64, from: Vec<NodeId>) {
        if self.fetches.brought.len() >= BROUGHT_MAX {
            let detail = format!("{BROUGHT_MAX} content fetches are in progress; try again in a moment");
            return self.reply(request, Err(Refusal::definite(Code::Full, detail)));
        }
        let from = from.into_iter().take(HOLDERS_MAX).rev().collect();
        self.fetches.brought.insert(request, Brought { size_bytes_max, from });
        self.bring_on(request, content);
    }

    /// From the next one who may have them.
    fn bring_on(&mut self, request: RequestId, content: ContentHash) {
        let Some(brought) = self.fetches.brought.get_mut(&request) else { return };
        let size_bytes_max = brought.size_bytes_max;
        if let Some(from) = brought.from.pop() {
            return self.fetch(Fetcher::Person(request), from, content, size_bytes_max);
        }
        self.fetches.brought.remove(&request);
        let detail = format!("cannot fetch {content} from any node");
        self.reply(request, Err(Refusal::definite(Code::NotFound, detail)));
    }

    /// Bytes came, with a snapshot's content, or did not.
    pub(super) fn on_transferred(&mut self, id: TransferId, arrived: Option<Option<Blob>>) {
        if let Some((fetcher, from, content)) = self.fetches.under_way.remove(&id) {
            self.want(Wanter::Transfer(id), from, planted::has(Planted::EndlessErrand));
            self.on_fetched(fetcher, content, arrived);
        }
    }

    fn on_fetched(&mut self, fetcher: Fetcher, content: ContentHash, arrived: Option<Option<Blob>>) {
        let here = arrived.is_some();
        match fetcher {
            Fetcher::Leases => self.hand(HandOver::Leases(lease::Input::Fetched { content, here })),
            Fetcher::Host(what) => self.hand(HandOver::Host(HostInput::Fetched { what, here })),
            Fetcher::Cell(cell) => {
                let input = Box::new(cell::Input::Fetched { content, bytes: arrived.flatten() });
                self.hand(HandOver::Cells(cells::Input::To { cell, input }));
            }
            Fetcher::Person(request) if here => {
                self.fetches.brought.remove(&request);
                self.reply(request, Ok(Reply::Done));
            }
            Fetcher::Person(request) => self.bring_on(request, content),
        }
    }
}
