//! Emptying a node, and leaving for good.
use std::{fs, path::Path, time::Duration};

use axum::{Json, extract::State, http::StatusCode};
use bocage_protocol::{
    cell::{Answer, Barrier, Description, Query},
    command::{Command, DrainShown, DrainStage, Reply},
    departure,
    id::CellId,
    refusal::Code,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{
    Control,
    routes::{COMMAND_MAX, Known, No, Said, Shared, ask, no, unexpected},
};
use crate::settings::wall;

/// In a node's folder, once it has left: its process does not start again.
pub const LEFT: &str = "left.json";
/// Cells that a leaving node says it was in; of more, the first.
const CELLS_MAX: usize = 16_384;

/// The progress of a drain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Drain {
    /// `not` (no drain), `draining` or `empty`. After the deadline: `spared` (safe to stop), `refused` or `as-crash`.
    pub stage: String,
    /// The node may be stopped.
    pub may_stop: bool,
    /// When it began, in milliseconds since the Unix epoch.
    pub since_ms: Option<u64>,
    /// The deadline for other nodes to take over, in milliseconds since the Unix epoch.
    pub deadline_ms: Option<u64>,
    /// Cells that still have a replica or instance here.
    pub held: Vec<Held>,
}

/// A draining node's remaining part in a cell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Held {
    /// The cell's id.
    pub cell: String,
    /// The app's name.
    pub app: String,
    /// `voter`, `learner`, `shards`, or `past` for a removed member that has not been notified. Null without a replica.
    pub replica: Option<String>,
    /// This node is the cell's leader.
    pub leads: bool,
    /// Instances that run here.
    pub instances: usize,
    /// The state machine version. Below version 3, a drain replaces nothing.
    pub rules: u32,
    /// Without this node, the app would still be served and would survive one more failure.
    pub survives: bool,
}

/// A request to drain a node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewDrain {
    /// The time that other nodes have to take over.
    pub within_ms: u64,
    /// Allow the node to stop after the deadline, even if that puts an app at risk.
    #[serde(default)]
    pub as_crash: bool,
}

/// The record of a node's departure, stored as `left.json` in its data directory.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Left {
    /// The node's id.
    pub node_id: String,
    /// When it left, in milliseconds since the Unix epoch.
    pub left_ms: u64,
    /// The drain's final stage.
    pub stage: String,
    /// Its successors in each cell.
    pub handed_over: Vec<HandedOver>,
}

/// A cell's members after the node left it, from a linearizable read.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct HandedOver {
    /// The cell's id.
    pub cell: String,
    /// The app's name.
    pub app: Option<String>,
    /// The recovery epoch.
    pub line: u64,
    /// The log index of the read.
    pub applied: u64,
    /// Nodes with a vote.
    pub voters: Vec<String>,
    /// Nodes with an instance.
    pub instances: Vec<String>,
    /// Set if the cell could not be read or still lists the node.
    pub problem: Option<String>,
}

/// A request to leave the mesh.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Leave {
    /// The ids of the cells that the node held during its drain.
    pub cells: Vec<String>,
}

impl Drain {
    fn of(shown: DrainShown) -> Self {
        let (stage, may_stop) = match shown.stage {
            DrainStage::Not => ("not", false),
            DrainStage::Draining => ("draining", false),
            DrainStage::Empty => ("empty", true),
            DrainStage::Spared => ("spared", true),
            DrainStage::Refused => ("refused", false),
            DrainStage::AsCrash => ("as-crash", true),
        };
        let held = shown.held.into_iter().map(|held| Held {
            cell: held.cell.to_string(),
            app: held.app,
            replica: match (held.votes, held.learns, held.past) {
                (true, ..) => Some("voter".to_owned()),
                (false, true, _) => Some("learner".to_owned()),
                (false, false, true) => Some("past".to_owned()),
                (false, false, false) => None,
            },
            leads: held.leads,
            instances: held.instances,
            rules: held.rules,
            survives: held.survives,
        });
        Self {
            stage: stage.to_owned(),
            may_stop,
            since_ms: shown.since.map(|since| since.0),
            deadline_ms: shown.deadline.map(|deadline| deadline.0),
            held: held.collect(),
        }
    }
}

async fn progress(control: &Control, local: Option<super::Local>) -> Result<Drain, No> {
    let Reply::Drained(mut shown) = ask(control, COMMAND_MAX, Command::Drained).await? else {
        return Err(unexpected());
    };
    let shards = local.as_ref().map(|it| it.buckets.held_shards()).unwrap_or_default();
    shown.stage = match shown.stage {
        DrainStage::Not => DrainStage::Not,
        // The shards that remain are of deleted buckets, or have been taken over.
        _ if shown.held.is_empty() && shards.is_empty() => DrainStage::Empty,
        DrainStage::Empty => DrainStage::Draining,
        DrainStage::Spared if shards.iter().any(|it| !it.is_whole) => DrainStage::Refused,
        stage => stage,
    };
    // A volume's group follows its cell, so it may need this node a little longer.
    if let Some(Ok(runner)) = local.as_ref().map(|it| it.containers.runner())
        && shown.stage == DrainStage::Empty
        && !runner.volumes.votes().await.is_empty()
    {
        shown.stage = DrainStage::Draining;
    }
    let mut drain = Drain::of(*shown);
    drain.held.extend(shards.into_iter().map(|it| Held {
        cell: it.cell.to_string(),
        app: it.app,
        replica: Some("shards".into()),
        leads: false,
        instances: 0,
        rules: bocage_protocol::cell::state::RULES_OF_INDEX_2,
        survives: it.is_whole,
    }));
    Ok(drain)
}

/// Get this node's drain progress.
#[utoipa::path(get, path = "/v1/drain", responses((status = 200, body = Drain)))]
pub(super) async fn drained(local: Option<super::Local>, State(control): State<Shared>) -> Said<Drain> {
    Ok(Json(progress(&control, local).await?))
}

/// Drain this node; `null` cancels the drain.
#[utoipa::path(put, path = "/v1/drain", request_body = Option<NewDrain>, responses((status = 204)))]
pub(super) async fn drain(
    State(control): State<Shared>,
    known: Known,
    Json(order): Json<Option<NewDrain>>,
) -> Result<StatusCode, No> {
    must_be_operator(known)?;
    let order = order
        .map(|order| departure::Order { within: Duration::from_millis(order.within_ms), as_crash: order.as_crash });
    ask(&control, COMMAND_MAX, Command::Drain(order)).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn must_be_operator(known: Known) -> Result<(), No> {
    if known.0.is_operator() {
        return Ok(());
    }
    Err(no(Code::Unauthorised, "only this node's operator can drain it"))
}

/// Permanently retire a drained node: record its successors and stop its process.
#[utoipa::path(put, path = "/v1/leave", request_body = Leave, responses((status = 200, body = Left), (status = 409)))]
pub(super) async fn leave(
    local: Option<super::Local>,
    State(control): State<Shared>,
    known: Known,
    Json(leave): Json<Leave>,
) -> Said<Left> {
    must_be_operator(known)?;
    let drain = progress(&control, local).await?;
    if !drain.may_stop {
        let detail = format!("the node still hosts replicas or instances of {} apps: drain it first", drain.held.len());
        return Err(no(Code::Conflict, detail));
    }
    let mut handed_over = Vec::new();
    for cell in leave.cells.iter().take(CELLS_MAX) {
        let cell: CellId = cell.parse().map_err(|error| no(Code::Invalid, format!("{cell}: {error}")))?;
        handed_over.push(proof(&control, cell).await);
    }
    let left = Left { node_id: control.me.to_string(), left_ms: wall().0, stage: drain.stage, handed_over };
    let path = control.folder.join(LEFT);
    let text = serde_json::to_string_pretty(&left).expect("what is written is plain JSON");
    let written = tokio::task::spawn_blocking(move || write(&path, &text)).await;
    match written {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return Err(no(Code::DiskFailed, format!("{LEFT} cannot be written: {error}"))),
        Err(_) => return Err(no(Code::DiskFailed, "the write failed: this is a bug")),
    }
    control.leaves.send_replace(true);
    Ok(Json(left))
}

fn write(path: &Path, text: &str) -> std::io::Result<()> {
    use std::io::Write as _;
    let mut file = fs::File::create(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

async fn proof(control: &Control, cell: CellId) -> HandedOver {
    let queries = vec![Query::Describe];
    let command = Command::Read { cell, barrier: Barrier::Linear, queries };
    let problem = |why: String| HandedOver {
        cell: cell.to_string(),
        app: None,
        line: 0,
        applied: 0,
        voters: Vec::new(),
        instances: Vec::new(),
        problem: Some(why),
    };
    let answered = match ask(control, COMMAND_MAX, command).await {
        Ok(Reply::Answered(answered)) => answered,
        Ok(_) => return problem("unexpected response type from the node: this is a bug".to_owned()),
        Err(No(refusal)) => return problem(refusal.detail),
    };
    match answered.answers.into_iter().next() {
        Some(Answer::Description(description)) => without(control, &description),
        _ => problem("unexpected response type from the cell: this is a bug".to_owned()),
    }
}

fn without(control: &Control, description: &Description) -> HandedOver {
    let voters: Vec<_> = description.members.iter().filter(|member| member.votes).map(|member| member.node).collect();
    let instances: Vec<_> = description.leases.iter().map(|lease| lease.node).collect();
    let named = voters.contains(&control.me) || instances.contains(&control.me);
    HandedOver {
        cell: description.cell.to_string(),
        app: Some(description.app.clone()),
        line: description.line,
        applied: description.applied,
        voters: voters.iter().map(ToString::to_string).collect(),
        instances: instances.iter().map(ToString::to_string).collect(),
        problem: named.then(|| "the cell still lists this node".to_owned()),
    }
}
