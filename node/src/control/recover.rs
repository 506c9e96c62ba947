//! What is left of an app that has lost its majority, and the recovery that its tenant has carried out. The recovery proves
//! itself, so it does not matter who brings it; its signatures are checked here, outside the machine.
use std::time::Duration;

use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
};
use bocage_protocol::{
    cell::RecoveryPapers,
    command::{Command, Reply},
    id::CellId,
    identity::Verified,
    refusal::Code,
    survey::Findings,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{
    Local, api,
    copies::{FullSurvey, check_base},
    routes::{COMMAND_MAX, Known, No, Said, Shared, ask, decode, no, unexpected},
};

/// A survey comes first, then what it is about is made durable.
const RECOVERY_MAX: Duration = Duration::from_secs(30);

/// An assessment of an app's quorum loss, from the nodes that answered.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Survey {
    /// The mesh's id.
    pub mesh: String,
    /// The cell's id.
    pub cell: String,
    /// The app's name.
    pub app: String,
    /// The highest recovery epoch found.
    pub line: u64,
    /// The number of voters in that epoch.
    pub voters: usize,
    /// The number of those voters that answered.
    pub voters_there: usize,
    /// A quorum answered, so no recovery is needed.
    pub majority: bool,
    /// Surviving replicas, best first. A recovery starts from the first.
    pub survivors: Vec<Survivor>,
    /// Members that did not answer or have no usable replica.
    pub missing: Vec<Missing>,
    /// Home jurisdictions in which no node answered. If there are any, a recovery risks a split brain.
    pub cut_off: Vec<String>,
    /// What a recovery would lose at worst.
    pub loss: Loss,
    /// The operators that can approve a recovery.
    pub operators: Vec<String>,
    /// The number of those operators that must sign, in addition to the tenant.
    pub threshold: u32,
    /// Retained state of earlier recovery epochs.
    pub kept: Vec<Kept>,
    /// The time of the assessment, in milliseconds since the Unix epoch.
    pub at_ms: u64,
}

/// A surviving replica.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Survivor {
    /// The node's id.
    pub node_id: String,
    /// The replica's id.
    pub replica: u64,
    /// `voter` or `learner`.
    pub role: String,
    /// Its recovery epoch.
    pub line: u64,
    /// The Raft term of its newest entry.
    pub term: u64,
    /// The index of its newest entry.
    pub index: u64,
    /// The highest index that it knows to be committed.
    pub committed: u64,
    /// The time of its newest entry, in milliseconds since the Unix epoch.
    pub newest_ms: u64,
    /// The time since it was last part of a quorum. Null if it has not been since it started.
    pub alone_for_ms: Option<u64>,
    /// Why a recovery cannot start from it.
    pub stopped: Option<String>,
}

/// A member that did not answer or has no usable replica.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Missing {
    /// The node's id.
    pub node_id: String,
    /// The node's jurisdiction, as an ISO 3166-1 code.
    pub jurisdiction: String,
    /// `voter` or `learner`.
    pub role: String,
    /// Why its replica is unusable. Null if it did not answer.
    pub why: Option<String>,
}

/// What a recovery would lose at worst.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Loss {
    /// The number of entries that are known to exist and that the first survivor lacks. There may be more.
    pub entries_known: u64,
    /// Writes acknowledged within this time before now may be lost. If null, any write after `newest_ms` may be.
    pub window_ms: Option<u64>,
    /// The time of the newest surviving entry, in milliseconds since the Unix epoch.
    pub newest_ms: u64,
}

/// Retained state of an earlier recovery epoch.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Kept {
    /// The id of the node that holds it.
    pub node_id: String,
    /// The recovery epoch.
    pub line: u64,
    /// The index of its newest entry.
    pub index: u64,
    /// The time of its newest entry, in milliseconds since the Unix epoch.
    pub newest_ms: u64,
    /// The cell id under which its export snapshots and components are read.
    pub cell: String,
}

/// The result of a recovery.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Recovered {
    /// The new recovery epoch.
    pub line: u64,
}

/// Assess a cell's quorum loss. Available to the app's tenant and to operators, who may need to sign.
#[utoipa::path(get, path = "/v1/cells/{cell}/survey", params(("cell" = String, Path)),
    responses((status = 200, body = Survey), (status = 404, body = api::Problem)))]
pub(super) async fn survey(
    local: Option<Local>,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
) -> Said<FullSurvey> {
    let Reply::Surveyed(found) = ask(&control, COMMAND_MAX, Command::Survey { cell }).await? else {
        return Err(unexpected());
    };
    let Some((tenant, app)) = found.of.clone() else {
        let detail = "no reachable node has state for this cell; try a node that was one of its members";
        return Err(no(Code::NotFound, detail));
    };
    if !known.0.is_tenant(tenant) && !known.0.is_operator() {
        return Err(no(Code::Unauthorised, "this app belongs to another tenant"));
    }
    Ok(Json(FullSurvey::of(*found, app, local.as_ref().map(|it| &*it.0)).await))
}

/// Recover a cell. The body is the CBOR of `RecoveryPapers`.
#[utoipa::path(post, path = "/v1/recoveries", request_body = Vec<u8>,
    responses((status = 200, body = Recovered), (status = 409, body = api::Problem)))]
pub(super) async fn recover(local: Option<Local>, State(control): State<Shared>, body: Bytes) -> Said<Recovered> {
    let read = decode::<RecoveryPapers>("recovery", &body).and_then(|papers| {
        Verified::check(papers, |_| false).map_err(|error| no(Code::Unauthorised, error.to_string()))
    });
    let papers = read.inspect_err(|No(refusal)| {
        tracing::warn!(%refusal, "rejected an invalid recovery");
        control.node.recoveries_refused().inc();
    })?;
    let papers = papers.into_inner();
    if let Ok(recovery) = papers.statement.open() {
        check_base(local.as_ref().map(|it| &*it.0), &recovery).await?;
    }
    let command = Command::Recover(Box::new(papers));
    let Reply::Recovered { line } = ask(&control, RECOVERY_MAX, command).await? else { return Err(unexpected()) };
    Ok(Json(Recovered { line }))
}

impl Survey {
    pub(super) fn of(found: Findings, app: String) -> Self {
        let role = |votes: bool| if votes { "voter" } else { "learner" }.to_owned();
        let majority = found.has_majority();
        let survivors = found.held.into_iter().map(|(node, held)| Survivor {
            node_id: node.to_string(),
            replica: held.base.replica.0,
            role: role(held.votes),
            line: held.line,
            term: held.base.term,
            index: held.base.index,
            committed: held.committed,
            newest_ms: held.stamp.0,
            alone_for_ms: held.alone_ms,
            stopped: held.stopped,
        });
        let missing = found.missing.into_iter().map(|missing| Missing {
            node_id: missing.node.to_string(),
            jurisdiction: missing.law.to_string(),
            role: role(missing.votes),
            why: missing.empty,
        });
        let kept = found.kept.into_iter().map(|(node, kept)| Kept {
            node_id: node.to_string(),
            line: kept.line,
            index: kept.index,
            newest_ms: kept.time.0,
            cell: kept.cell.to_string(),
        });
        let loss = found.loss;
        Self {
            mesh: found.mesh.to_string(),
            cell: found.cell.to_string(),
            app,
            line: found.line,
            voters: found.voters.0,
            voters_there: found.voters.1,
            majority,
            survivors: survivors.collect(),
            missing: missing.collect(),
            cut_off: found.cut_off.iter().map(ToString::to_string).collect(),
            loss: Loss { entries_known: loss.entries, window_ms: loss.window_ms, newest_ms: loss.newest.0 },
            operators: found.recoverers.operators.iter().map(ToString::to_string).collect(),
            threshold: found.recoverers.threshold,
            kept: kept.collect(),
            at_ms: found.at.0,
        }
    }
}
