//! `image`, `build` and `platform`.

use std::path::PathBuf;

use bocage_image::{Build, Source};

use crate::{
    error::Result, interpolate::Environment, keys, node::Node, repository::Repository, translate::Translator, values,
};

impl Translator<'_> {
    pub(crate) fn image(&mut self, name: &str, node: &Node) -> Result {
        // A worker often names the image that another service builds.
        let siblings = self.root.required("services")?.map()?.values();
        let mut namesakes = siblings.filter(|other| tag(node).is_some() && tag(other) == tag(node));
        let source = match (node.get("build").or_else(|| namesakes.find_map(|it| it.get("build"))), node.get("image")) {
            (Some(build), _) => Source::Build(self.build(build)?),
            (None, Some(image)) if image.text()?.is_empty() || image.text()?.ends_with(':') => {
                return Err(image.expected("an image", "a name such as nginx:1.27, and set any variable in it"));
            }
            (None, Some(image)) => Source::Reference { text: image.string()?, base: self.variables.directory(image) },
            (None, None) => return Err(node.error(format!("service `{name}` has no image"), "Add `image` or `build`.")),
        };
        self.project.images.insert(name.into(), source);
        Ok(())
    }

    fn build(&mut self, node: &Node) -> Result<Build> {
        self.check_keys(node, &keys::BUILD)?;
        let args = self.assign(Environment::new(), node.get("args"))?;
        args.iter().try_for_each(|(_, value)| values::check_early(value, "build.args", node))?;
        Ok(Build {
            context: node.optional("context", |it| self.context(it))?.unwrap_or_else(|| self.variables.directory(node)),
            dockerfile: node
                .optional("dockerfile", Node::text)?
                .filter(|it| !it.is_empty())
                .map(|it| it.replace('\\', "/").into()),
            target: node.optional("target", Node::string)?.filter(|it| !it.is_empty()),
            args,
        })
    }

    fn context(&self, node: &Node) -> Result<PathBuf> {
        let text = node.text()?;
        match Repository::parse(text).map_err(|(message, help)| node.error(message, help))? {
            None => self.variables.path(node),
            Some(_) if self.project.previous.is_plain => {
                Err(node
                    .error("this program cannot build from a Git URL", "Clone the repository, and give its directory."))
            }
            Some(_) => Ok(text.into()),
        }
    }

    pub(crate) fn platform(&mut self, node: &Node) -> Result {
        let Some(node) = node.get("platform").filter(|it| !matches!(it.as_text(), Some("" | "linux"))) else {
            return Ok(());
        };
        let wanted = bocage_image::architecture(node.text()?)
            .ok_or_else(|| node.expected("a Linux platform", "linux/amd64 or linux/arm64"))?;
        let chosen = self.project.architecture.get_or_insert_with(|| wanted.into());
        if chosen != wanted {
            let help = "Use one platform, because all services run on the same node.";
            return Err(node.error(format!("this service is for {wanted}, and another for {chosen}"), help));
        }
        Ok(())
    }
}

fn tag(service: &Node) -> Option<&str> {
    Some(service.get("image")?.as_text()?.trim_end_matches(":latest"))
}
