//! Tenants who keep restoring their apps in place and never wait for the result, and volumes that count their swaps.

use std::{collections::BTreeMap, time::Duration};

use bocage_protocol::{
    app::internal::CopyFacts,
    cell::{Description, rollout::Intent},
    codec::{self, Blob},
    id::{CellId, ContentHash},
    internal::operation::{self, Data, Kind, Loaded, Operation, Order, Phase},
};

use super::{Ended, Handle, Step, World};
use crate::{Property, check::restores::Swaps, world::WORLD};

/// The longest pause between two orders. Many come while a copy runs, and are refused.
const PAUSE_MS_MAX: u64 = 10_000;
/// Longer than the pause between two faults of a storm.
const COPY_MS_MAX: u64 = 12_000;

#[derive(Default)]
pub(super) struct Restores {
    swaps: Swaps,
    /// The newest state that any node's controller has seen. The world's own round of descriptions lags by seconds.
    newest: BTreeMap<CellId, Description>,
}

impl World {
    pub(crate) fn add_restores(&mut self) {
        self.control().restores = Some(Restores::default());
        self.control_later(WORLD, Duration::from_secs(1), Step::Restore);
    }

    pub(super) fn order_restores(&mut self) {
        if self.healed.is_some() {
            return;
        }
        for app in 0..self.apps.len() {
            let Some(release) = self.apps[app].newest().map(|(_, newest)| newest.current) else { continue };
            let source = ContentHash::of(&codec::encode(&self.at));
            let data =
                Data::Backup { plan: source, key: Blob::default(), size_bytes: 1, until_ms: None, time: self.wall() };
            let order = Order { kind: Kind::Restore, source, release, data, only: None, scale: None, secrets: None };
            self.send_change(app, Intent::default(), Operation::action(Some(&order)));
        }
        let pause = Duration::from_millis(self.control().rng.below(PAUSE_MS_MAX));
        self.control_later(WORLD, pause, Step::Restore);
    }

    /// Also checks what the node sees of the operation.
    pub(super) fn copy_facts(&mut self, node: u32, app: &Description) -> CopyFacts {
        let Some(Restores { swaps, newest }) = &mut self.control().restores else { return CopyFacts::default() };
        if newest.get(&app.cell).is_none_or(|known| known.position() < app.position()) {
            newest.insert(app.cell, app.clone());
        }
        let (chain, found) = (swaps.chain(app.cell), swaps.observe(app));
        self.note(Property::Always, Some(node), found);
        CopyFacts { is_ready: true, chain: Some(chain), copied_bytes: 0 }
    }

    pub(super) fn start_copy(&mut self, handle: Handle, attempt: Operation) {
        if attempt.chain != Some(self.restores().swaps.chain(handle.key.1)) {
            return self.start_task(handle, "restores_unsure", failed("the volumes were replaced meanwhile", true));
        }
        if self.is_unlucky() {
            return self.start_task(handle, "copies_failed", failed("the target is down", false));
        }
        let takes = Duration::from_millis(self.control().rng.below(COPY_MS_MAX));
        self.control_later(handle.key.0, takes, Step::Swap(handle, Box::new(attempt)));
    }

    /// The replicas accept the warrant of the present attempt only. Its node may crash before it reports the swap.
    pub(super) fn swap_volumes(&mut self, handle: Handle, attempt: &Operation) {
        let (node, cell, _) = handle.key;
        if self.slot(handle).is_none() {
            return;
        }
        let is_present = self.restores().newest.get(&cell).and_then(Operation::of).is_some_and(|present| {
            (present.id, present.attempts, present.phase) == (attempt.id, attempt.attempts, Phase::Copying)
        });
        if !is_present {
            return self.start_task(handle, "copies_superseded", failed("it was superseded", false));
        }
        let found = self.restores().swaps.swap(cell, attempt.id);
        self.note(Property::Always, Some(node), found);
        self.start_task(handle, "restores_made", Ended::Copy(operation::Step::Finish(Loaded::default())));
    }

    fn restores(&mut self) -> &mut Restores {
        self.control().restores.as_mut().expect("only a run with restores has their events")
    }
}

fn failed(error: &str, is_final: bool) -> Ended {
    Ended::Copy(operation::Step::Fail { error: error.into(), is_final })
}
