//! The volumes that the file declares.

use std::path::{Component, Path};

use super::syntax::Spec;
use crate::{
    error::Result,
    keys,
    network::{given_name, is_external},
    node::Node,
    translate::{Translator, valid_name},
};

impl Translator<'_> {
    /// Returns its name among the app's volumes.
    pub(super) fn named_volume(&mut self, service: &str, key: &str, spec: &Spec<'_>) -> Result<String> {
        if key.contains('/') {
            return Err(spec
                .node
                .error(format!("`{key}` is not a volume name"), format!("For a path, write ./{key}.")));
        }
        let volume = self.declared("volumes", key, spec.node)?;
        self.check_keys(volume, &keys::VOLUME)?;
        if let Some(driver) = volume.get("driver").filter(|it| it.as_text() != Some("local")) {
            return Err(
                driver.error("volume drivers are unsupported", "Remove `driver`. Bocage replicates the volume itself.")
            );
        }
        let name = valid_name(&self.stored_name(key, volume)?, volume)?;
        if is_external(volume)? && !self.project.previous.volumes.contains(&name) {
            self.warn(format!(
                "Volume {name} is external, but its data is not copied. Load it with `bocage volumes import`."
            ));
        }
        let size = volume.optional("x-bocage", |it| {
            self.check_keys(it, &keys::VOLUME_EXTENSION)?;
            it.optional("size", Node::string)
        })?;
        let at = &volume.get("x-bocage").and_then(|it| it.get("size")).unwrap_or(volume).at;
        self.project.add_volume(&name, size.flatten(), at);
        if let Some(node) = spec.node.get("volume").and_then(|it| it.get("subpath")) {
            let path = node.text()?.trim_start_matches("./").trim_end_matches('/');
            if !Path::new(path).components().all(|it| matches!(it, Component::Normal(_))) {
                return Err(node.expected("a path within the volume", "a relative path without .."));
            }
            self.project.mount_options(service, &spec.target).subpath = (!path.is_empty()).then(|| path.into());
        }
        Ok(name)
    }

    /// `name` identifies a volume, unless the app already has it under a key, as 0.2.0 stored it.
    fn stored_name(&self, key: &str, volume: &Node) -> Result<String> {
        let (previous, all) = (&self.project.previous, self.root.required("volumes")?.map()?);
        let name_of = |it| given_name(it).and_then(Node::as_text).filter(|it| !it.is_empty());
        let Some(name) = name_of(volume).filter(|_| !previous.is_plain) else { return Ok(key.into()) };
        let is_stored = |key: &&str| {
            previous.volumes.contains(*key) && (previous.is_legacy || all.values().all(|it| name_of(it) != Some(key)))
        };
        let namesakes = all.iter().filter(|(_, it)| name_of(it) == Some(name)).map(|(key, _)| &key[..]);
        // Docker prefixes a key with the project's name, so there it never equals another volume's `name`.
        let fresh = if all.get(name).is_some_and(|it| name_of(it).is_none()) { key } else { name };
        Ok([key].into_iter().chain(namesakes).find(is_stored).unwrap_or(fresh).into())
    }
}
