//! A voter that runs the real replica, and also sends whatever it likes. What must hold for the others despite it.
use std::collections::BTreeMap;

use bocage_base::id::ContentHash;
use bocage_membership::attestation::{Attested, Proof, chain};

use super::{
    daemons::{root, wall_ms},
    world::{Verdict, World, Written, node},
};
use crate::{
    Deed, Order,
    batch::Key,
    codec::{Data, encode},
    replica::{
        Replica,
        command::{Command, Content, Reason},
        memory::Memory,
        message::{Body, Envelope, Note},
        motion::Motion,
    },
};

/// The host of the liar's second replica.
pub(super) const TWIN: usize = 4;
/// The tree of data that no log entry wrote.
pub(super) const FORGED: u64 = 666;
pub(super) const DAYS_KEPT: u32 = 3;

#[derive(Default)]
pub(super) struct Liar {
    pub index: usize,
    /// The node that talks to the twin instead.
    pub deceived: Option<usize>,
    /// The twin sends no digest.
    pub is_discreet: bool,
    pub forges_images: bool,
    /// The root that it claims to each receiver for a state.
    forged: BTreeMap<(usize, ContentHash), ContentHash>,
    motions: BTreeMap<ContentHash, Motion>,
    /// The tenant's snapshots, each with an honest node that has held it.
    pub promised: Vec<(usize, Content, Written)>,
}

impl World {
    pub(super) fn is_honest(&self, index: usize) -> bool {
        self.liar.as_ref().is_none_or(|liar| ![liar.index, TWIN].contains(&index))
    }

    pub(super) fn liar(&mut self) -> &mut Liar {
        self.liar.as_mut().unwrap()
    }

    pub(super) fn lying(&mut self) -> &mut Replica<Memory> {
        let index = self.liar().index;
        self.replica(index).unwrap()
    }

    /// Takes the leadership without asking for votes.
    pub(super) fn usurp(&mut self, index: usize, term: u64) {
        let Some(replica) = self.replica(index).filter(|it| !it.is_sidelined()) else { return };
        let raft = &mut replica.node.raft;
        if raft.promotable() && raft.raft_log.persisted == raft.raft_log.last_index() {
            raft.become_follower(term, 0);
            raft.become_candidate();
            raft.become_leader();
            raft.bcast_append();
        }
    }

    /// Proposes the command bare and with its own seal twice over, and asks the others for theirs.
    pub(super) fn push(&mut self, command: &Command, order: Option<Order>) {
        let replica = self.lying();
        let motion = Motion { by: replica.me.node, command: Data::of(command), order };
        let subject = replica.subject(&motion);
        replica.propose(encode(command));
        replica.propose(encode(&Command::Sealed(motion.clone().into(), vec![replica.seal(subject).unwrap(); 2])));
        replica.broadcast(&Note::Motion(motion.clone()));
        self.liar().motions.insert(subject, motion);
    }

    /// Returns the apparent sender and the real receiver.
    pub(super) fn intercept(&mut self, from: usize, to: usize, envelope: &mut Envelope) -> Option<(usize, usize)> {
        let Some(liar) = &mut self.liar else { return Some((from, to)) };
        let (index, deceived) = (liar.index, liar.deceived);
        if let Body::Note(note) = &mut envelope.body {
            match &mut **note {
                Note::Measure(measure) if from == index => {
                    measure.root = *liar.forged.get(&(to, measure.state)).unwrap_or(&measure.root);
                }
                Note::Digest(_) if from == TWIN && liar.is_discreet => return None,
                // It does not give itself away.
                Note::Recall if from == TWIN => return None,
                Note::Verdict(subject, Some(seal)) if to == index => {
                    if let Some((motion, replica)) = liar.motions.remove(subject).zip(self.replica(index)) {
                        let seals = vec![replica.seal(*subject)?, seal.clone()];
                        replica.propose(encode(&Command::Sealed(motion.into(), seals)));
                    }
                }
                _ => {}
            }
        }
        match (from, to) {
            (TWIN, _) => (Some(to) == deceived).then_some((index, to)),
            _ if from == index && Some(to) == deceived => None,
            _ if to == index && Some(from) == deceived => Some((from, TWIN)),
            route => Some(route),
        }
    }

    pub(super) fn forger(&self) -> Option<usize> {
        self.liar.as_ref().filter(|liar| liar.forges_images).map(|liar| liar.index)
    }

    pub(super) fn forge_image(&mut self, from: usize, to: usize, state: ContentHash, mut written: Written) -> Written {
        if self.forger() == Some(from) {
            written.insert(0, (0, Key::header(FORGED).at(to as u64)));
            self.liar().forged.insert((to, state), root(&written));
        }
        written
    }

    pub(super) fn note_digests(&mut self, index: usize) {
        let digests = std::mem::take(&mut self.replica(index).unwrap().disk_mut().digests);
        self.daemons.links.extend(digests);
    }

    /// Tries to frame the sender, as a liar could that has seen every entry and will sign anything.
    pub(super) fn check_signature(&mut self, index: usize, envelope: &Envelope) -> Verdict {
        let Body::Note(note) = &envelope.body else { return Ok(()) };
        let attested = match &**note {
            Note::Digest(attested) => attested,
            Note::Measure(measure) if let Some(attested) = &measure.attested => attested,
            _ => return Ok(()),
        };
        let (signer, claim) = attested.open().unwrap();
        if !self.is_honest(index) || signer.0 != node(index).0 {
            return Ok(());
        }
        let before = self.daemons.signed.insert(index, attested.clone());
        if claim.content.is_some_and(|root| *self.daemons.roots.entry(claim.history).or_insert(root) != root)
            || before.is_some_and(|before| self.contradict([before, attested.clone()]))
        {
            return Err("an honest operator can be named");
        }
        Ok(())
    }

    fn contradict(&self, mut both: [Attested; 2]) -> bool {
        both.sort_by_key(|it| it.open().unwrap().1.index);
        let ([first, last], links) = (both.each_ref().map(|it| it.open().unwrap().1), &self.daemons.links);
        let (mut base, mut bridge) = (last.history, Vec::new());
        for index in (first.index..last.index).rev() {
            let link = links[&(index + 1, base)];
            let mut known = links.range((index, ContentHash([0; 32]))..).map(|((_, digest), _)| *digest);
            let Some(previous) = known.find(|digest| chain(*digest, link) == base) else { return false };
            base = previous;
            bridge.insert(0, link);
        }
        let [earlier, later] = both;
        base != first.history && Proof::Equivocation { earlier, later, base, bridge }.verify().is_some()
    }

    pub(super) fn check_honest(&self, index: usize) -> Verdict {
        let Some(replica) = self.hosts[&index].replica.as_ref().filter(|_| self.is_honest(index)) else {
            return Ok(());
        };
        let (control, daemons, is_recovered) = (replica.control(), &self.daemons, self.plan.recovery > 0);
        let replacements = daemons.orders.iter().filter(|order| matches!(order.deed, Deed::Replace(_))).count();
        let broken = [
            (control.epoch.is_some_and(|it| !daemons.leases.contains(&(it.1, it.0.lease))), "a writer had no lease"),
            (control.plan.as_ref().is_some_and(|it| it.snapshots_kept != DAYS_KEPT), "a forged plan applied"),
            (control.voters().count() == 1 && !is_recovered, "one voter is left"),
            (control.last_tree > 1 + replacements as u64, "volumes were replaced without an order"),
            (control.snapshots.values().any(|it| it.content.bytes != 1), "a junk snapshot is listed"),
            (
                replica.disk().written.first().is_some_and(|it| it.1.tree == FORGED) && !is_recovered,
                "an altered image was installed",
            ),
        ];
        broken.into_iter().find(|it| it.0).map_or(Ok(()), |it| Err(it.1))
    }

    /// Each snapshot within its retention has a number that leads to its data, at every honest node that held it.
    pub(super) fn check_snapshots(&self) -> Verdict {
        for (index, content, data) in &self.liar.as_ref().unwrap().promised {
            let host = &self.hosts[index];
            let replica = host.replica.as_ref().unwrap();
            let listed = replica.control().snapshots.iter().map(|(id, record)| (*id, record.content));
            let by_number: BTreeMap<_, _> = replica.vault().all().chain(listed).collect();
            let is_kept = by_number.values().any(|it| it == content)
                && host.blobs.get(&content.root).is_some_and(|it| it.0 == *data);
            let age = (wall_ms() / 1000 - content.time) / 86_400;
            if !is_kept && (content.reason != Reason::Daily || age < DAYS_KEPT.into()) {
                return Err("a snapshot was lost");
            }
        }
        Ok(())
    }
}
