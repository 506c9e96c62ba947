//! A simulated backup target, and volumes whose position is the second of the run.

use std::{collections::BTreeMap, time::Duration};

use bocage_protocol::{
    app::{
        Action, Record as _, View,
        backup::{Made, Plan, Shipped},
        certificates::SealedKey,
    },
    codec::{self, Blob},
};

use super::{Handle, tasks::Ended};
use crate::{
    report::Property,
    world::{MILLI, World},
};

/// Stands in for the tenant, who asks for a backup each minute.
pub(super) fn set_plan(view: &View<'_>) -> Option<Action<()>> {
    let (every, access) = (Duration::from_mins(1), SealedKey::new(Blob::default(), BTreeMap::new()));
    let mut plan = Plan::new("s3://vault".into(), every, every, access, Blob::default());
    plan.set = view.now.wall;
    let is_wanted = view.app.leader == Some(view.me) && view.app.removed.is_none() && Plan::of(view.app).is_none();
    is_wanted.then(|| Action::Write(Some(plan).replacing(view.app)))
}

impl World {
    pub(crate) fn add_target_outage(&mut self) {
        self.control().has_outage = true;
    }

    pub(super) fn volume_position(&self) -> u64 {
        self.at / (1_000 * MILLI)
    }

    pub(super) fn back_up(&mut self, handle: Handle, view: &View<'_>) {
        if self.is_unlucky() {
            return self.start_task(handle, "backups_failed", Ended::Backup(Err("the target is full".into())));
        }
        let (position, mut made) = (self.volume_position(), Made::default());
        (made.id, made.time, made.position) = (position.to_string(), view.now.wall, Some(codec::encode(&position)));
        self.control().check.backed_up(view.app.cell, position);
        self.start_task(handle, "backups_made", Ended::Backup(Ok(made)));
    }

    pub(super) fn ship(&mut self, handle: Handle, view: &View<'_>, after: &[u8]) {
        let shipped = if self.control().has_outage && self.healed.is_none() {
            Shipped::Failed("the target is down".into())
        } else if !self.is_unlucky() {
            let (from, to) = (codec::decode("position", after).expect("this run encoded it"), self.volume_position());
            let found = self.control().check.archived(view.app.cell, from, to);
            self.note(Property::Always, Some(handle.key.0), found);
            Shipped::Through { position: codec::encode(&to), until: view.now.wall }
        } else if self.is_unlucky() {
            Shipped::Gone
        } else {
            Shipped::Failed("the target is full".into())
        };
        self.start_task(handle, "shipments", Ended::Shipment(shipped));
    }
}
