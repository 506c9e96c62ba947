//! Which app a path without a manifest of its own belongs to.

use std::path::{Path, PathBuf};

use bocage_protocol::manifest::Source;
use bocage_workload::app_name;

use super::{directory_name, has_workload};
use crate::{failure::Failure, project::manifest::Found, say};

/// The directories that release 0.2.0 named after their parent.
const FORMER_OUTPUTS: [&str; 8] = ["public", "dist", "build", "_site", "out", "www", "html", "public_html"];
/// Further names that site generators give their output, and that therefore say nothing about the project.
const OUTPUTS: [&str; 14] = [
    "site",
    "_build",
    "_book",
    "book",
    "output",
    ".output",
    ".vitepress",
    ".vuepress",
    "docs",
    "htdocs",
    "wwwroot",
    "browser",
    "static",
    "storybook-static",
];
/// Directories above a path that are searched for its project.
const LEVELS_MAX: usize = 4;

/// A site is named after its project's directory, so that two projects do not replace each other.
pub(super) fn site_name(path: &Path) -> String {
    let path = path.canonicalize().unwrap_or_default();
    let mut names = path.ancestors().take(LEVELS_MAX + 1).filter_map(Path::file_name).map(|it| it.to_string_lossy());
    names.find(|name| FORMER_OUTPUTS.iter().chain(&OUTPUTS).all(|it| it != name)).unwrap_or_default().into_owned()
}

pub(super) fn former_site_name(path: &Path) -> String {
    let name = directory_name(path);
    app_name(&if FORMER_OUTPUTS.contains(&&name[..]) { directory_name(&path.join("..")) } else { name })
}

/// The nearest `bocage.toml`, if it deploys the same content. Unless `may_rename`, it must name the same app too.
pub(super) fn manifest_above(implied: &Found, may_rename: bool) -> Result<Option<Found>, Failure> {
    let Some(own) = content(implied) else { return Ok(None) };
    let mut files = own.ancestors().skip(1).take(LEVELS_MAX).map(|folder| folder.join("bocage.toml"));
    // A node's settings have the same file name, and anyone can write to a parent such as /tmp.
    let Some(file) = files.find(|file| bocage_system::has_trusted_owner(file, &own) && has_workload(file)) else {
        return Ok(None);
    };
    let above = Found::at(&file)?;
    let (is_same_content, is_same_app) = (content(&above) == Some(own), above.manifest.app == implied.manifest.app);
    if is_same_content && (is_same_app || may_rename) {
        say::warning(format!("using {}, which names this path", file.display()));
        return Ok(Some(above));
    }
    if is_same_content || is_same_app {
        say::warning(format!("the settings in {} are not used: pass that file to use them", file.display()));
    }
    Ok(None)
}

/// The site's directory, the component or the Dockerfile.
fn content(found: &Found) -> Option<PathBuf> {
    let path = match (&found.container, &found.manifest.source) {
        (Some(it), _) => Path::new(it.build.as_ref()?).join(it.dockerfile.as_deref().unwrap_or("Dockerfile")),
        (None, Source::Site { path }) => path.into(),
        (None, _) => found.manifest.component().ok()?.into(),
    };
    found.folder.join(path).canonicalize().ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_site_is_named_after_its_project() {
        let root = tempfile::tempdir().unwrap();
        for path in ["shop", "shop/site", "shop/docs/_build/html", "shop/.output/public", "x/dist/shop/browser"] {
            std::fs::create_dir_all(root.path().join(path)).unwrap();
            assert_eq!(super::site_name(&root.path().join(path)), "shop", "{path}");
        }
    }
}
