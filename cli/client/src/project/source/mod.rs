//! Recognises a directory of source code that has no Dockerfile or manifest.

mod json_file;
pub mod ignore_file;
pub mod procfile;
mod public_variables;
pub(super) mod build_input;

use std::{fs, path::Path};

use bocage_protocol::text;
use serde_json::Value;

use self::procfile::Procfile;
use crate::failure::{Exit, Failure};

/// An image that is built from source listens on `$PORT`, which is this unless the user chooses another.
pub const PORT: u16 = 8080;
/// A Dockerfile that declares this argument gets shell commands in it, which export the build's variables.
pub const BUILD_ENV: &str = "BOCAGE_BUILD_ENV";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stack {
    Php,
    Ruby,
    Python,
    Go,
    Node,
}

/// The first match wins. An app in any language may have a `package.json` for its assets, and a Node app may have a
/// `Gemfile` or `requirements.txt` for its tools.
const MARKERS: [(Stack, &[&str]); 7] = [
    (Stack::Php, &["composer.json", "index.php", "public/index.php"]),
    (Stack::Ruby, &["config.ru"]),
    (Stack::Python, &["manage.py", "app.py", "main.py", "wsgi.py", "app/main.py", "pyproject.toml", "Pipfile"]),
    (Stack::Go, &["go.mod"]),
    (Stack::Node, &["package.json"]),
    (Stack::Python, &["requirements.txt"]),
    (Stack::Ruby, &["Gemfile"]),
];

/// Each site builder's package, program and default output directory.
const SITE_BUILDERS: [(&str, &str, &str); 10] = [
    ("@sveltejs/adapter-static", "vite", "build"),
    ("react-scripts", "react-scripts", "build"),
    ("@docusaurus/core", "docusaurus", "build"),
    ("@11ty/eleventy", "eleventy", "_site"),
    ("gatsby", "gatsby", "public"),
    ("@angular/cli", "ng", "dist/*/browser"),
    ("@vue/cli-service", "vue-cli-service", "dist"),
    ("astro", "astro", "dist"),
    ("parcel", "parcel", "dist"),
    ("vite", "vite", "dist"),
];
/// Packages whose build is a server, with its entry point.
pub const SERVER_BUILDERS: [(&str, &str); 4] = [
    ("nuxt", ".output/server/index.mjs"),
    ("@sveltejs/adapter-node", "build/index.js"),
    ("@astrojs/node", "dist/server/entry.mjs"),
    ("@angular/ssr", "dist/*/server/server.mjs"),
];

#[derive(Clone, Copy)]
pub struct Code<'a>(pub &'a Path);

impl Stack {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Php => "PHP",
            Self::Ruby => "Ruby",
            Self::Python => "Python",
            Self::Go => "Go",
            Self::Node => "Node",
        }
    }
}

impl Code<'_> {
    pub fn stack(self) -> Option<Stack> {
        MARKERS.iter().find(|(_, files)| files.iter().any(|file| self.has(file))).map(|(stack, _)| *stack)
    }

    pub fn has(self, path: &str) -> bool {
        self.0.join(path).exists()
    }

    pub fn has_dockerfile(self) -> bool {
        self.dockerfile().is_some()
    }

    pub(super) fn dockerfile(self) -> Option<&'static str> {
        super::DOCKERFILES.into_iter().chain(["dockerfile"]).find(|name| self.0.join(name).is_file())
    }

    pub fn is_symfony(self) -> bool {
        let composer = self.json("composer.json").unwrap_or_default();
        self.has("symfony.lock") || composer["require"].get("symfony/framework-bundle").is_some()
    }

    /// The files of defaults that Symfony reads in production. One that Git ignores holds secrets instead.
    pub fn symfony_defaults(self) -> Vec<&'static str> {
        let ignored = self.read(".gitignore");
        // A link could lead to any file of this machine.
        let is_regular = |name: &str| self.0.join(name).symlink_metadata().is_ok_and(|metadata| metadata.is_file());
        let is_committed = |name: &&str| is_regular(name) && !ignore_file::excludes(&ignored, name);
        [".env", ".env.dist", ".env.prod"].into_iter().filter(is_committed).collect()
    }

    /// Empty if the file is missing or is not text.
    pub fn read(self, path: &str) -> String {
        self.text(path).unwrap_or_default()
    }

    pub(super) fn text(self, path: &str) -> Result<String, Failure> {
        let path = self.0.join(path);
        let text = fs::read(&path).and_then(|bytes| text::decode(&bytes));
        text.map_err(|error| Failure::new(Exit::Usage, "source", format!("cannot read {}: {error}", path.display())))
    }

    /// Null if the file is missing.
    pub fn json(self, path: &str) -> Result<Value, Failure> {
        if !self.has(path) {
            return Ok(Value::Null);
        }
        json_file::read(&self.0.join(path))
    }

    pub fn package_manager(self) -> &'static str {
        let package = self.json("package.json").unwrap_or_default();
        let named = package["packageManager"].as_str().unwrap_or_default();
        let locks = [
            ("pnpm", "pnpm-lock.yaml"),
            ("yarn", "yarn.lock"),
            ("npm", "package-lock.json"),
            ("bun", "bun.lock"),
            ("bun", "bun.lockb"),
        ];
        let found = locks.iter().find(|it| named.starts_with(it.0)).or_else(|| locks.iter().find(|it| self.has(it.1)));
        found.map_or("npm", |it| it.0)
    }

    /// Where a front-end project's build puts its site.
    pub fn site_output(self) -> Result<Option<&'static str>, Failure> {
        if self.stack() != Some(Stack::Node) {
            return Ok(None);
        }
        let package = self.json("package.json")?;
        let uses = |name| depends_on(&package, name);
        let Some((_, program, output)) = SITE_BUILDERS.iter().find(|it| uses(it.0)) else { return Ok(None) };
        let previews = |word: &str| [program, "dev", "serve", "preview"].contains(&word.trim_start_matches("@11ty/"));
        let has_server = match package["scripts"]["start"].as_str() {
            Some(start) => !start.split_whitespace().any(previews),
            None => self.has("server.js"),
        };
        let builds_server = uses("@sveltejs/adapter-auto") || SERVER_BUILDERS.iter().any(|it| uses(it.0));
        let is_static = uses("@sveltejs/adapter-static") || !(has_server || builds_server);
        Ok((is_static && Procfile::read(self.0)?.web().is_none()).then_some(output))
    }

    /// The error names the site to deploy instead.
    pub(super) fn reject_front_end(self) -> Result<(), Failure> {
        let Some(output) = self.site_output()? else { return Ok(()) };
        let what = format!("not publishing {}: its package.json is a front-end project's", self.0.display());
        let (manager, site) = (self.package_manager(), self.0.join(output));
        Err(Failure::new(Exit::Usage, "site", what)
            .next(format!("run `{manager} run build`, and deploy the built site: bocage deploy {}", site.display())))
    }

    pub(super) fn require_builder(self, stack: Stack) -> Result<(), Failure> {
        builder().map(drop).ok_or_else(|| {
            let (path, stack) = (self.0.display(), stack.name());
            let what = format!("{path} is a {stack} project with no manifest or Dockerfile");
            Failure::new(Exit::NotFound, "no-manifest", what)
                .next("run `bocage init` there to write both, or install pack, or railpack with BUILDKIT_HOST set")
        })
    }
}

pub fn depends_on(package: &Value, name: &str) -> bool {
    ["dependencies", "devDependencies"].iter().any(|kind| package[kind].get(name).is_some())
}

/// The program that builds a directory without a Dockerfile on this machine.
pub(super) fn builder() -> Option<&'static str> {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    bocage_image::source_builder(&variables.collect())
}
