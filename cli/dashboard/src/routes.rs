//! The paths below the token. They are private to the dashboard's pages.

use std::{path::PathBuf, sync::Arc};

use axum::{
    Json, Router,
    body::Body,
    extract::{Path, Query, State},
    response::IntoResponse,
    routing::{get, post, put},
};
use http::{StatusCode, header};
use serde::Deserialize;
use tokio::sync::Semaphore;

use crate::{Rejection, Session, assets, command::Call, failed, process, uploads::Uploads};

/// Commands that the dashboard runs at once. Another is rejected.
const COMMANDS_MAX: usize = 64;

type SessionSource = Box<dyn Fn() -> Session + Send + Sync>;
type Shared = State<Arc<Backend>>;

struct Backend {
    program: PathBuf,
    session: SessionSource,
    uploads: Uploads,
    commands: Arc<Semaphore>,
}

pub(crate) fn router(token: &str, program: PathBuf, session: SessionSource) -> Router {
    let at = |path: &str| format!("/{token}/{path}");
    let commands = Arc::new(Semaphore::new(COMMANDS_MAX));
    Router::new()
        .route(&at(""), get(|| async { assets::serve("index.html") }))
        .route(&at("assets/{*name}"), get(|Path(name): Path<String>| async move { assets::serve(&name) }))
        .route(&at("api/session"), get(|backend: Shared| async move { Json((backend.session)()) }))
        .route(&at("api/run"), post(run))
        .route(&at("api/uploads"), post(|backend: Shared| async move { backend.uploads.create().await }))
        .route(&at("api/uploads/{id}"), put(store))
        .with_state(Arc::new(Backend { program, session, uploads: Uploads::default(), commands }))
}

async fn run(backend: Shared, Json(call): Json<Call>) -> Result<impl IntoResponse, Rejection> {
    let busy = |_| (StatusCode::TOO_MANY_REQUESTS, "too many commands are running: try again shortly".to_owned());
    let permit = backend.commands.clone().try_acquire_owned().map_err(busy)?;
    let upload = match &call.upload {
        Some(id) => Some(backend.uploads.take(id).await?),
        None => None,
    };
    let line = call.command_line(&(backend.session)(), upload.as_ref().map(|it| it.root()).as_deref())?;
    let output = process::start(&backend.program, &line, call, (permit, upload));
    Ok(([(header::CONTENT_TYPE, "application/jsonl")], output.map_err(|error| failed("run bocage", &error))?))
}

#[derive(Deserialize)]
struct File {
    path: PathBuf,
}

async fn store(backend: Shared, Path(id): Path<String>, Query(file): Query<File>, body: Body) -> Result<(), Rejection> {
    backend.uploads.find(&id).await?.write(&file.path, body).await
}
