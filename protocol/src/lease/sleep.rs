//! Leases of sleeping cells: their time stands still, so nobody renews them. A replica on this node says whether its cell sleeps;
//! where there is none, the leader does, and its word holds as long as the link to it does.
use super::{Leases, Output, RENEWALS_PER_LEASE, held};
use crate::{
    cell::Message,
    id::{CellId, InstanceId, NodeId},
    time::Now,
};

impl Leases {
    pub(super) fn sleeps(&self, cell: CellId) -> bool {
        self.cells.get(&cell).is_some_and(|seen| seen.asleep.is_some())
    }

    /// The replica here says so.
    pub(super) fn local_sleeps(&mut self, now: Now, cell: CellId, asleep: bool) {
        let me = self.identity.node();
        self.set_asleep(now, cell, asleep.then_some(me));
    }

    /// The leader says so, to a host without a replica.
    pub(super) fn hear(&mut self, now: Now, from: NodeId, cell: CellId, message: &Message) {
        let Some(seen) = self.cells.get(&cell).filter(|seen| !seen.local) else { return };
        let description = seen.told.read();
        let line = description.line;
        if !description.members.iter().any(|member| member.node == from) {
            return;
        }
        match *message {
            Message::Sleep { line: said, term, index } if said == line => {
                self.set_asleep(now, cell, Some(from));
                self.outbox.push(Output::Send { to: from, cell, message: Message::Slept { line, term, index } });
                // A certificate can be renewed between two lease renewals, and none follows while the cell sleeps.
                // The rollout's record is always present, and a host needs it only together with a new release or secrets.
                let mut keys = description.hosting.iter().flat_map(|it| it.annotations.keys());
                if description.applied < index && keys.any(|key| key != crate::cell::rollout::Rollout::KEY) {
                    self.look(now, cell);
                }
            }
            Message::Wake { line: said } if said == line => self.wake(now, cell),
            _ => {}
        }
    }

    /// Whatever slept on the word of this node is awake: another may lead by now, and wait for renewals.
    pub(super) fn wake_without(&mut self, now: Now, peer: NodeId) {
        let relied = self.cells.iter().filter(|(_, seen)| !seen.local && seen.asleep == Some(peer));
        for cell in relied.map(|(cell, _)| *cell).collect::<Vec<_>>() {
            self.wake(now, cell);
        }
    }

    fn wake(&mut self, now: Now, cell: CellId) {
        self.set_asleep(now, cell, None);
    }

    /// Stops the clocks of a cell's leases, or starts them as if each had just been renewed. A nap puts no renewal off: a leader who
    /// cannot get all to sleep tries again and again, and his time runs on.
    fn set_asleep(&mut self, now: Now, cell: CellId, on: Option<NodeId>) {
        let Some(seen) = self.cells.get_mut(&cell) else { return };
        let was_awake = std::mem::replace(&mut seen.asleep, on).is_none();
        if was_awake == on.is_none() {
            return;
        }
        let instances: Vec<InstanceId> = self.held_of(cell).collect();
        for instance in instances {
            if let Some(held) = self.held.get_mut(&instance).filter(|_| on.is_none()) {
                let every = held.duration / RENEWALS_PER_LEASE;
                let was_a_nap = now.instant < held.renew_at + every;
                let anew = now.instant + held::until_renewal(now.wall, cell, every);
                held.renew_at = if was_a_nap { held.renew_at.max(now.instant) } else { anew };
            }
            if on.is_some() {
                self.on_confirmed(instance);
            }
            self.arm(instance);
        }
        self.care(now, cell);
    }
}
