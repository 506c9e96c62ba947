//! Reads a caller's cell: as of its leader, or from any one replica if the app is deleted and has no quorum.

use std::time::Duration;

use bocage_protocol::{
    cell::{Answer, Barrier, Description, Query},
    command::{Command, Reply},
    id::CellId,
};

use super::{
    Control,
    routes::{COMMAND_MAX, Known, No, ask, must_be_tenant, unexpected},
};

/// After this long without the leader's answer, one replica is asked whether the app is deleted.
const LEADER_PATIENCE: Duration = Duration::from_secs(1);

/// The description and the answer are of one index, and of one node where a store converges.
struct Reading {
    app: Description,
    answer: Option<Answer>,
}

pub(super) async fn describe(control: &Control, known: Known, cell: CellId) -> Result<Description, No> {
    Ok(read_own(control, known, cell, None).await?.app)
}

pub(super) async fn read(control: &Control, known: Known, cell: CellId, query: Query) -> Result<Answer, No> {
    read_own(control, known, cell, Some(query)).await?.answer.ok_or_else(unexpected)
}

async fn read_own(control: &Control, known: Known, cell: CellId, query: Option<Query>) -> Result<Reading, No> {
    let reading = tokio::select! {
        biased;
        current = read_at(control, cell, Barrier::Linear, query.clone()) => current?,
        Some(deleted) = read_deleted(control, cell, query) => deleted,
    };
    must_be_tenant(known, reading.app.tenant)?;
    Ok(reading)
}

/// A deleted app is not repaired, so it can lose its quorum for good. Its data no longer changes.
async fn read_deleted(control: &Control, cell: CellId, query: Option<Query>) -> Option<Reading> {
    tokio::time::sleep(LEADER_PATIENCE).await;
    let mut reading = read_at(control, cell, Barrier::AtLeast(0), query).await.ok()?;
    // The leader that this replica remembers has not answered.
    reading.app.leader = None;
    reading.app.removed.is_some().then_some(reading)
}

async fn read_at(control: &Control, cell: CellId, barrier: Barrier, query: Option<Query>) -> Result<Reading, No> {
    let queries = [Query::Describe].into_iter().chain(query).collect();
    let command = Command::Read { cell, barrier, queries };
    let Reply::Answered(answered) = ask(control, COMMAND_MAX, command).await? else { return Err(unexpected()) };
    let mut answers = answered.answers.into_iter();
    let Some(Answer::Description(app)) = answers.next() else { return Err(unexpected()) };
    Ok(Reading { app: *app, answer: answers.next() })
}
