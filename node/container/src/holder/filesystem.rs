//! Mounts each container's root, and then its other mounts. It does not run yet, so its paths cannot change.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{chown, lchown, symlink};
use std::path::{Path, PathBuf};

use bocage_workload::Layer;
use rustix::fs::ResolveFlags;

use super::{Plan, created, mounts, scratch, staged, user, user_namespace, volumes};
use crate::api::Context;
use crate::host::privilege::Mode;
use crate::host::sys;
use crate::net::topology;
use crate::{Result, User};

/// Generated for each container, and writable as in Docker.
pub(super) const ETC_FILES: [&str; 3] = ["hosts", "hostname", "resolv.conf"];

pub(super) fn bundle(plan: &Plan, container: usize) -> PathBuf {
    staged(format!("c{}", plan.containers[container].number))
}

pub(super) fn root(plan: &Plan, container: usize) -> PathBuf {
    bundle(plan, container).join("root")
}

/// What the runtime binds for a container's mount.
pub(super) fn source(plan: &Plan, container: usize, mount: usize) -> PathBuf {
    bundle(plan, container).join(format!("m{mount}"))
}

/// A container's part of the scratch space.
pub(super) fn writable(plan: &Plan, container: usize) -> PathBuf {
    scratch::path().join(plan.containers[container].number.to_string())
}

/// Mounts what all releases of the pod use.
pub(super) fn mount_shared(plan: &Plan) -> Result<()> {
    scratch::mount(plan)?;
    expose_layers(plan).or_cannot("mount the layer cache, which must be on ext4, XFS or Btrfs")
}

pub(super) fn assemble(plan: &Plan) -> Result<()> {
    for layer in plan.options.layers(&plan.launch.app).into_iter().filter(|layer| !lower(layer).is_symlink()) {
        symlink(staged("layers").join(layer.digest.hex()).join("fs"), lower(layer)).or_cannot("link a layer")?;
    }
    for container in plan.new_containers() {
        assemble_container(plan, container).map_err(|error| error.in_service(&plan.service_of(container).name))?;
    }
    volumes::seed_new(plan)?;
    mounts::prepare(plan)
}

/// Layers are stored once, with the image's own ids, and shifted for each pod by the mount.
fn expose_layers(plan: &Plan) -> io::Result<()> {
    let cache = created(staged("layers"))?;
    if plan.mode == Mode::Root {
        sys::bind_idmapped(&plan.layers, &cache, &File::open(user_namespace())?)
    } else {
        sys::bind(&plan.layers, &cache)
    }
}

pub(super) fn lower(layer: &Layer) -> PathBuf {
    staged(&layer.digest.hex()[..16])
}

fn assemble_container(plan: &Plan, container: usize) -> Result<()> {
    let service = plan.service_of(container);
    // Overlayfs rejects a repeated directory, and only the topmost use of a layer has any effect.
    let mut seen = BTreeSet::new();
    let lowers = service.image.layers.iter().rev().filter(|layer| seen.insert(&layer.digest)).map(lower).collect();
    let root = overlay(plan, lowers, container, "root").or_cannot("mount its image")?;
    if let Some(user) = owner_of_run(plan, container) {
        // Most images have it.
        let _ = fs::create_dir(root.join("run"));
        lchown(root.join("run"), Some(plan.id_base + user.uid), Some(plan.id_base + user.gid))
            .or_cannot("prepare /run")?;
    }
    let hosts = topology::hosts_file(plan, container);
    let resolver = format!("nameserver {}\noptions ndots:0\n", topology::RESOLVER.ip());
    for (name, text) in ETC_FILES.iter().zip([hosts, format!("{}\n", topology::hostname(service)), resolver]) {
        write(plan, &writable(plan, container).join(name), text.as_bytes())
            .or_cannot(format_args!("write /etc/{name}"))?;
    }
    Ok(())
}

/// s6-overlay needs its user to own `/run`. It arranges that with a setuid program, which `no_new_privs` disables.
pub(super) fn owner_of_run(plan: &Plan, container: usize) -> Option<User> {
    sys::resolve(&root(plan, container), "/package/admin/s6-overlay".as_ref(), ResolveFlags::IN_ROOT).ok()?;
    user::of(plan, container, None).ok()
}

/// `lowers` has the topmost first.
pub(super) fn overlay(plan: &Plan, mut lowers: Vec<PathBuf>, container: usize, name: &str) -> io::Result<PathBuf> {
    if lowers.is_empty() {
        lowers.push(created(staged("empty"))?);
    }
    let lowers = std::env::join_paths(lowers).map_err(io::Error::other)?;
    let own = writable(plan, container).join(name);
    let (upper, work) = (created(own.join("upper"))?, created(own.join("work"))?);
    chown(&upper, Some(plan.id_base), Some(plan.id_base))?;
    let (lowers, upper, work) = (lowers.display(), upper.display(), work.display());
    let options = format!("lowerdir={lowers},upperdir={upper},workdir={work},userxattr,volatile,index=off");
    let target = created(bundle(plan, container).join(name))?;
    sys::mount("overlay", "overlay", &target, &options)?;
    Ok(target)
}

pub(super) fn write(plan: &Plan, path: &Path, content: &[u8]) -> io::Result<()> {
    fs::write(path, content)?;
    chown(path, Some(plan.id_base), Some(plan.id_base))
}

pub(super) fn bind(from: &Path, to: &Path) -> io::Result<()> {
    if from.metadata()?.is_dir() { fs::create_dir(to) } else { fs::write(to, "") }?;
    sys::bind(from, to)
}
