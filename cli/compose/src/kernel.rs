//! `init`, `ulimits` and `sysctls`.

use bocage_workload::{Service, ULIMITS, is_namespaced_sysctl};

use crate::{error::Result, keys, node::Node, translate::Translator};

impl Translator<'_> {
    pub(crate) fn kernel(&mut self, service: &mut Service, node: &Node) -> Result {
        self.project.options_of(&service.name).init = node.flag("init")?;
        for (name, node) in node.optional("ulimits", Node::map)?.into_iter().flatten() {
            if !ULIMITS.contains(&&name[..]) {
                return Err(
                    node.error(format!("unknown limit `{name}`"), format!("Use one of {}.", ULIMITS.join(", ")))
                );
            }
            self.check_long(node, &keys::ULIMIT)?;
            let read =
                |key| node.short_or(key).and_then(|it| if it.text()? == "-1" { Ok(u64::MAX) } else { it.number() });
            let (soft, hard) = (read("soft")?, read("hard")?);
            if soft > hard {
                return Err(node.error(format!("the soft limit of `{name}` exceeds the hard one"), "Raise `hard`."));
            }
            self.project.options_of(&service.name).ulimits.insert(name.clone(), (soft, hard));
        }
        for (name, node) in node.optional("sysctls", Node::map)?.into_iter().flatten() {
            let name = name.trim();
            if is_namespaced_sysctl(name) {
                self.project.options_of(&service.name).sysctls.insert(name.into(), node.text()?.trim().into());
            } else {
                self.ignored.insert(format!("sysctls {name} (it belongs to the host)"));
            }
        }
        Ok(())
    }
}
