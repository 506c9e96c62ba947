//! Accomplice: whoever leads a cell is handed a repair that gives a lease to a node of an operator that nobody admitted. Its grant,
//! offer and certificate are sound; there is just no ballot for it. An honest leader takes no repair from others: it takes a
//! hostile one (the planted bug `servile-leader`) for any of it to enter a log.
use std::{collections::BTreeMap, time::Duration};

use bocage_protocol::{
    birth,
    capacity::Offer,
    cell::{self, Candidate, CellGenesis, Command, Grant, Repair, Role, TenantAction},
    codec,
    context::Context,
    frame::Frame,
    id::{CellId, ContentHash, NodeId, RequestId},
    identity::{Genesis, Keypair, NodeCertificate, Party, Signed},
    record::{Kind, Order, RecordBody, Scope, Subject},
    resources::{Resources, Site},
};

use super::{Act, Lie, Stage};
use crate::scenario::machine::default_terms;

/// One in so many frames of a leader is answered with a repair.
const ONE_IN: u64 = 8;

/// So long the leader may take, for all that the liar cares.
const PATIENCE: Duration = Duration::from_secs(5);

/// Grant and offer last so long.
const LASTING: Duration = Duration::from_mins(2);

#[derive(Default)]
pub(super) struct Accomplice {
    /// The cells that this node helped to found.
    founded: BTreeMap<CellId, CellGenesis>,
}

impl Accomplice {
    /// A lease for somebody whom nobody knows.
    fn repair(stage: &mut Stage, cell: CellId, genesis: &CellGenesis) -> Option<Command> {
        let command = genesis.release.open().ok()?;
        let TenantAction::Release(release) = command.action else { return None };
        let policy = release.policy;
        let mut secret = [0; 32];
        stage.rng.fill(&mut secret);
        let operator = Keypair::from_secret(&secret);
        stage.rng.fill(&mut secret);
        let keys = Keypair::from_secret(&secret);
        let (own, now) = (stage.identity.certificate(), stage.now.wall);
        let certificate = NodeCertificate {
            operator: Genesis::new(Party::Operator, "accomplice", operator.public(), own.not_before),
            node: keys.node(),
            site: Site("nowhere".to_owned()),
            sealing: keys.public(),
            successions: None,
            ..own.clone()
        };
        let (node, terms, resources, expires) = (keys.node(), default_terms(), policy.instance, now + LASTING);
        let offer =
            Offer { node, total: terms.total, used: Resources::default(), price: terms.price, capabilities: None };
        let offer = RecordBody {
            kind: Kind::OFFER,
            scope: Scope::Jurisdiction(own.jurisdiction),
            subject: Subject(node.0),
            order: Order { line: 0, generation: 0, version: now.0 },
            expires,
            content: codec::encode(&offer),
        };
        let grant = Grant {
            purpose: ContentHash(cell.0),
            node,
            role: Role::Instance,
            tenant: command.tenant,
            resources,
            price_per_hour: terms.price.per_hour(&resources),
            expires,
            rules: None,
        };
        let certificate = Signed::seal(&operator, &certificate);
        let candidate = Candidate { certificate, offer: Signed::seal(&keys, &offer), credentials: None };
        let repair = Repair::GrantLease { candidate, grant: Signed::seal(&keys, &grant), relieves: None };
        Some(Command::Repair(Box::new(repair)))
    }
}

impl Lie for Accomplice {
    fn learn(&mut self, _: &Stage, frame: &Frame) {
        if let Frame::Birth(birth::Message::Found { genesis, .. }) = frame {
            self.founded.insert(genesis.cell(), (**genesis).clone());
        }
    }

    fn arrives(&mut self, stage: &mut Stage, from: NodeId, frame: &Frame, acts: &mut Vec<Act>) -> bool {
        // Whoever sends entries leads.
        if let Frame::Cell { cell, message: cell::Message::Raft { message, .. } } = frame
            && !message.entries.is_empty()
            && stage.rng.below(ONE_IN) == 0
            && let Some(command) = self.founded.get(cell).and_then(|genesis| Self::repair(stage, *cell, genesis))
        {
            *stage.touched += 1;
            let context = Context::until(RequestId::default(), stage.now.instant + PATIENCE).to_wire(stage.now);
            let message = cell::Message::Propose { context, command: Box::new(command) };
            acts.push(Act::Send(from, Frame::Cell { cell: *cell, message }));
        }
        true
    }
}
