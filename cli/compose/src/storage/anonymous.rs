//! Anonymous volumes and each image's `VOLUME`, which Docker Compose carries over to a service's next container.

use std::{collections::BTreeSet, path::Path};

use bocage_workload::{Mount, MountSource, Service};

use super::{syntax::clean, volume_name};
use crate::{Project, error::Result};

const KIND: &str = "anon";
/// Directories whose contents the image or the app makes again.
const DISPOSABLE: &str =
    "tmp run cache .cache log logs node_modules vendor venv .venv __pycache__ .next .nuxt .angular";

impl Project {
    /// Whether only the images can tell if this volume is still mounted. [`Project::finish`] warns if it is not.
    #[must_use]
    pub fn is_anonymous(volume: &str) -> bool {
        volume.split('.').next() == Some(KIND)
    }

    /// Runs again once the images are known.
    pub(crate) fn settle_anonymous(&mut self) {
        // A service starts after those whose volumes it borrows. A cycle is reported later.
        let ordered = self.app.start_order().unwrap_or_else(|_| self.app.services.iter().collect());
        let position = |service: &&Service| self.app.services.iter().position(|it| it.name == service.name);
        for index in ordered.iter().filter_map(position).collect::<Vec<_>>() {
            let service = self.app.services[index].name.clone();
            self.borrow_anonymous(&service);
            for (target, what) in self.candidates(&self.app.services[index]) {
                let Some(name) = self.anonymous_volume(&service, &target, what) else { continue };
                let (mounts, source) = (&mut self.app.services[index].mounts, MountSource::Volume(name));
                match mounts.iter_mut().find(|it| it.target == target) {
                    Some(mount) => mount.source = source,
                    None => mounts.push(Mount { source, target, read_only: false }),
                }
            }
        }
    }

    pub(super) fn shipped_to<'a>(&'a self, service: &'a str) -> impl Iterator<Item = &'a String> {
        self.files.iter().filter(move |it| it.service == service).map(|it| &it.target)
    }

    fn name_for(service: &str, target: &str) -> String {
        volume_name(KIND, [service, target].concat().as_ref())
    }

    fn candidates(&self, service: &Service) -> BTreeSet<(String, &'static str)> {
        let targets = || service.mounts.iter().map(|it| &it.target).chain(self.shipped_to(&service.name));
        let is_free = |path: &String| targets().all(|it| it != path);
        let is_bare = |path: &String| {
            self.previous.volumes.contains(&Self::name_for(&service.name, path))
                || !targets().any(|it| Path::new(path).starts_with(it))
        };
        let is_mountable = |path: &String| !matches!(path.split('/').nth(1), Some("" | "proc" | "sys" | "dev"));
        let images = service.image.config.volumes.iter().map(|it| clean(it)).filter(is_mountable).filter(is_bare);
        // A path with its service's name is kept even if nothing declares it.
        let is_only = self.app.services.len() == 1;
        let chosen =
            self.pending.choices.iter().filter(|it| it.keeps && !it.is_used && (is_only || !it.text.starts_with('/')));
        let chosen = chosen.filter_map(|it| Some(clean(it.target_in(&service.name)?.to_str()?)));
        let written = service.mounts.iter().filter(|it| it.source == MountSource::Scratch && !it.read_only);
        let written = written.filter(|it| !self.pending.discarded.contains(&(service.name.clone(), it.target.clone())));
        let written = written.map(|it| (it.target.clone(), "the anonymous volume"));
        written.chain(images.chain(chosen).filter(is_free).map(|it| (it, "its image's VOLUME"))).collect()
    }

    fn anonymous_volume(&mut self, service: &str, target: &str, what: &str) -> Option<String> {
        let (name, choice) = (Self::name_for(service, target), self.choice(service, target, None));
        let exists = self.previous.volumes.contains(&name);
        // Below shipped files, such a mount only uncovers what the image built there.
        let is_disposable = target.split('/').any(|part| DISPOSABLE.split(' ').any(|it| it == part))
            || (self.shipped_to(service).any(|it| Path::new(target).starts_with(it))
                && !super::contents::is_named_for_data(target.as_ref()));
        // Only a volume can be shared.
        let borrower = self.borrower_of(service);
        let is_scratch = choice.as_ref().map_or(!exists && self.is_scaled(), |it| !it.keeps);
        if let Some(borrower) = borrower.as_ref().filter(|_| is_scratch) {
            self.warn(format!(
                "Service {borrower} does not get {target} from {service}, because that is not a volume. To share it, \
                 list {service}:{target} in x-bocage.keep and not in `ship`, and run one instance."
            ));
            return None;
        }
        match &choice {
            Some(choice) if !choice.keeps => return None,
            None if !exists && borrower.is_none() && (is_disposable || self.previous.is_legacy || self.is_scaled()) => {
                self.warn(format!(
                    "Service {service}: writes to {what} {target} are not kept. \
                     To keep them, list {service}:{target} in x-bocage.keep."
                ));
                return None;
            }
            _ if exists => {}
            _ => self.notes.push(format!("{service}:{target} is kept in the new volume {name}.")),
        }
        let (size, at) = choice.map_or_else(|| (None, self.pending.locations[service].clone()), |it| (it.size, it.at));
        self.add_volume(&name, size, &at);
        Some(name)
    }

    /// A path that matches nothing is probably misspelt, and its data would not be kept.
    pub(crate) fn check_choices(&self, has_images: bool) -> Result {
        let is_wrong =
            |it: &&super::Choice| !it.is_used && (has_images || !(it.text.starts_with('/') || it.text.contains(":/")));
        self.pending.choices.iter().find(is_wrong).map_or(Ok(()), |it| {
            let help = "Give a bind mount's source as in `volumes`, or SERVICE:/PATH for a directory in a container.";
            Err(it.at.error(format!("{} is not a bind mount, an anonymous volume or an image's VOLUME", it.text), help))
        })
    }

    pub(crate) fn warn_of_unmounted(&mut self) {
        let unmounted =
            self.previous.volumes.iter().filter(|it| Self::is_anonymous(it) && !self.volumes.contains_key(*it));
        for name in unmounted.cloned().collect::<Vec<_>>() {
            let app = &self.name;
            self.warn(format!(
                "Volume {name} is no longer mounted. Its data is kept until `bocage volumes rm {app} {name}`."
            ));
        }
    }
}
