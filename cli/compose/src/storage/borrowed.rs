//! `volumes_from`. A service mounts another's volumes and bind mounts at the same paths, unless it has its own there.

use std::collections::{BTreeMap, BTreeSet};

use bocage_workload::{Mount, MountSource};

use super::syntax::{Kind, Spec};
use crate::{Project, error::Result, node::Node, translate::Translator};

/// An entry of `volumes_from`.
#[derive(Clone, Debug)]
pub(crate) struct Lender {
    pub(crate) service: String,
    read_only: bool,
}

impl<'a> Translator<'a> {
    pub(crate) fn lenders(&self, service: &Node) -> Result<Vec<Lender>> {
        service.list("volumes_from").iter().map(|entry| self.lender(entry)).collect()
    }

    fn lender(&self, entry: &Node) -> Result<Lender> {
        let text = entry.text()?;
        let read_only = text.ends_with(":ro");
        let name = text.strip_suffix(":ro").or(text.strip_suffix(":rw")).unwrap_or(text);
        let service = match name.split_once(':') {
            None => self.enabled(name, entry)?,
            Some(("service", name)) => self.enabled(name, entry)?,
            Some(("container", name)) => {
                let has_name = |node: &Node| node.get("container_name").and_then(Node::as_text) == Some(name);
                let (service, _) = self.active.iter().find(|(_, node)| has_name(node)).ok_or_else(|| {
                    let help =
                        "Add it as a service, or load its data into a named volume with `bocage volumes import`.";
                    entry.error(format!("the container `{name}` is not part of this project"), help)
                })?;
                (*service).into()
            }
            Some(_) => return Err(entry.expected("a service", "SERVICE or SERVICE:ro")),
        };
        Ok(Lender { service, read_only })
    }

    /// The named volumes and bind mounts that a service borrows, by target. The anonymous ones need the images.
    pub(super) fn borrowed_mounts(&mut self, name: &str, service: &Node) -> Result<BTreeMap<String, Spec<'a>>> {
        let mut waiting = self.lenders(service)?;
        self.project.pending.lenders.insert(name.into(), waiting.clone());
        // The first mount of a target wins here: the last lender's, and its own before those that it borrows.
        let (mut specs, mut seen) = (BTreeMap::new(), BTreeSet::from([name.to_owned()]));
        while let Some(Lender { service, read_only }) = waiting.pop() {
            if !seen.insert(service.clone()) {
                continue;
            }
            let node = self.active[service.as_str()];
            for mount in node.list("volumes").iter().rev() {
                let spec = self.mount_spec(mount)?;
                let spec = Spec { read_only: read_only || spec.read_only, lender: Some(service.clone()), ..spec };
                specs.entry(spec.target.clone()).or_insert(spec);
            }
            let further = self.lenders(node)?.into_iter();
            waiting.extend(further.map(|it| Lender { read_only: read_only || it.read_only, ..it }));
        }
        specs.retain(|_, spec| matches!(spec.kind, Kind::Bind(_) | Kind::Named(_)));
        Ok(specs)
    }
}

impl Project {
    /// The first service that borrows this one's volumes.
    pub(super) fn borrower_of(&self, service: &str) -> Option<String> {
        let borrows = |lenders: &[Lender]| lenders.iter().any(|it| it.service == service);
        self.pending.lenders.iter().find(|(_, lenders)| borrows(lenders)).map(|(name, _)| name.clone())
    }

    /// Its lenders' anonymous volumes must be settled.
    pub(super) fn borrow_anonymous(&mut self, service: &str) {
        for lender in self.pending.lenders.get(service).cloned().unwrap_or_default().into_iter().rev() {
            for mount in self.app.service(&lender.service).map(|it| it.mounts.clone()).unwrap_or_default() {
                let is_anonymous = matches!(&mount.source, MountSource::Volume(name) if Self::is_anonymous(name));
                let own = self.app.service(service).into_iter().flat_map(|it| &it.mounts).map(|it| &it.target);
                let is_taken = own.chain(self.shipped_to(service)).any(|target| *target == mount.target);
                if is_anonymous && !is_taken {
                    self.add_mount(service, Mount { read_only: lender.read_only || mount.read_only, ..mount });
                }
            }
        }
    }
}
