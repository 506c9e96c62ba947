//! What this machine has, against which an offer is checked: who offers more than that is refused by nobody but the first
//! app that fails on it.
use std::path::Path;

use bocage_client::failure::{Exit, Failure};
use bocage_node::{
    machine::{cpu_millis, memory_mib},
    settings::OfferSettings,
};

use crate::say;

/// A machine's resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Machine {
    pub(crate) cpu_millis: u64,
    pub(crate) memory_mib: u64,
    /// Free on the disk of the node's folder.
    pub(crate) disk_gib: u64,
}

impl Machine {
    /// This one. What cannot be found out is taken to be without end.
    pub(crate) fn here(folder: &Path) -> Self {
        Self {
            cpu_millis: cpu_millis().unwrap_or(u64::MAX),
            memory_mib: memory_mib().unwrap_or(u64::MAX),
            disk_gib: disk_gib(folder).unwrap_or(u64::MAX),
        }
    }

    /// Whether an offer is within it.
    pub(crate) fn check(&self, offer: &OfferSettings) -> Result<(), Failure> {
        let beyond = |offered: String, has: String, flag: &str| {
            let what = format!("the offer exceeds this machine's capacity: {offered} offered, but it has {has}");
            Err(Failure::new(Exit::Usage, "offer-beyond-machine", what)
                .next(format!("reduce the offer with {flag}, leaving headroom for the system")))
        };
        let cores = |millis: u64| format!("{}.{:03} cores", millis / 1_000, millis % 1_000);
        let memory = |mib: u64| format!("{} of memory", say::in_bytes(mib.saturating_mul(1 << 20)));
        if offer.cpu_millis > self.cpu_millis {
            return beyond(cores(offer.cpu_millis), cores(self.cpu_millis), "--cpu CORES");
        }
        if offer.memory_mib > self.memory_mib {
            return beyond(memory(offer.memory_mib), memory(self.memory_mib), "--memory BYTES");
        }
        if offer.disk_gib > self.disk_gib {
            let (offered, has) = (format!("{} GiB of disk", offer.disk_gib), format!("{} GiB free", self.disk_gib));
            return beyond(offered, has, "--disk BYTES");
        }
        Ok(())
    }

    /// The offer, or half of the machine where that is less.
    pub(crate) fn at_most_half(&self, offer: OfferSettings) -> OfferSettings {
        OfferSettings {
            cpu_millis: offer.cpu_millis.min(self.cpu_millis / 2),
            memory_mib: offer.memory_mib.min(self.memory_mib / 2),
            disk_gib: offer.disk_gib.min(self.disk_gib / 2),
            ..offer
        }
    }
}

/// Free where the folder is, or will be.
fn disk_gib(folder: &Path) -> Option<u64> {
    let folder = std::path::absolute(folder).ok()?;
    let there = folder.ancestors().find(|path| path.exists())?;
    let stat = rustix::fs::statvfs(there).ok()?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize) >> 30)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quantity::euro;

    #[test]
    fn an_offer_beyond_the_machine_is_refused_by_the_resource_that_it_lacks() {
        let machine = Machine { cpu_millis: 4_000, memory_mib: 8_192, disk_gib: 100 };
        let offer = OfferSettings {
            cpu_millis: 4_000,
            memory_mib: 8_192,
            disk_gib: 100,
            currency: euro(),
            cpu_core_month: 1,
            memory_gib_month: 1,
            disk_gib_month: 1,
        };
        assert!(machine.check(&offer).is_ok());
        for (more, flag) in [
            (OfferSettings { cpu_millis: 4_001, ..offer }, "--cpu"),
            (OfferSettings { memory_mib: 8_193, ..offer }, "--memory"),
            (OfferSettings { disk_gib: 101, ..offer }, "--disk"),
        ] {
            let failure = machine.check(&more).unwrap_err();
            assert!(failure.next.unwrap().contains(flag), "{}", failure.what);
        }
        let here = Machine::here(Path::new("/nowhere/at/all"));
        assert!(here.cpu_millis >= 1_000 && here.memory_mib > 0 && here.disk_gib < u64::MAX);
    }
}
