//! In Docker, a bind mount shows the mounts of its source's children too. Here those can be separate volumes.

use std::path::Path;

use bocage_workload::{Mount, MountSource};

use super::{Bind, contents, source::Source};
use crate::translate::Translator;

/// A local path that a volume stands for.
pub(super) struct Root {
    pub(super) source: Source,
    pub(super) is_file: bool,
}

impl Translator<'_> {
    /// `roots` has the volume of each kept mount.
    pub(super) fn mount_children(&mut self, parent: &Bind, is_kept: bool, roots: &[(&Bind, Root)]) {
        // A second writer could become the owner of a database's files, which the database then rejects.
        let is_shown = |it: &Bind| is_kept || parent.read_only || !contents::is_database_target(it.target.as_ref());
        let current = roots.iter().filter(|it| is_shown(it.0)).map(|(_, it)| (it.source.clone(), it.is_file));
        let earlier = self.project.previous.volumes.iter().filter(|_| is_kept);
        let earlier = earlier.filter_map(|name| Some((parent.source.child_named(name)?, false)));
        for (child, is_file) in current.chain(earlier).collect::<Vec<_>>() {
            let Ok(below) = child.path.strip_prefix(&parent.source.path) else { continue };
            let target = Path::new(&parent.target).join(below);
            let mounts = self.project.app.service(&parent.service).into_iter().flat_map(|it| &it.mounts);
            let mut taken = mounts.map(|it| &it.target).chain(self.project.shipped_to(&parent.service));
            if taken.any(|it| target == Path::new(it)) {
                continue;
            }
            drop(taken);
            let (name, target) = (child.volume(is_file), target.to_string_lossy().into_owned());
            if is_file {
                self.project.mount_options(&parent.service, &target).subpath = Some(bocage_image::SEED_FILE.into());
            }
            self.project.add_volume(&name, None, &parent.node.at);
            let mount = Mount { source: MountSource::Volume(name), target, read_only: parent.read_only };
            self.project.add_mount(&parent.service, mount);
        }
    }
}
