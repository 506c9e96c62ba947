//! Reads a release's services and layers from its blob tree.

use std::time::Duration;

use bocage_protocol::{
    app::Kind,
    cell::{Description, Workload},
    resources::Resources,
};
use bocage_task::internal::Interval;
use bocage_workload::{APP_BYTES_MAX, APP_FILE, App, Digest, OPTIONS_FILE, Options};
use tokio::io::AsyncReadExt as _;

use super::{Containers, Runner};
use crate::{apps::Host, instances::driver::Failed, trees::Trees};

const COLLECT_EVERY: Duration = Duration::from_hours(1);

pub(crate) async fn description(trees: &Trees, app: &Description, workload: &Workload) -> Result<App, Failed> {
    App::decode(&read(trees, app, workload, APP_FILE).await?).map_err(|error| Failed::app(error.0))
}

/// `None` if the release has none.
pub(crate) async fn options(
    trees: &Trees,
    app: &Description,
    workload: &Workload,
    services: &App,
) -> Result<Option<Options>, Failed> {
    if trees.tree(app.tenant, workload).await?.file(OPTIONS_FILE).is_none() {
        return Ok(None);
    }
    let bytes = read(trees, app, workload, OPTIONS_FILE).await?;
    Options::decode(&bytes, services).map(Some).map_err(|error| Failed::app(error.0))
}

async fn read(trees: &Trees, app: &Description, workload: &Workload, path: &str) -> Result<Vec<u8>, Failed> {
    let (tree, mut bytes) = (trees.tree(app.tenant, workload).await?, Vec::new());
    let file = trees.read(app, &tree, path).map_err(Failed::host)?;
    file.take(APP_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).await.map_err(Failed::host)?;
    Ok(bytes)
}

/// Checks a release against what was reserved for it, and has the runner unpack its layers.
pub(super) async fn unpack(
    containers: &Containers,
    app: &Description,
    workload: &Workload,
) -> Result<(App, Options), Failed> {
    let trees = &containers.host.trees;
    let description = description(trees, app, workload).await?;
    let options = options(trees, app, workload, &description).await?.unwrap_or_default();
    let layers: Vec<_> = options.layers(&description).into_iter().cloned().collect();
    let needed = Resources {
        cpu_millis: description.cpu_millis(),
        memory_bytes: description.memory_bytes(),
        disk_bytes: description.disk_bytes().saturating_add(options.disk_bytes()),
    };
    if !app.policy.instance.covers(&needed) {
        return Err(Failed::app(format!("its services need {needed}, which the release does not reserve")));
    }
    let (pods, owner, tree) =
        (&containers.runner()?.pods, app.tenant.to_string(), trees.tree(app.tenant, workload).await?);
    if options.are_required() && !pods.features().await?.options {
        return Err("this node's runner is too old for the release: its operator must restart it".into());
    }
    let missing = pods.missing_layers(&owner, &layers).await?;
    for layer in &layers {
        if missing.contains(&layer.digest) {
            pods.import_layer(&owner, layer, trees.read(app, &tree, &layer.path()).map_err(Failed::host)?).await?;
        }
    }
    Ok((description, options))
}

/// Has the runner delete the layers that no current release uses.
pub(super) async fn collect_garbage(host: &Host, runner: &Runner) {
    let round = || async {
        if let Err(error) = runner.pods.retain_layers(layers_in_use(host).await).await {
            tracing::warn!(%error, "cannot delete unused layers");
        }
    };
    Interval::every(COLLECT_EVERY).after(COLLECT_EVERY).run(round).await;
}

pub(super) async fn layers_in_use(host: &Host) -> Vec<(String, Digest)> {
    let mut layers = Vec::new();
    for app in host.apps.all().await {
        if let Some(release) = app.release().filter(|_| Kind::of_app(&app) == Kind::Container && app.removed.is_none())
            && let Ok(description) = description(&host.trees, &app, &release.workload).await
        {
            let options =
                options(&host.trees, &app, &release.workload, &description).await.ok().flatten().unwrap_or_default();
            layers.extend(options.layers(&description).iter().map(|it| (app.tenant.to_string(), it.digest.clone())));
        }
    }
    layers
}
