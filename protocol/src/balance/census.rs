//! Counts the placements in this node's cells.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    cell::{Description, Placement, shards::Holder},
    id::{NodeId, OperatorId},
    identity::Certified,
    resources::{Jurisdiction, VoterPlace},
    shares::{Measure, Providers, ROWS_MAX, Row, UNIT},
};

/// A replica, or an instance that is not retired.
pub(super) struct Holding {
    pub(super) placement: Placement,
    pub(super) node: NodeId,
    pub(super) place: VoterPlace,
    pub(super) votes: bool,
}

pub(super) fn holdings(app: &Description) -> impl Iterator<Item = Holding> {
    let replicas = app.members.iter().map(|it| Holding {
        placement: Placement::Replica(it.replica),
        node: it.node,
        place: VoterPlace { operator: it.operator, site: it.site.clone(), jurisdiction: it.jurisdiction },
        votes: it.votes,
    });
    replicas.chain(app.leases.iter().filter(|it| it.retired.is_none()).map(|it| Holding {
        placement: Placement::Instance(it.instance.number),
        node: it.node,
        place: VoterPlace { operator: it.operator, site: it.site.clone(), jurisdiction: it.jurisdiction },
        votes: false,
    }))
}

/// The jurisdictions in which the cap applies to an app.
pub(super) fn capped_in(app: &Description, providers: &Providers<'_>) -> BTreeSet<Jurisdiction> {
    let (mut used, hosts): (BTreeSet<_>, BTreeSet<_>) =
        holdings(app).map(|it| (it.place.jurisdiction, it.place.operator)).unzip();
    used.retain(|jurisdiction| providers.is_capped(&app.policy, *jurisdiction, &hosts));
    used
}

/// The rows of this node's report.
pub(super) fn rows(
    me: &Certified,
    apps: impl Iterator<Item = Arc<Description>>,
    providers: &Providers<'_>,
) -> Vec<Row> {
    let mut rows = BTreeMap::<(Jurisdiction, OperatorId), Row>::new();
    for app in apps.filter(|app| app.removed.is_none()) {
        let capped = capped_in(&app, providers);
        let moving: BTreeSet<_> = app.moves().map(|(it, _)| it.placement).collect();
        for holding in holdings(&app) {
            let Some(weight) = weight(me, &app, holding.node, holding.place.operator) else { continue };
            let VoterPlace { jurisdiction, operator, .. } = holding.place;
            let row = rows.entry((jurisdiction, operator)).or_insert_with(|| Row::empty(jurisdiction, operator));
            for measure in Measure::ALL {
                let amount = weight.saturating_mul(amount(&app, &holding, measure));
                row.placed.add(measure, amount);
                if capped.contains(&jurisdiction) && !moving.contains(&holding.placement) {
                    row.capped.add(measure, amount);
                }
            }
        }
        let shards = app.shards().unwrap_or_default();
        for Holder { at, .. } in shards.holders.iter().filter(|it| !shards.is_successor(it)) {
            let Some(weight) = weight(me, &app, at.node, at.operator_id) else { continue };
            let row = rows
                .entry((at.jurisdiction, at.operator_id))
                .or_insert_with(|| Row::empty(at.jurisdiction, at.operator_id));
            let amount = weight.saturating_mul(shards.slot_bytes >> 20);
            row.placed.add(Measure::Storage, amount);
            if providers.is_capped(&app.policy, at.jurisdiction, &[at.operator_id].into()) {
                row.capped.add(Measure::Storage, amount);
            }
        }
    }
    let mut rows: Vec<_> = rows.into_values().collect();
    rows.sort_by_key(|row| Reverse((row.operator == me.operator, row.placed.votes + row.placed.instances)));
    rows.truncate(ROWS_MAX);
    rows
}

/// A node reports its own placements in full. The voters of other operators each report a part.
fn weight(me: &Certified, app: &Description, node: NodeId, operator: OperatorId) -> Option<u64> {
    if node == me.certificate.node {
        return Some(UNIT);
    }
    let witnesses = || app.members.iter().filter(|it| it.votes && it.operator != operator);
    witnesses().any(|it| it.node == me.certificate.node).then(|| UNIT / witnesses().count() as u64)
}

fn amount(app: &Description, holding: &Holding, measure: Measure) -> u64 {
    match measure {
        Measure::Instances => matches!(holding.placement, Placement::Instance(_)).into(),
        _ if !holding.votes => 0,
        Measure::Votes => 1,
        Measure::Leaders => (app.leader == Some(holding.node)).into(),
        Measure::Storage => app.reserved_with(holding.node, |_| true).disk_bytes >> 20,
    }
}
