//! The electors of the newest charter, with the keys by which it knows them. A bare majority of them signs whatever a scenario wants.
use std::time::Duration;

use bocage_protocol::{
    charter::{Ballot, Charter, Invite, Matter, Motion, Papers, Seat, Values},
    identity::{Envelope, Keypair, Signed},
    time::Timestamp,
};

/// An amendment is in force so long after a scenario has it made.
const NOTICE: Duration = Duration::from_secs(10);

/// See the top of this file.
#[derive(Debug)]
pub(crate) struct Electors {
    pub(crate) charter: Charter,
    /// In the order of its electorate.
    keys: Vec<Keypair>,
}

impl Electors {
    pub(crate) fn new(charter: Charter, keys_of: impl Fn(&Seat) -> Keypair) -> Self {
        Self { keys: charter.electorate.iter().map(keys_of).collect(), charter }
    }

    /// A motion under this charter.
    pub(crate) fn motion(&self, by: &Keypair, matter: Matter, made: Timestamp) -> Signed<Motion> {
        Signed::seal(by, &Motion { mesh: self.charter.mesh, charter: self.charter.hash(), matter, made })
    }

    /// As many ballots as carry it, and no more.
    pub(crate) fn ballots(&self, motion: &Signed<Motion>, at: Timestamp) -> impl Iterator<Item = Envelope> {
        let yes = move |seat: &Seat| Ballot { motion: motion.hash(), elector: seat.id(), yes: true, at };
        self.majority().map(move |(seat, keys)| Signed::seal(keys, &yes(seat)).envelope().clone())
    }

    /// An invite as each of a majority has signed it.
    pub(crate) fn sponsor(&self, invite: &Invite) -> Vec<Envelope> {
        self.majority().map(|(_, keys)| Signed::seal(keys, invite).envelope().clone()).collect()
    }

    /// A motion of the first of them, once for each ballot that it needs.
    pub(crate) fn carry(&self, matter: Matter, at: Timestamp) -> Vec<Papers> {
        let motion = self.motion(&self.keys[0], matter, at);
        let papers = |ballot| Papers { statements: vec![motion.envelope().clone(), ballot], founding: None };
        self.ballots(&motion, at).map(papers).collect()
    }

    /// Hands over to these, at least one. No run lasts for the first charter's notice of a day, so ballots are as old as it takes.
    pub(crate) fn amend(&mut self, successors: Vec<(Seat, Keypair)>, now: Timestamp) -> Vec<Papers> {
        let (electorate, keys) = successors.into_iter().unzip();
        let at = now + NOTICE - self.charter.values.notice;
        let charter = self.charter.next(electorate, Values { notice: NOTICE, ..self.charter.values }, at);
        let ballots = self.carry(Matter::Amend(Box::new(charter.clone())), at);
        *self = Self { charter, keys };
        ballots
    }

    /// Amends the dominance cap, and returns the motion with all the ballots that carry it.
    pub(crate) fn set_cap(&mut self, dominance_permille: u32, at: Timestamp) -> Papers {
        // The short notice lets a later `amend` take effect within the run.
        let values = Values { dominance_permille, notice: NOTICE, ..self.charter.values };
        let charter = self.charter.next(self.charter.electorate.clone(), values, at);
        let motion = self.motion(&self.keys[0], Matter::Amend(Box::new(charter.clone())), at);
        let statements = std::iter::once(motion.envelope().clone()).chain(self.ballots(&motion, at)).collect();
        self.charter = charter;
        Papers { statements, founding: None }
    }

    fn majority(&self) -> impl Iterator<Item = (&Seat, &Keypair)> {
        self.charter.electorate.iter().zip(&self.keys).take(self.charter.needed())
    }
}
