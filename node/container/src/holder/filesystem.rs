//! Mounts each container's root and the sources of its mounts. No tenant process runs yet, so paths cannot change.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{chown, symlink};
use std::path::{Path, PathBuf};

use bocage_workload::{Layer, Mount, MountSource};
use rustix::fs::ResolveFlags;

use super::{Plan, created, scratch, staged, user, user_namespace};
use crate::api::Context;
use crate::host::privilege::Mode;
use crate::host::{child, sys};
use crate::net::topology;
use crate::{Error, Result};

/// Generated for each container, and writable as in Docker.
pub(super) const ETC_FILES: [&str; 3] = ["hosts", "hostname", "resolv.conf"];

pub(super) fn bundle(container: usize) -> PathBuf {
    staged(format!("c{container}"))
}

pub(super) fn root(container: usize) -> PathBuf {
    bundle(container).join("root")
}

/// What the runtime binds for a container's mount.
pub(super) fn source(container: usize, mount: usize) -> PathBuf {
    bundle(container).join(format!("m{mount}"))
}

/// A container's part of the scratch space.
pub(super) fn writable(container: usize) -> PathBuf {
    scratch::path().join(container.to_string())
}

pub(super) fn assemble(plan: &Plan) -> Result<()> {
    scratch::mount(plan)?;
    expose_layers(plan).or_cannot("mount the layer cache, which must be on ext4, XFS or Btrfs")?;
    for container in 0..plan.containers.len() {
        assemble_container(plan, container).map_err(|error| error.in_service(&plan.service_of(container).name))?;
    }
    for (name, volume) in plan.volumes.iter().filter(|(_, volume)| volume.is_new) {
        seed(plan, name, &volume.path).map_err(|error| Error::new(error.kind, format!("volume {name:?}: {error}")))?;
    }
    Ok(())
}

/// Layers are stored once, with the image's own ids, and shifted for each pod by the mount.
fn expose_layers(plan: &Plan) -> io::Result<()> {
    let cache = created(staged("layers"))?;
    if plan.mode == Mode::Root {
        sys::bind_idmapped(&plan.layers, &cache, &File::open(user_namespace())?)?;
    } else {
        sys::bind(&plan.layers, &cache)?;
    }
    let link = |layer: &Layer| symlink(cache.join(layer.digest.hex()).join("fs"), lower(layer));
    plan.launch.app.layers().into_iter().try_for_each(link)
}

fn lower(layer: &Layer) -> PathBuf {
    staged(&layer.digest.hex()[..16])
}

fn assemble_container(plan: &Plan, container: usize) -> Result<()> {
    let service = plan.service_of(container);
    overlay(plan, &service.image.layers, container, "root").or_cannot("mount its image")?;
    let hosts = topology::hosts_file(plan.services(), plan.containers[container].service);
    let resolver = format!("nameserver {}\noptions ndots:0\n", topology::RESOLVER.ip());
    for (name, text) in ETC_FILES.iter().zip([hosts, format!("{}\n", topology::hostname(service)), resolver]) {
        write(plan, &writable(container).join(name), text.as_bytes()).or_cannot(format_args!("write /etc/{name}"))?;
    }
    service.mounts.iter().enumerate().try_for_each(|(index, mount)| prepare_source(plan, container, index, mount))
}

fn overlay(plan: &Plan, layers: &[Layer], container: usize, name: &str) -> io::Result<PathBuf> {
    // Overlayfs rejects a repeated directory, and only the topmost use of a layer has any effect.
    let mut seen = BTreeSet::new();
    let mut lowers: Vec<_> = layers.iter().rev().filter(|layer| seen.insert(&layer.digest)).map(lower).collect();
    if lowers.is_empty() {
        lowers.push(created(staged("empty"))?);
    }
    let lowers = std::env::join_paths(lowers).map_err(io::Error::other)?;
    let own = writable(container).join(name);
    let (upper, work) = (created(own.join("upper"))?, created(own.join("work"))?);
    chown(&upper, Some(plan.id_base), Some(plan.id_base))?;
    let (lowers, upper, work) = (lowers.display(), upper.display(), work.display());
    let options = format!("lowerdir={lowers},upperdir={upper},workdir={work},userxattr,volatile,index=off");
    let target = created(bundle(container).join(name))?;
    sys::mount("overlay", "overlay", &target, &options)?;
    Ok(target)
}

fn write(plan: &Plan, path: &Path, content: &[u8]) -> io::Result<()> {
    fs::write(path, content)?;
    chown(path, Some(plan.id_base), Some(plan.id_base))
}

fn prepare_source(plan: &Plan, container: usize, index: usize, mount: &Mount) -> Result<()> {
    let (source, action) = (source(container, index), format!("prepare the mount at {:?}", mount.target));
    let prepared = match &mount.source {
        MountSource::Files(layer) => {
            let files = overlay(plan, std::slice::from_ref(layer), container, &format!("f{index}"));
            let data = files.or_cannot(&action)?.join("data");
            // The kernel would resolve a symbolic link on the host.
            if !data.symlink_metadata().is_ok_and(|it| it.is_file() || it.is_dir()) {
                return Err(Error::app(format!(
                    "the files for {:?} are not a regular file or directory\nMount what the link points to instead.",
                    mount.target
                )));
            }
            // Archives belong to root, and a service expects to create files in a directory that it may write to.
            if data.is_dir() && !mount.read_only {
                give_to_user(plan, container, &data)?;
            }
            bind(&data, &source)
        }
        MountSource::Secret(name) => {
            let secret = plan.launch.secrets.iter().rfind(|secret| secret.0 == *name);
            write(plan, &source, &secret.expect("the launch was checked").1)
        }
        MountSource::Volume(name) => bind(&plan.volumes[name].path, &source),
        MountSource::Scratch => bind(&sys::path_of(&initial_content(plan, container, index)?), &source),
        MountSource::Tmpfs => Ok(()),
    };
    prepared.or_cannot(action)
}

fn bind(from: &Path, to: &Path) -> io::Result<()> {
    if from.metadata()?.is_dir() { fs::create_dir(to) } else { fs::write(to, "") }?;
    sys::bind(from, to)
}

fn in_image(plan: &Plan, container: usize, mount: usize) -> Option<File> {
    let target = &plan.service_of(container).mounts[mount].target;
    sys::resolve(&root(container), target.as_ref(), ResolveFlags::IN_ROOT).ok()
}

/// The image's directory at a mount's target, or else an empty one that the service's user can write to.
fn initial_content(plan: &Plan, container: usize, mount: usize) -> Result<File> {
    if let Some(found) = in_image(plan, container, mount) {
        if !sys::path_of(&found).is_dir() {
            let target = &plan.service_of(container).mounts[mount].target;
            return Err(Error::app(format!("{target:?} is a file in the image\nMount its directory instead.")));
        }
        return Ok(found);
    }
    let empty = created(writable(container).join(format!("e{mount}"))).or_cannot("create a directory")?;
    give_to_user(plan, container, &empty)?;
    File::open(empty).or_cannot("open a directory")
}

fn give_to_user(plan: &Plan, container: usize, path: &Path) -> Result<()> {
    let user = user::of(plan, container, None)?;
    chown(path, Some(plan.id_base + user.uid), Some(plan.id_base + user.gid)).or_cannot("set an owner")
}

/// Of the services that share a volume, the first whose image has the most there provides the content.
fn seed(plan: &Plan, name: &str, volume: &Path) -> Result<()> {
    let wanted = &MountSource::Volume(name.into());
    let uses = plan.services().iter().enumerate().flat_map(|(container, service)| {
        let mounts = service.mounts.iter().enumerate();
        mounts.filter(|(_, mount)| mount.source == *wanted).map(move |(index, _)| (container, index))
    });
    let entries = |container, mount| Some(fs::read_dir(sys::path_of(&in_image(plan, container, mount)?)).ok()?.count());
    let best = uses.rev().max_by_key(|&(container, mount)| entries(container, mount));
    let (container, mount) = best.expect("only mounted volumes are planned");
    let from = staged(format!("seed-{name}"));
    bind(&sys::path_of(&initial_content(plan, container, mount)?), &from).or_cannot("mount the image's files")?;
    child::run(child::role("seed").arg(from).arg(volume), "")
}
