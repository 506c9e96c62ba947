//! Prepares what the runtime binds for each mount. Its container does not run yet, so only paths in volumes can change.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown, fchown};
use std::path::{Path, PathBuf};

use bocage_workload::{Layer, Mount, MountOptions, MountSource};
use nix::sys::wait::{WaitPidFlag, waitpid};
use rustix::fs::ResolveFlags;

use super::filesystem::{self, bind};
use super::{Plan, created, staged, user};
use crate::api::Context;
use crate::host::privilege::{IDS, Mode};
use crate::host::{child, sys};
use crate::{Error, Result};

/// A user and a group in the pod.
pub(super) type Owner = (u32, u32);

/// One mount of one container.
pub(super) struct MountPoint<'a> {
    plan: &'a Plan,
    pub(super) container: usize,
    index: usize,
    pub(super) mount: &'a Mount,
    pub(super) options: MountOptions,
    pub(super) user: Owner,
}

pub(super) fn all(plan: &Plan) -> Vec<MountPoint<'_>> {
    let mut all = Vec::new();
    for container in plan.new_containers() {
        let service = plan.service_of(container);
        // An unknown user fails the start of its own service.
        let user = user::of(plan, container, None).unwrap_or_default();
        for (index, mount) in service.mounts.iter().enumerate() {
            let options = plan.options_of(container).mounts.get(&mount.target).cloned().unwrap_or_default();
            all.push(MountPoint { plan, container, index, mount, options, user: (user.uid, user.gid) });
        }
    }
    all
}

pub(super) fn prepare(plan: &Plan) -> Result<()> {
    let (mut all, mut shared) = (all(plan), BTreeMap::new());
    // The first to mount shared files or a new subpath owns them. Root can write to them anyway.
    all.sort_by_cached_key(|it| (it.mount.read_only, it.writer().0 == 0));
    all.iter().try_for_each(|it| {
        it.prepare(&mut shared).map_err(|error| error.in_service(&plan.service_of(it.container).name))
    })
}

impl MountPoint<'_> {
    fn prepare(&self, shared: &mut BTreeMap<String, PathBuf>) -> Result<()> {
        let (plan, source) = (self.plan, filesystem::source(self.plan, self.container, self.index));
        let prepared = match &self.mount.source {
            MountSource::Files(layer) => {
                let known = self.options.share.as_ref().and_then(|key| shared.get(key).cloned());
                let data = known.map_or_else(|| self.mount_files(layer), Ok)?;
                shared.extend(self.options.share.clone().map(|key| (key, data.clone())));
                bind(&sys::path_of(&self.subpath(&data)?), &source).and_then(|()| self.set_attributes(&source))
            }
            MountSource::Secret(name) => {
                let secret = plan.launch.secrets.iter().rfind(|secret| secret.0 == *name);
                filesystem::write(plan, &source, &secret.expect("the launch was checked").1)
                    .and_then(|()| self.set_attributes(&source))
            }
            MountSource::Volume(name) => match self.subpath(&plan.volumes[name].path) {
                // The session may be there to repair that path, through another mount.
                Err(_) if plan.is_rescue && self.options.subpath.is_some() => fs::create_dir(&source),
                found => bind(&sys::path_of(&found?), &source),
            },
            MountSource::Scratch => bind(&sys::path_of(&self.initial_content()?), &source),
            MountSource::Tmpfs => Ok(()),
        };
        prepared.or_cannot(self.action())
    }

    fn action(&self) -> String {
        format!("prepare the mount at {:?}", self.mount.target)
    }

    pub(super) fn in_image(&self) -> Option<File> {
        sys::resolve(&filesystem::root(self.plan, self.container), self.mount.target.as_ref(), ResolveFlags::IN_ROOT)
            .ok()
    }

    /// The service's user. An entrypoint that starts as root usually drops to the owner of the image's directory.
    pub(super) fn writer(&self) -> Owner {
        let inside = |id: u32| id.checked_sub(self.plan.id_base).filter(|id| *id < IDS);
        let metadata = self.in_image().filter(|_| self.user.0 == 0).and_then(|it| it.metadata().ok());
        metadata.and_then(|it| inside(it.uid()).zip(inside(it.gid()))).unwrap_or(self.user)
    }

    /// The image's directory at the target, or else an empty one that the service's user can write to.
    pub(super) fn initial_content(&self) -> Result<File> {
        if let Some(found) = self.in_image() {
            if !sys::path_of(&found).is_dir() {
                let target = &self.mount.target;
                return Err(Error::app(format!("{target:?} is a file in the image\nMount its directory instead.")));
            }
            return Ok(found);
        }
        let empty = filesystem::writable(self.plan, self.container).join(format!("e{}", self.index));
        self.create_directory(&empty, 0o755).and_then(|()| File::open(empty)).or_cannot("create a directory")
    }

    fn create_directory(&self, path: &Path, mode: u32) -> io::Result<()> {
        let (uid, gid) = self.writer();
        fs::create_dir(path)?;
        // The volume service is not trusted, and could turn the name into a link to a host file.
        let created = File::options().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(path)?;
        fchown(&created, Some(self.plan.id_base + uid), Some(self.plan.id_base + gid))?;
        created.set_permissions(Permissions::from_mode(mode))
    }

    /// Archives belong to root, but a writable mount belongs to the service's user.
    fn mount_files(&self, layer: &Layer) -> Result<PathBuf> {
        let (plan, mut lower) = (self.plan, filesystem::lower(layer));
        let owner = Some(self.user).filter(|user| !self.mount.read_only && *user != (0, 0));
        if let (Some(owner), Mode::Root) = (owner, plan.mode) {
            lower = layers_owned_by(plan, owner).or_cannot(self.action())?.join(layer.digest.hex()).join("fs");
        }
        let files = filesystem::overlay(plan, vec![lower], self.container, &format!("f{}", self.index));
        let data = files.or_cannot(self.action())?.join("data");
        // The kernel would resolve a symbolic link on the host.
        if !data.symlink_metadata().is_ok_and(|it| it.is_file() || it.is_dir()) {
            return Err(Error::app(format!(
                "the files for {:?} are not a regular file or directory\nMount what the link points to instead.",
                self.mount.target
            )));
        }
        if let (Some((uid, gid)), Mode::Subordinate) = (owner, plan.mode) {
            child::run(child::tool("chown").args(["-hRP", &format!("+{uid}:+{gid}")]).arg(&data), "")?;
        }
        Ok(data)
    }

    fn set_attributes(&self, path: &Path) -> io::Result<()> {
        let MountOptions { mode, uid, gid, .. } = self.options;
        // A mode alone must not lock the service out.
        let (uid, gid) = if mode.is_some() && uid.or(gid).is_none() { Some(self.user).unzip() } else { (uid, gid) };
        if self.plan.mode != Mode::SingleId && uid.or(gid).is_some() {
            chown(path, uid.map(|id| self.plan.id_base + id), gid.map(|id| self.plan.id_base + id))?;
        }
        mode.map_or(Ok(()), |mode| fs::set_permissions(path, Permissions::from_mode(mode & 0o1777)))
    }

    /// The part of `root` to mount. The app may have left links there, which must not lead out of it.
    fn subpath(&self, root: &Path) -> Result<File> {
        let subpath = self.options.subpath.as_deref().unwrap_or_default();
        let invalid = || {
            Error::app(format!(
                "the subpath {subpath:?} for {:?} is not a file or directory within its source\n\
                 Correct it, or remove the link or file that is in its way.",
                self.mount.target
            ))
        };
        let (mut found, mut path) = (File::open(root).or_cannot(self.action())?, PathBuf::new());
        for name in Path::new(subpath) {
            path.push(name);
            let resolve = || sys::resolve(root, &path, ResolveFlags::BENEATH);
            let mut next = resolve();
            if next.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
                let mode = if self.writer().0 == 0 { 0o777 } else { 0o755 };
                next = self.create_directory(&sys::path_of(&found).join(name), mode).and_then(|()| resolve());
            }
            found = match next.as_ref().err().and_then(io::Error::raw_os_error) {
                Some(libc::EXDEV | libc::ELOOP | libc::ENOTDIR | libc::EEXIST) => return Err(invalid()),
                _ => next.or_cannot(self.action())?,
            };
        }
        let kind = found.metadata().or_cannot(self.action())?;
        if kind.is_file() || kind.is_dir() { Ok(found) } else { Err(invalid()) }
    }
}

/// A view of the layer cache in which root's files have another owner. `chown` would copy them into scratch space.
fn layers_owned_by(plan: &Plan, (uid, gid): Owner) -> io::Result<PathBuf> {
    let view = staged(format!("layers-{uid}-{gid}"));
    if !view.exists() {
        let child = sys::fork_namespaces(None)?;
        waitpid(child, Some(WaitPidFlag::WUNTRACED))?;
        fs::write(format!("/proc/{child}/uid_map"), format!("0 {} 1", plan.id_base + uid))?;
        fs::write(format!("/proc/{child}/gid_map"), format!("0 {} 1", plan.id_base + gid))?;
        sys::bind_idmapped(&plan.layers, &created(view.clone())?, &File::open(format!("/proc/{child}/ns/user"))?)?;
        sys::kill(child.as_raw(), libc::SIGKILL);
        waitpid(child, None)?;
    }
    Ok(view)
}
