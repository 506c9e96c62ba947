//! `bocage export --all`. `docs/reference/exports.md` has the layout.

use std::path::{Path, PathBuf};

use bocage_api::durable;
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    invocation::Invocation,
    restore::directory::documents,
    streams,
};
use serde::Serialize;

use crate::{
    say::{self, Results as _},
    verb::{billing::bill, evidence},
};

const INDEX: &str = "index.json";

#[derive(Serialize)]
struct Index {
    format: u32,
    tenant: String,
    directory: PathBuf,
    /// The directory of each app and bucket.
    apps: Vec<String>,
    /// Records about an app that its nodes could not provide.
    omitted: Vec<String>,
}

/// The index comes last, and only if every app is there. Until then the command can be repeated.
pub(super) async fn run(at: &Invocation, directory: &Path) -> Result<(), Failure> {
    let tenant = at.tenant()?;
    let control = at.control(&tenant)?;
    if directory.join(INDEX).exists() {
        return Err(Failure::new(Exit::Conflict, "exists", format!("{} already holds an export", directory.display()))
            .next("choose a new directory"));
    }
    create(directory)?;
    let mut index = Index {
        format: 1,
        tenant: tenant.id().to_string(),
        directory: directory.into(),
        apps: Vec::new(),
        omitted: Vec::new(),
    };
    let mut failed = Vec::new();
    for app in control.apps(tenant.id(), None).await? {
        let cell = app.cell.parse().expect("a node names cells by their ids");
        let name = if app.shadowed || !bocage_workload::is_name(&app.app) { app.cell } else { app.app };
        at.say.step(say::bold(&format!("exporting {name}")));
        let (app, folder) = (Owned { tenant: tenant.clone(), control: control.clone(), cell }, directory.join(&name));
        if let Err(failure) = Box::pin(data(&app, &name, &folder)).await {
            failed.push(format!("{name} ({})", failure.what));
            continue;
        }
        for (file, content) in records(&app, &name).await {
            match content {
                Ok(bytes) => save(&folder.join(file), bytes)?,
                Err(failure) => index.omitted.push(format!("{name}/{file}: {}", failure.what)),
            }
        }
        index.apps.push(name);
    }
    match Box::pin(bill::statements(control, tenant.id())).await {
        Ok(text) => save(&directory.join("statements.json"), text)?,
        Err(failure) => failed.push(format!("the bills ({})", failure.what)),
    }
    index.omitted.iter().for_each(|it| say::warning(format!("omitted {it}")));
    if !failed.is_empty() {
        return Err(Failure::new(Exit::Partial, "incomplete", format!("the export lacks {}", failed.join(", ")))
            .next("run the same command again: it keeps the apps that are done"));
    }
    save(&directory.join(INDEX), format!("{:#}\n", serde_json::json!(index)))?;
    at.say.result(&index, |it| format!("{}: {}\n", directory.display(), say::counted(it.apps.len(), "app")));
    Ok(())
}

async fn data(app: &Owned, name: &str, folder: &Path) -> Result<(), Failure> {
    let file = folder.join("bundle.tar");
    let capture = if file.exists() {
        app.control.say.step("keeping the export from the last run");
        bocage_client::bundle::Bundle::read(&file)?.capture
    } else {
        create(folder)?;
        super::write(app, name, file, false).await?.1
    };
    documents(&capture).into_iter().try_for_each(|(file, value)| save(&folder.join(file), format!("{value:#}\n")))
}

async fn records(app: &Owned, name: &str) -> Vec<(&'static str, Result<Vec<u8>, Failure>)> {
    let mut records = vec![("evidence.json", evidence::file(app, name).await.map(String::into_bytes))];
    for (file, route) in [
        ("status.json", ""),
        ("domains.json", "/domains"),
        ("events.json", "/events?after=0"),
        ("logs.jsonl", "/logs?follow=false&since=0"),
    ] {
        let path = format!("/v1/cells/{}{route}", app.cell);
        records.push((file, async { streams::read_all(file, app.control.download(&path).await?).await }.await));
    }
    records
}

fn create(folder: &Path) -> Result<(), Failure> {
    bocage_system::create_private_directory(folder).map_err(|error| Failure::io(folder.display(), &error))
}

fn save(path: &Path, bytes: impl AsRef<[u8]>) -> Result<(), Failure> {
    durable::write(path, bytes).map_err(|error| Failure::io(path.display(), &error))
}
