//! The versions of the state machine, and what each one adds.

#[cfg(doc)]
use bocage_scheduling::placement::Policy;

/// The newest rules that this version applies by. 2: tenants' keys succeed each other, and a revocation is evidence. 3: a
/// draining node's presence is evidence. 4: copies stand away, leases there outlast a cut, and `home_cut` holds the quorum. 5:
/// voters say whom they miss. 6: a cell that a recovery left with one voter grows again, and stores may converge. 7: who takes part
/// shows by what its operator is a member. 8: holders of an app's secrets care for their data key, and hosts say which release they
/// serve. 9: most voters can set cell time back. 10: a failure to start is held against no later release. 11: no vote stands away,
/// also where home is anywhere, and a release with the bytes of the current one needs no receipts. 12: a rollback hides no keys.
/// 13: a copy away that has lost its disk rejoins. 14: a copy away that most voters miss may be replaced. 15: an instance elsewhere takes no room
/// from one at home. 16: instances are retired. 17: also those that are stuck, and the last ones.
/// 18: reads are authorised, responses are recorded, and a policy has HTTP settings.
/// 19: sites, containers, volumes and hosts' reports.
/// 20: tenants' claims, added domains and deploy tokens.
/// 21: autoscaling, parked leases, scheduled jobs and billing.
/// 22: required claims, objections, buckets and the timeline.
/// 23: write groups.
/// 24: rollouts, observed health, price ceilings and incidents.
/// 25: data reports, and the recovery of volumes.
/// 26: purging, confirmed erasure, and compliance locks that prevent a bucket's deletion.
/// 27: holds, refusals, termination, trial quotas, a change of billing hoster and notice of new operators.
/// 28: checkpoints, proofs of faults, token roles, and object lock and billed sizes that do not trust the gateway.
/// 29: format 2 of a bucket's index, holders of its shards, events for its retention, and no token changes `restore.window`.
/// 30: operations, which finish a restore, undelete, import or change of a group without the CLI; pauses;
/// contracts with operators; the edge cache; and failed releases leave the history first.
pub const RULES_MAX: u32 = 30;
/// From these rules on the cell counts purges, and appoints remote caches.
pub const RULES_OF_CACHES: u32 = 30;
/// From these rules on any node of the billing hoster can sign directives, and an app can outlive that hoster.
pub const RULES_OF_OPERATORS: u32 = 30;
/// From these rules on the cell keeps the voters' claims to pause.
pub const RULES_OF_PAUSES: u32 = 30;
/// From these rules on every standby of an app records that it has run.
pub const RULES_OF_RECORDED_RUNS: u32 = 30;
/// From these rules on failed releases leave the history first, and a first release that failed is marked.
pub(crate) const RULES_OF_WORKING_HISTORY: u32 = 30;
/// From these rules on a release records the commit that it was deployed from.
pub(crate) const RULES_OF_COMMITS: u32 = 30;
/// From these rules on the cell keeps an operation.
pub const RULES_OF_OPERATIONS: u32 = 30;
/// From these rules on a bucket can have encrypted objects, a policy that denies, a website, an index on disk, and shards.
pub const RULES_OF_INDEX_2: u32 = 29;
/// From these rules on the cell protects itself against one lying operator.
pub const RULES_OF_INTEGRITY: u32 = 28;
/// From these rules on the cell keeps a [`crate::cell::contract::Contract`].
pub const RULES_OF_CONTRACTS: u32 = 27;
/// From these rules on every member keeps a deleted app's data, and the cell keeps a [`crate::cell::deletion::Deletion`].
pub const RULES_OF_DELETION: u32 = 26;
/// From these rules on the cell keeps the records of [`crate::cell::data`], and `Repair::EndCopy` can redirect a learner.
pub const RULES_OF_DATA: u32 = 25;
/// From these rules on the cell keeps the records of [`crate::cell::rollout`], and reads a command's intent.
pub const RULES_OF_ROLLOUTS: u32 = 24;
/// From these rules on there is `Command::Group`.
pub const RULES_OF_GROUPS: u32 = 23;
/// From these rules on there are `HostAction::Object` and [`Policy::requires`].
pub const RULES_OF_SOVEREIGNTY: u32 = 22;
/// From these rules on there are `Command::Succeed` and `Evidence::Revoked`: replicas of an earlier version cannot read them.
pub const RULES_OF_KEYS: u32 = 2;
/// From these rules on there are `Evidence::Drain` and a relief in `Repair::GrantLease`, and all voters let their leader hand
/// over: see [`crate::cell::RaftMessage`].
pub const RULES_OF_DRAIN: u32 = 3;
/// From these rules on there are `Repair::AddCopy` and `Repair::EndCopy`, a lease away ends for silence only after the policy's
/// `lost_after`, and no swap of votes takes the quorum from where the policy's `home_cut` wants it.
pub const RULES_OF_CUT: u32 = 4;
/// From these rules on replicas know [`crate::cell::Query::Capture`].
pub const RULES_OF_CAPTURES: u32 = 4;
/// From these rules on there are `Command::Miss` and `Evidence::Missed`.
pub const RULES_OF_MISSES: u32 = 5;
/// The rules that a recovered cell is on at least: from them on it grows from one voter by way of two.
pub const RULES_OF_RECOVERY: u32 = 6;
/// From these rules on a policy may name stores that converge, and the cell holds nothing of these. Who is on earlier rules cannot
/// read that part of a policy: so an app with such a store is founded on these.
pub const RULES_OF_CONVERGING: u32 = 6;
/// From these rules on a newcomer's [`crate::cell::Candidate::credentials`] are judged. A cell whose founders all know them begins on them.
pub const RULES_OF_CREDENTIALS: u32 = 7;
/// From these rules on there is `Command::Rewrap`, and of two words of a tenant on its secrets that know nothing of each other the
/// second is refused.
pub const RULES_OF_DATA_KEYS: u32 = 8;
/// From these rules on [`crate::cell::Renewal::served`] is kept.
pub const RULES_OF_SERVED: u32 = 8;
/// From these rules on `Repair::EndCopy` also sends away who joins to take over a vote.
pub const RULES_OF_DISMISSAL: u32 = 8;
/// From these rules on there is `Command::SetBack`.
pub const RULES_OF_SET_BACK: u32 = 9;
/// From these rules on what a host has said of a failure goes when another release becomes current: see [`crate::cell::Renewal::knows`].
pub const RULES_OF_FRESH_STARTS: u32 = 10;
/// From these rules on a policy without a home has no place for a vote where it is away, and a release that changes settings alone is taken
/// without receipts: an app can leave a law whose hosters do not answer.
pub const RULES_OF_MOVES: u32 = 11;
/// From these rules on a rollback is refused, as a release is, by which a store would converge that the cell holds keys of.
pub const RULES_OF_CHECKED_ROLLBACKS: u32 = 12;
/// From these rules on `Repair::AddCopy` takes `Evidence::Wiped`.
pub const RULES_OF_REJOINING_COPIES: u32 = 13;
/// From these rules on `Repair::AddCopy` takes `Evidence::Missed`.
pub const RULES_OF_MISSED_COPIES: u32 = 14;
/// From these rules on a newcomer at home for whom `scale.max` has no room relieves an instance that is not at home.
pub const RULES_OF_HOME_FIRST: u32 = 15;
/// From these rules on there is `Repair::RetireLease`: replicas of an earlier version cannot read it.
pub const RULES_OF_RETIREMENT: u32 = 16;
/// From these rules on an instance may be retired though too few others serve, if it is stuck on an earlier release or `scale.max` is 0.
pub const RULES_OF_RETIRING_ALL: u32 = 17;
/// From these rules on only members and lease holders can read an app's data.
pub const RULES_OF_PRIVATE_READS: u32 = 18;
/// From these rules on the state has [`super::RESPONSES_STORE`] and keeps [`Policy::http`].
pub const RULES_OF_HTTP: u32 = 18;
/// From these rules on there are `Command::Report`, [`Policy::needs`] and [`Policy::volumes`], and receipts from a
/// quorum of voters suffice for a release.
pub const RULES_OF_HOSTING: u32 = 19;

/// From these rules on there are `TenantAction::Authority` and `HostAction::Vouch`.
pub const RULES_OF_AUTHORITY: u32 = 20;
/// From these rules on the cell scales on [`crate::cell::Renewal::load`], keeps [`Policy::cron`] and accrues charges.
pub const RULES_OF_USAGE: u32 = 21;
/// From these rules on the cell keeps its [history](crate::cell::history) and [`Policy::webhook`].
pub const RULES_OF_EVENTS: u32 = 22;

/// From these rules on a cell can be a bucket, whose objects count in its reservation and on its bill.
pub const RULES_OF_BUCKETS: u32 = 22;
