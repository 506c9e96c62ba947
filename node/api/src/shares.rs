//! Shares of the placed work by operator, owner and country, and how concentrated they are.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use bocage_protocol::{
    charter::RollShown,
    id::OperatorId,
    shares::{Counts, Measure, MeshView, Row, Shares},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The names of [`Measure::ALL`].
pub const MEASURES: [&str; 4] = ["votes", "leaders", "instances", "storage"];

/// One node's view of the mesh, from gossip.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MeshStatus {
    pub name: Option<String>,
    /// The charter's dominance cap, in thousandths.
    pub cap_permille: Option<u32>,
    pub totals: Measures<u64>,
    /// In a large mesh, only the nodes that host something.
    pub nodes: Vec<MeshNode>,
    pub operators: Distribution,
    /// By the charter's attestors. An operator without an owner claim is its own owner.
    pub owners: Distribution,
    pub countries: Distribution,
    /// Empty if the cap applies to no work.
    pub capped: Vec<CappedShare>,
}

/// One figure for each kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Measures<T> {
    pub votes: T,
    pub leaders: T,
    pub instances: T,
    /// The disk space that voters reserve.
    pub stored_mib: T,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MeshNode {
    pub node_id: String,
    pub operator: String,
    pub operator_id: String,
    pub jurisdiction: String,
    pub site: String,
    /// Known only for nodes that share a jurisdiction or an app with the one that answers.
    pub down: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Distribution {
    /// Most votes first.
    pub shares: Vec<Share>,
    /// The sum of the squared shares: 1/n for n equal holders, and 0 if nothing is placed.
    pub herfindahl: Measures<f64>,
    /// The fewest holders that together have more than half, and 0 if nothing is placed.
    pub nakamoto: Measures<u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Share {
    pub id: String,
    pub name: String,
    /// The names of its operators.
    pub members: Vec<String>,
    pub placed: Measures<u64>,
    pub percent: Measures<f64>,
}

/// An owner's share of one jurisdiction's capped work. Work is capped if at least four owners could host it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CappedShare {
    pub jurisdiction: String,
    pub owner: String,
    pub owner_id: String,
    pub percent: Measures<f64>,
    /// Those of `votes`, `leaders` and `instances` that have to move away.
    pub over_cap: Vec<String>,
}

impl<T> Measures<T> {
    fn of(figure: impl FnMut(Measure) -> T) -> Self {
        let [votes, leaders, instances, stored_mib] = Measure::ALL.map(figure);
        Self { votes, leaders, instances, stored_mib }
    }

    /// In the order of the fields.
    #[must_use]
    pub fn values(self) -> [T; 4] {
        [self.votes, self.leaders, self.instances, self.stored_mib]
    }
}

/// An id and a name.
type Holder = (String, String);

impl MeshStatus {
    #[doc(hidden)]
    pub fn of(view: &MeshView, roll: Option<&RollShown>) -> Self {
        let names = operator_names(view, roll);
        let name = |id: OperatorId| names.get(&id).cloned().unwrap_or_else(|| id.short());
        let operator = |id: OperatorId| (id.to_string(), name(id));
        let owner = |id| view.claims.group(None, id).map_or_else(|| operator(id), |it| (it.0.to_string(), it.1.into()));
        let by = |holder: &dyn Fn(OperatorId) -> Holder| {
            let idle = names.keys().map(|id| (*id, Counts::default()));
            let all = view.rows.iter().map(|row| (row.operator, row.placed)).chain(idle);
            Distribution::of(all.map(|(id, counts)| (holder(id), name(id), counts)))
        };
        let idle = view.nodes.iter().map(|node| Row::empty(node.by.standing.jurisdiction, node.by.operator));
        let countries = view.rows.iter().copied().chain(idle).map(|row| {
            let code = row.jurisdiction.to_string();
            ((code.clone(), code), name(row.operator), row.placed)
        });
        let totals = sum(view.rows.iter().map(|row| row.placed));
        Self {
            name: roll.and_then(|roll| Some(roll.founding.as_ref()?.name.clone())),
            cap_permille: view.cap_permille,
            totals: Measures::of(|measure| totals.get(measure)),
            nodes: nodes(view),
            operators: by(&operator),
            owners: by(&owner),
            countries: Distribution::of(countries),
            capped: capped(view, owner),
        }
    }
}

impl Distribution {
    /// Each row has a holder, the name of one of its operators, and a part of its work.
    fn of(rows: impl IntoIterator<Item = (Holder, String, Counts)>) -> Self {
        let mut holders = BTreeMap::<Holder, (BTreeSet<String>, Counts)>::new();
        for (holder, operator, counts) in rows {
            let (members, held) = holders.entry(holder).or_default();
            members.insert(operator);
            held.add_all(counts);
        }
        let held: Vec<_> = holders.values().map(|(_, counts)| *counts).collect();
        let total = sum(held.iter().copied());
        let shares = holders.into_iter().map(|((id, name), (members, counts))| Share {
            id,
            name,
            members: members.into_iter().collect(),
            placed: Measures::of(|measure| counts.get(measure)),
            percent: percent(counts, total),
        });
        let mut shares: Vec<_> = shares.collect();
        shares.sort_by_cached_key(|it| (Reverse((it.placed.votes, it.placed.instances)), it.name.clone()));
        Self {
            shares,
            herfindahl: Measures::of(|of| held.iter().fold(0.0, |sum, it| sum + fraction(*it, total, of).powi(2))),
            nakamoto: Measures::of(|of| nakamoto(held.iter().map(|it| it.get(of)).collect(), total.get(of))),
        }
    }
}

fn nodes(view: &MeshView) -> Vec<MeshNode> {
    let nodes = view.nodes.iter().map(|node| MeshNode {
        node_id: node.by.certificate.node.to_string(),
        operator: node.by.certificate.operator.name.clone(),
        operator_id: node.by.operator.to_string(),
        jurisdiction: node.by.standing.jurisdiction.to_string(),
        site: node.by.standing.site.to_string(),
        down: node.is_down,
    });
    nodes.collect()
}

fn capped(view: &MeshView, owner: impl Fn(OperatorId) -> Holder) -> Vec<CappedShare> {
    let (shares, mut owners, mut totals) = (Shares::of(view), BTreeMap::new(), BTreeMap::<_, Counts>::new());
    for row in view.rows.iter().filter(|row| row.capped != Counts::default()) {
        let held = owners.entry((row.jurisdiction, owner(row.operator))).or_insert((row.operator, Counts::default()));
        held.1.add_all(row.capped);
        totals.entry(row.jurisdiction).or_default().add_all(row.capped);
    }
    let capped = owners.into_iter().map(|((jurisdiction, (owner_id, owner)), (operator, held))| {
        let named = Measure::ALL.into_iter().zip(MEASURES);
        let over = named.filter(|(measure, _)| shares.excess_permille(jurisdiction, operator, *measure) > 0);
        CappedShare {
            jurisdiction: jurisdiction.to_string(),
            owner,
            owner_id,
            percent: percent(held, totals[&jurisdiction]),
            over_cap: over.map(|(_, name)| name.to_owned()).collect(),
        }
    });
    capped.collect()
}

fn sum(parts: impl Iterator<Item = Counts>) -> Counts {
    let mut total = Counts::default();
    parts.for_each(|part| total.add_all(part));
    total
}

#[expect(clippy::cast_precision_loss, reason = "the result is only displayed")]
fn fraction(held: Counts, total: Counts, measure: Measure) -> f64 {
    held.get(measure) as f64 / total.get(measure).max(1) as f64
}

fn percent(held: Counts, total: Counts) -> Measures<f64> {
    Measures::of(|measure| 100.0 * fraction(held, total, measure))
}

fn nakamoto(mut amounts: Vec<u64>, total: u64) -> u32 {
    amounts.sort_unstable_by_key(|amount| Reverse(*amount));
    let mut held = 0_u64;
    for (holders, amount) in (1..).zip(amounts) {
        held = held.saturating_add(amount);
        if held > total / 2 {
            return holders;
        }
    }
    0
}

/// The names of the current members and of the operators whose nodes report.
pub fn operator_names(view: &MeshView, roll: Option<&RollShown>) -> BTreeMap<OperatorId, String> {
    let members = roll.into_iter().flat_map(|roll| &roll.members).filter(|member| member.excluded.is_none());
    let reporting = view.nodes.iter().map(|node| (node.by.operator, node.by.certificate.operator.name.clone()));
    members.map(|member| (member.operator.operator(), member.operator.name.clone())).chain(reporting).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(votes: &[u64]) -> MeshStatus {
        let rows = (0..).zip(votes).map(|(number, &votes)| {
            let counts = Counts { votes, ..Counts::default() };
            Row { placed: counts, capped: counts, ..Row::empty("FR".parse().unwrap(), OperatorId([number; 32])) }
        });
        MeshStatus::of(&MeshView { cap_permille: Some(400), rows: rows.collect(), ..MeshView::default() }, None)
    }

    #[test]
    fn concentration_follows_the_definitions() {
        let cases: [(&[u64], f64, u32); 5] =
            [(&[], 0.0, 0), (&[7], 1.0, 1), (&[5; 4], 0.25, 3), (&[2, 5, 3], 0.38, 2), (&[1, 6, 1, 2], 0.42, 1)];
        for (votes, herfindahl, nakamoto) in cases {
            let operators = status(votes).operators;
            assert!((operators.herfindahl.votes - herfindahl).abs() < 1e-9, "{operators:?}");
            assert_eq!((operators.nakamoto.votes, operators.nakamoto.leaders), (nakamoto, 0), "{votes:?}");
        }
    }

    #[test]
    fn only_the_owner_above_the_cap_is_flagged() {
        let over: Vec<_> = status(&[1, 6, 1, 2]).capped.into_iter().filter(|it| !it.over_cap.is_empty()).collect();
        assert_eq!((over.len(), &over[0].owner_id), (1, &OperatorId([1; 32]).to_string()));
        assert_eq!(over[0].over_cap, ["votes"]);
    }
}
