//! Chooses the first content and the owner of a new volume.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use bocage_workload::MountSource;

use super::mounts::{self, MountPoint};
use super::seed::Job;
use super::{Plan, created, filesystem, staged, user};
use crate::api::Context;
use crate::host::{child, sys};
use crate::{Error, Result};

pub(super) fn seed_new(plan: &Plan) -> Result<()> {
    for (name, volume) in plan.volumes.iter().filter(|(_, volume)| volume.is_new) {
        seed(plan, name, &volume.path).map_err(|error| Error::new(error.kind, format!("volume {name:?}: {error}")))?;
    }
    Ok(())
}

fn seed(plan: &Plan, name: &str, volume: &Path) -> Result<()> {
    let mut uses = mounts::all(plan);
    uses.retain(|it| matches!(&it.mount.source, MountSource::Volume(it) if it == name));
    // A volume is seeded only once, so a mistyped user must not decide its owner.
    for it in &uses {
        user::of(plan, it.container, None).map_err(|error| error.in_service(&plan.service_of(it.container).name))?;
    }
    let unprivileged = |it: &MountPoint<'_>| Some(it.writer()).filter(|owner| !it.mount.read_only && owner.0 != 0);
    let writer = uses.iter().find_map(unprivileged);
    let mut job = Job {
        from: staged(format!("seed-{name}")),
        to: volume.into(),
        owner: writer.or(uses.first().map(MountPoint::writer)),
        // Root may drop to any user.
        is_open: uses.iter().any(|it| !it.mount.read_only && Some(it.writer().0) != writer.map(|it| it.0)),
    };
    // Of the services that share a volume, the first whose image has the most there provides the content.
    let entries = |it: &MountPoint<'_>| Some(fs::read_dir(sys::path_of(&it.in_image()?)).ok()?.count());
    let whole = uses.iter().filter(|it| it.options.subpath.is_none() && !plan.options.no_copy.contains(name));
    if let Some(layer) = plan.options.seeds.get(name) {
        job.from = filesystem::lower(layer).join("data");
        // The kernel would resolve a symbolic link on the host.
        let top = job.from.symlink_metadata().ok().filter(fs::Metadata::is_dir);
        let top = top.ok_or_else(|| Error::app("its seed is not a directory\nMount a directory instead."))?;
        // An entrypoint that starts as root may drop to the user who wrote the seed. Databases also check its mode.
        let has_owner = top.uid() != plan.id_base;
        let user = uses.iter().find(|it| !it.mount.read_only && it.user.0 != 0).map(|it| it.user);
        job.owner = user.or(writer.filter(|_| !has_owner));
        job.is_open &= job.owner.is_none() && !has_owner;
    } else if let Some(best) = whole.rev().max_by_key(|it| (entries(it), !it.mount.read_only)) {
        filesystem::bind(&sys::path_of(&best.initial_content()?), &job.from).or_cannot("mount the image's files")?;
        job.owner = writer.filter(|_| unprivileged(best).is_none());
        job.is_open &= best.mount.read_only;
    } else {
        job.from = created(job.from).or_cannot("create a directory")?;
    }
    child::run(child::role("seed").arg(serde_json::to_string(&job).or_cannot("encode a job")?), "")
}
