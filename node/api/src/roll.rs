//! The mesh's operators, charter and proposals.

use std::collections::BTreeMap;

use bocage_protocol::{
    charter::{self, CaseShown, Counted, Matter, Member, RollShown, Seat, Version},
    codec,
    id::{ContentHash, OperatorId},
    identity::Genesis,
    time::Timestamp,
};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One node's view of the mesh's charter, members and proposals.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Roll {
    /// The mesh's name. Null if this node lacks the founding statement, and so treats every operator as a member.
    pub mesh_name: Option<String>,
    /// CBOR of the founding statement, in base64.
    pub founding: Option<String>,
    /// Whether the operator of the node that answers is a member.
    pub counts: bool,
    /// The version in force.
    pub charter: Option<Charter>,
    /// A version that has passed and is not in force yet.
    pub coming: Option<Charter>,
    /// Current and former members.
    pub operators: Vec<Operator>,
    /// Short names of tenants, for `app.name.zone`.
    #[serde(default)]
    pub aliases: Vec<Alias>,
    /// Proposals, newest first.
    pub motions: Vec<Motion>,
    /// The attestors that the electors have appointed.
    #[serde(default)]
    pub attestors: Vec<Attestor>,
}

/// A party whose claims the mesh trusts.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Attestor {
    pub attestor_id: String,
    pub name: String,
}

/// A version of the charter.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Charter {
    /// The version number, starting at 0.
    pub version: u64,
    /// When it takes effect, in milliseconds since the Unix epoch.
    pub from_ms: u64,
    /// The operators that vote on proposals.
    pub electorate: Vec<Party>,
    /// Electors whose voting key is not their current key. The next amendment updates it.
    #[serde(default)]
    pub by_other_keys: Vec<Party>,
    /// The number of yes votes that a proposal needs.
    pub needed: usize,
    /// The share of the electorate that a proposal needs, in thousandths.
    pub quorum_permille: u32,
    /// The most operators that can be admitted in any 24 hours.
    pub admissions_per_day: u32,
    /// The cap on one owner's share of the work placed in a jurisdiction, in thousandths.
    pub dominance_permille: u32,
    /// The delay between an amendment passing and taking effect.
    pub notice_ms: u64,
    /// The CBOR of the charter, in base64.
    pub document: String,
}

/// An operator by id and name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Party {
    /// The operator's id.
    pub operator_id: String,
    /// The operator's name.
    pub name: String,
}

/// A current or former member of the mesh.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Operator {
    /// The operator's id.
    pub operator_id: String,
    /// The operator's name.
    pub name: String,
    /// When its membership begins, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// When its exclusion takes effect, in milliseconds since the Unix epoch.
    pub excluded_ms: Option<u64>,
    /// It founded the mesh.
    pub founder: bool,
    /// It can currently vote on proposals.
    pub elector: bool,
    /// CBOR of its genesis, in base64.
    pub genesis: String,
    /// The charter entry that would make it an elector with its current key, as CBOR in base64.
    #[serde(default)]
    pub seat: String,
}

/// A tenant's short name, granted or requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Alias {
    /// One DNS label.
    pub name: String,
    /// The tenant's id.
    pub tenant_id: String,
    /// The tenant's display name.
    pub tenant: String,
    /// When it takes effect, in milliseconds since the Unix epoch. Null until it is granted.
    pub since_ms: Option<u64>,
}

/// A proposal and its ballots.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Motion {
    /// The proposal's id.
    pub id: String,
    /// `admit`, `exclude`, `amend`, `alias`, `appoint` or `dismiss`.
    pub matter: String,
    /// For `admit` and `exclude`, the operator concerned.
    pub about: Option<Party>,
    /// The reason for `exclude`, the version for `amend`, or the attestor for `appoint` and `dismiss`.
    pub reason: Option<String>,
    /// For `alias`, the name and its tenant.
    #[serde(default)]
    pub alias: Option<Alias>,
    /// When it was proposed, in milliseconds since the Unix epoch.
    pub made_ms: u64,
    /// Electors that voted yes.
    pub yes: Vec<Party>,
    /// Electors that voted no.
    pub no: Vec<Party>,
    /// Electors that have not voted.
    pub silent: Vec<Party>,
    /// The number of yes votes that it needs.
    pub needed: usize,
    /// When it takes effect, in milliseconds since the Unix epoch. Null until it passes.
    pub effective_ms: Option<u64>,
    /// For `amend`, the proposed charter. Its `from_ms` is 0.
    #[serde(default)]
    pub charter: Option<Charter>,
    /// For `amend`, another proposal has created that version, so this one can never take effect.
    #[serde(default)]
    pub overtaken: bool,
    /// For a pending `amend`, why electors should reject it.
    #[serde(default)]
    pub objection: Option<String>,
    /// The state of the applicant's invite: `use N`, `used` or `expired`.
    pub invite: Option<String>,
    /// The CBOR of `Papers`, in base64: the proposal and its ballots, for submission to another node.
    pub papers: String,
}

impl Party {
    fn of(genesis: &Genesis) -> Self {
        Self { operator_id: genesis.operator().to_string(), name: genesis.name.clone() }
    }

    fn seated(seat: &Seat, shown: &RollShown) -> Self {
        let nobody = || Self { operator_id: seat.id().to_string(), name: seat.name().to_owned() };
        shown.holder(seat).map_or_else(nobody, |holder| Self::of(&holder.operator))
    }
}

impl Alias {
    fn of(name: &str, tenant: &Genesis, since: Option<Timestamp>) -> Self {
        let (tenant_id, since_ms) = (tenant.tenant().to_string(), since.map(|at| at.0));
        Self { name: name.to_owned(), tenant_id, tenant: tenant.name.clone(), since_ms }
    }

    fn asked(matter: &Matter) -> Option<Self> {
        match matter {
            Matter::Alias { name, tenant } => Some(Self::of(name, &tenant.genesis, None)),
            Matter::Admit { .. } | Matter::Exclude { .. } | Matter::Amend(_) | Matter::Attestor { .. } => None,
        }
    }
}

impl Charter {
    fn of(version: &Version, shown: &RollShown) -> Self {
        Self { from_ms: version.from.0, ..Self::moved(&version.charter, shown) }
    }

    fn moved(charter: &charter::Charter, shown: &RollShown) -> Self {
        let party = |seat: &Seat| Party::seated(seat, shown);
        let has_other_key = |seat: &&Seat| shown.holder(seat).is_some_and(|holder| shown.seat_of(holder) != **seat);
        Self {
            version: charter.version,
            from_ms: 0,
            electorate: charter.electorate.iter().map(party).collect(),
            by_other_keys: charter.electorate.iter().filter(has_other_key).map(party).collect(),
            needed: charter.electors().needed,
            quorum_permille: charter.values.quorum_permille,
            admissions_per_day: charter.values.admissions_per_day,
            dominance_permille: charter.values.dominance_permille,
            notice_ms: u64::try_from(charter.values.notice.as_millis()).unwrap_or(u64::MAX),
            document: BASE64.encode(&codec::encode(charter)),
        }
    }
}

impl Motion {
    fn of(case: &CaseShown, shown: &RollShown) -> Self {
        let party = |operator: &OperatorId| {
            let member = shown.members.iter().map(|member| &member.operator).find(|it| it.operator() == *operator);
            Party { operator_id: operator.to_string(), name: member.map(|it| it.name.clone()).unwrap_or_default() }
        };
        let deciding = shown.versions.iter().filter(|version| version.hash == case.motion.charter);
        let seats = deciding.flat_map(|version| &version.charter.electorate);
        let seats: BTreeMap<OperatorId, &Seat> = seats.map(|seat| (seat.id(), seat)).collect();
        let elector = |id: &OperatorId| seats.get(id).map_or_else(|| party(id), |seat| Party::seated(seat, shown));
        let (matter, about, reason) = match &case.motion.matter {
            Matter::Admit { operator, .. } => ("admit", Some(Party::of(operator)), None),
            Matter::Exclude { operator, reason } => ("exclude", Some(party(operator)), Some(reason.clone())),
            Matter::Amend(charter) => ("amend", None, Some(format!("version {}", charter.version))),
            Matter::Alias { .. } => ("alias", None, None),
            Matter::Attestor { id, name, appointed } => {
                (if *appointed { "appoint" } else { "dismiss" }, None, Some(format!("attestor {name} ({id})")))
            }
        };
        let invite = case.stamp.map(|stamp| match stamp {
            Counted::Use(number) => format!("use {}", u64::from(number) + 1),
            Counted::Used => "used".to_owned(),
            Counted::Expired => "expired".to_owned(),
        });
        let moved = if let Matter::Amend(charter) = &case.motion.matter { Some(&**charter) } else { None };
        let overtaken = moved.is_some_and(|moved| {
            shown.versions.iter().any(|made| made.charter.version == moved.version && made.charter != *moved)
        });
        Self {
            id: ContentHash(case.id).to_string(),
            matter: matter.to_owned(),
            about,
            reason,
            alias: Alias::asked(&case.motion.matter),
            made_ms: case.motion.made.0,
            yes: case.yes.iter().map(|(id, _)| elector(id)).collect(),
            no: case.no.iter().map(elector).collect(),
            silent: case.silent.iter().map(elector).collect(),
            needed: case.needed,
            effective_ms: case.effective.filter(|_| !overtaken).map(|at| at.0),
            charter: moved.map(|moved| Charter::moved(moved, shown)),
            overtaken,
            objection: moved
                .filter(|_| case.effective.is_none())
                .and_then(|it| shown.objection(it))
                .map(|it| it.to_string()),
            invite,
            papers: BASE64.encode(&codec::encode(&case.papers)),
        }
    }
}

impl Roll {
    /// As the machine says.
    #[must_use]
    pub fn of(shown: &RollShown) -> Self {
        let in_force = shown.versions.iter().find(|version| Some(version.charter.version) == shown.in_force);
        let coming = shown.versions.last().filter(|last| Some(last.charter.version) != shown.in_force);
        let seats = in_force.iter().flat_map(|version| &version.charter.electorate);
        let electors: Vec<&Member> = seats.filter_map(|seat| shown.holder(seat)).collect();
        let operators = shown.members.iter().map(|member| Operator {
            operator_id: member.operator.operator().to_string(),
            name: member.operator.name.clone(),
            since_ms: member.since.0,
            excluded_ms: member.excluded.map(|at| at.0),
            founder: member.by.is_none(),
            elector: electors.contains(&member),
            genesis: BASE64.encode(&codec::encode(&member.operator)),
            seat: BASE64.encode(&codec::encode(&shown.seat_of(member))),
        });
        let aliases = shown.aliases.iter().map(|(name, alias)| Alias::of(name, &alias.tenant, Some(alias.since)));
        let mut motions: Vec<Motion> = shown.cases.iter().map(|case| Motion::of(case, shown)).collect();
        motions.sort_by_key(|motion| std::cmp::Reverse(motion.made_ms));
        Self {
            mesh_name: shown.founding.as_ref().map(|founding| founding.name.clone()),
            founding: shown.founding.as_ref().map(|founding| BASE64.encode(&codec::encode(founding))),
            counts: shown.counts,
            charter: in_force.map(|version| Charter::of(version, shown)),
            coming: coming.map(|version| Charter::of(version, shown)),
            operators: operators.collect(),
            aliases: aliases.collect(),
            motions,
            attestors: shown
                .attestors
                .iter()
                .map(|(id, name)| Attestor { attestor_id: id.to_string(), name: name.clone() })
                .collect(),
        }
    }
}
