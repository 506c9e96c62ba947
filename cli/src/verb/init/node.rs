//! The Dockerfile of a Node server, and the steps that build another language's assets.
use bocage_client::{
    failure::{Exit, Failure},
    project::source::{Code, SERVER_BUILDERS, depends_on},
};
use serde_json::Value;

use super::existing::{Recipe, command, copy_and_install, pinned, render, run_with_variables, version};

const TEMPLATE: &str = include_str!("../../../templates/docker/node");
/// Without it the server assumes HTTPS, and rejects forms as cross-site on a mesh that serves plain HTTP.
const SVELTEKIT: &str = "ENV PROTOCOL_HEADER=x-forwarded-proto";

pub(super) struct Tools {
    pub(super) version: String,
    /// Dockerfile lines that install the package manager.
    pub(super) setup: String,
    pub(super) install: &'static str,
}

pub(super) fn recipe(code: Code) -> Result<Recipe, Failure> {
    let package = code.json("package.json")?;
    if depends_on(&package, "@sveltejs/adapter-auto") && !depends_on(&package, "@sveltejs/adapter-node") {
        return Err(Failure::new(Exit::Usage, "source", "SvelteKit's adapter-auto builds neither a server nor a site")
            .next("switch to @sveltejs/adapter-node or @sveltejs/adapter-static"));
    }
    let (tools, manager, text) = (tools(code, &package), code.package_manager(), code.read("package.json"));
    let needs_code =
        ["install\"", "\"prepare\"", "\"workspaces\"", "\"file:", "prisma"].iter().any(|it| text.contains(it));
    let is_plain = manager == "npm" && !needs_code && !code.has(".npmrc") && !code.has("npm-shrinkwrap.json");
    let mut build = vec![copy_and_install(is_plain.then_some("package*.json"), tools.install)];
    build.extend(package["scripts"].get("build").map(|_| run_with_variables(&format!("{manager} run build"))));
    let command = command(code, start(code, &package))?;
    let settings = if depends_on(&package, "@sveltejs/adapter-node") { SVELTEKIT } else { "" };
    Ok(Recipe {
        dockerfile: render(
            TEMPLATE,
            &[
                ("version", &tools.version),
                ("manager", &tools.setup),
                ("build", &build.join("\n")),
                ("settings", settings),
                ("command", &command),
            ],
        ),
        ignored: ".next\n.nuxt\n.output\n.svelte-kit\n",
        note: Some("The app must listen on 0.0.0.0 at $PORT. If its port is fixed, set `port` under [container]."),
        ..Recipe::default()
    })
}

pub(super) fn tools(code: Code, package: &Value) -> Tools {
    let manager = code.package_manager();
    let is_berry = code.has(".yarnrc.yml") || code.read("yarn.lock").contains("__metadata:");
    let lock = code.read("pnpm-lock.yaml");
    let (major, install) = match manager {
        "pnpm" if lock.is_empty() => ("10", "pnpm install"),
        "pnpm" => (if lock.starts_with("lockfileVersion: '6") { "8" } else { "10" }, "pnpm install --frozen-lockfile"),
        "yarn" if is_berry => ("4", "yarn install --immutable"),
        "yarn" => ("1", "yarn install --frozen-lockfile"),
        "bun" => ("1", "bun install --frozen-lockfile"),
        _ if code.has("package-lock.json") || code.has("npm-shrinkwrap.json") => ("", "npm ci"),
        _ => ("", "npm install"),
    };
    let release = version(package["packageManager"].as_str().unwrap_or_default(), 3, major);
    let setup = match manager {
        "npm" => String::new(),
        "yarn" if !release.starts_with('1') => {
            format!("RUN npm install --global --force @yarnpkg/cli-dist@{release}\nENV YARN_NODE_LINKER=node-modules")
        }
        _ => format!("RUN npm install --global --force {manager}@{release}"),
    };
    let pin = pinned(code, &[".nvmrc", ".node-version"]);
    let wanted = pin.as_deref().or_else(|| package["engines"]["node"].as_str()).unwrap_or_default();
    Tools { version: version(wanted, 1, "26"), setup, install }
}

impl Tools {
    /// Dockerfile lines that add Node and the package manager to another language's image.
    pub(super) fn beside_another_language(&self) -> String {
        let Self { version, setup, .. } = self;
        format!("COPY --from=docker.io/library/node:{version}-slim /usr/local /usr/local\n{setup}").trim_end().into()
    }
}

fn start(code: Code, package: &Value) -> Option<String> {
    let script = |name: &str| package["scripts"][name].as_str();
    // Some frameworks' `start` script runs their development server.
    let is_for_development = |line: &str| line.ends_with(" dev") || line.starts_with("ng serve");
    let built = SERVER_BUILDERS.iter().find(|it| depends_on(package, it.0));
    if let Some((_, file)) = built.filter(|_| script("start").is_none_or(is_for_development)) {
        return Some(format!("node {file}"));
    }
    if let Some(name) = ["start:prod", "start"].into_iter().find(|name| script(name).is_some()) {
        return Some(format!("npm run --script-shell=bash {name}"));
    }
    let usual = ["server.js", "index.js", "app.js", "server.mjs", "index.mjs", "src/index.js", "index.ts"];
    let file = package["main"].as_str().into_iter().chain(usual).find(|file| code.has(file))?;
    Some(format!("{} {}", if code.package_manager() == "bun" { "bun" } else { "node" }, super::shell_word(file)))
}
