//! Draws sequences of faults in which the later ones meet the repair of the earlier ones.

use bocage_protocol::random::Rng;

use crate::scenario::{
    Volume, VolumeFault,
    VolumeFaultKind::{
        self, BrokenLink, Crash, Cut, DiskFailed, DiskFull, Drain, Evict, Power, Recover, Replace, RunnerDown,
        RunnerWiped, Silence, Wipe,
    },
    VolumeRole::{self, Leader, Learner, Spare, Standby, Writer},
};

const LOSSES: &[VolumeFaultKind] = &[DiskFailed, DiskFull, RunnerDown, RunnerWiped, Crash, Power, Wipe, Replace, Cut];
const VOTERS: &[VolumeRole] = &[Writer, Standby, Leader];
const MEMBERS: &[VolumeRole] = &[Writer, Standby, Leader, Learner];

struct Draw<'a> {
    rng: &'a mut Rng,
    at_s: u64,
    faults: Vec<VolumeFault>,
}

/// Each sequence begins in its own part of the duration, and may reach into the next.
pub(crate) fn draw(spec: &Volume, duration_s: u64, rng: &mut Rng) -> Vec<VolumeFault> {
    let copy_s = spec.size_mib * 8 / spec.link_mbit;
    let mut draw = Draw { rng, at_s: 0, faults: Vec::new() };
    if spec.random_faults > 0 && draw.rng.chance(150) {
        draw.then(0, LOSSES, &[Writer, Standby]);
    }
    for number in 0..spec.random_faults {
        let part_s = duration_s / spec.random_faults;
        draw.at_s = number * part_s + draw.rng.below(part_s / 2 + 1);
        draw.sequence(copy_s);
    }
    draw.faults.retain(|fault| fault.at_s < duration_s);
    for fault in &mut draw.faults {
        fault.for_s = fault.for_s.map(|for_s| for_s.min(duration_s - fault.at_s));
    }
    draw.faults
}

impl Draw<'_> {
    fn sequence(&mut self, copy_s: u64) {
        match self.rng.below(10) {
            0 => self.then(0, &[Silence], &[]),
            1 => self.then(0, &[BrokenLink], &[Writer]),
            2 => self.then(0, LOSSES, VOTERS),
            3 | 4 => self.then(0, LOSSES, VOTERS).then(copy_s + 30, LOSSES, MEMBERS),
            5 | 6 => self.then(0, &[Evict, Drain], VOTERS).then(copy_s, LOSSES, MEMBERS),
            7 => self.then(0, LOSSES, VOTERS).then(5, LOSSES, VOTERS).then(60, &[Recover], &[]),
            8 => self.then(0, &[Evict], VOTERS).then(copy_s, LOSSES, VOTERS).then(5, LOSSES, VOTERS),
            _ => self.then(0, &[DiskFailed, DiskFull], &[Spare]).then(0, LOSSES, &[Spare]).then(5, LOSSES, VOTERS),
        };
    }

    fn then(&mut self, within_s: u64, kinds: &[VolumeFaultKind], roles: &[VolumeRole]) -> &mut Self {
        self.at_s += self.rng.below(within_s + 1);
        let what = kinds[self.rng.index(kinds.len()).expect("there is a kind")];
        let who = self.rng.index(roles.len()).map(|index| roles[index]);
        let for_s = match self.rng.below(3) {
            _ if what == Silence => Some(2 + self.rng.below(11)),
            0 if !matches!(what, Evict | Drain) => Some(1 + self.rng.below(20)),
            1 => Some(20 + self.rng.below(160)),
            _ => None,
        };
        self.faults.push(VolumeFault { at_s: self.at_s, for_s: for_s.filter(|_| what.lasts()), what, who });
        self
    }
}
