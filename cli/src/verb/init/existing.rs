//! A Dockerfile and a manifest for existing source code. Each language has its own module.
use std::{fmt::Write as _, fs};

use bocage_client::{
    failure::{Exit, Failure},
    project::source::{BUILD_ENV, Code, Stack, ignore_file, procfile::Procfile},
};

use super::{Scaffold, go, node, php, python, ruby};
use crate::say;

const IGNORED: &str = include_str!("../../../templates/docker/ignore");

#[derive(Default)]
pub(super) struct Recipe {
    pub(super) dockerfile: String,
    /// Further lines for `.dockerignore`.
    pub(super) ignored: &'static str,
    /// The `.env` files that the framework needs in the image.
    pub(super) env_files: Vec<&'static str>,
    /// The path where the framework keeps uploads and its database.
    pub(super) volume: Option<&'static str>,
    /// A secret that the app cannot start without, and a command that prints its value.
    pub(super) secret: Option<(&'static str, &'static str)>,
    pub(super) note: Option<&'static str>,
}

pub(super) fn scaffold(code: Code, stack: Stack, app: &str) -> Result<Scaffold, Failure> {
    let is_other_kind = code.has("bocage.toml") && !code.read("bocage.toml").contains("[container]");
    if code.has_dockerfile() || is_other_kind {
        let file = if is_other_kind { "bocage.toml" } else { "a Dockerfile" };
        let what = format!("{} already contains {file}; nothing was written", code.0.display());
        return Err(Failure::new(Exit::Conflict, "exists", what).next("deploy it: bocage deploy"));
    }
    if let Some(output) = code.site_output()? {
        return site(code, output, app);
    }
    let recipe = match stack {
        Stack::Node => node::recipe(code),
        Stack::Python => python::recipe(code),
        Stack::Php => php::recipe(code),
        Stack::Ruby => ruby::recipe(code),
        Stack::Go => go::recipe(code),
    }?;
    let exceptions: Vec<_> = recipe.env_files.iter().map(|name| format!("!{name}\n")).collect();
    if code.has(".dockerignore") {
        check_ignore_file(&code.read(".dockerignore"), &recipe.env_files)?;
    }
    if let Some(file) = bocage_compose::find(code.0) {
        say::warning(format!("`bocage deploy` will use bocage.toml instead of {}", file.display()));
    }

    let mut manifest = format!("app = \"{app}\"\n\n[container]\nbuild = \".\"\n");
    if let Some(command) = Procfile::read(code.0)?.release() {
        let _ = writeln!(manifest, "release_command = {}", toml::Value::from(vec!["bash", "-c", command]));
    }
    let (off, path) = recipe.volume.map_or(("# ", "/data"), |path| ("", path));
    let _ = writeln!(manifest, "\n# Only files in a volume survive a deploy or failover.");
    let _ = writeln!(manifest, "{off}[volumes.data]\n{off}path = \"{path}\"");
    let set = |(name, value)| ["bocage deploy --no-wait".into(), format!("{value} | bocage secrets set {app} {name}")];
    let notes = [
        Some(format!("Wrote a Dockerfile for {}. For a WebAssembly project, use --template.", stack.name())),
        recipe.note.map(Into::into),
        (!recipe.env_files.is_empty()).then(|| {
            let files = recipe.env_files.join(" and ");
            format!("The image includes {files}, and is stored unencrypted. Move secrets to `bocage secrets`.")
        }),
        [".env.production", ".env"]
            .into_iter()
            .find(|name| code.0.join(name).is_file() && !recipe.env_files.contains(name))
            .map(|name| format!("{name} stays out of the image. Load it: bocage secrets import {app} {name}")),
    ];
    Ok(Scaffold {
        files: vec![("Dockerfile", recipe.dockerfile)],
        optional: vec![
            (".dockerignore", [IGNORED, recipe.ignored, &exceptions.concat()].concat()),
            ("bocage.toml", manifest),
        ],
        build: recipe.secret.into_iter().flat_map(set).collect(),
        notes: notes.into_iter().flatten().collect(),
        ..Scaffold::default()
    })
}

/// An existing `.dockerignore` is kept, so it must exclude the secrets and none of the `needed` files.
fn check_ignore_file(patterns: &str, needed: &[&str]) -> Result<(), Failure> {
    let secrets = if needed.contains(&".env") { ".env.local" } else { ".env" };
    let problem = match needed.iter().find(|name| ignore_file::excludes(patterns, name)) {
        Some(name) => format!("keep {name} out of the image, which needs it"),
        None if ignore_file::excludes(patterns, secrets) => return Ok(()),
        None => format!("let {secrets} into the image"),
    };
    let lines: Vec<_> =
        ["**/.env*".to_owned()].into_iter().chain(needed.iter().map(|name| format!("!{name}"))).collect();
    let what = format!("the existing .dockerignore would {problem}; nothing was written");
    let next = format!("delete it, or add at its end, each on its own line: {}", lines.join(" "));
    Err(Failure::new(Exit::Conflict, "exists", what).next(next))
}

fn site(code: Code, output: &str, app: &str) -> Result<Scaffold, Failure> {
    let path = toml::Value::from(output.replace('*', code.json("package.json")?["name"].as_str().unwrap_or(app)));
    let spa = ["index.html", "src/index.html"].iter().any(|it| code.has(it)) && output != "_site"
        || code.has("public/index.html") && output != "public";
    let manager = code.package_manager();
    Ok(Scaffold {
        files: vec![("bocage.toml", format!("app = \"{app}\"\n\n[site]\npath = {path}\nspa = {spa}\n"))],
        build: vec![format!("{manager} install"), format!("{manager} run build")],
        ..Scaffold::default()
    })
}

/// Replaces each `{{name}}`. A line with only an empty value is dropped.
pub(super) fn render(template: &str, values: &[(&str, &str)]) -> String {
    values.iter().fold(template.to_owned(), |text, (name, value)| {
        let mark = ["{{", name, "}}"].concat();
        let text = if value.is_empty() { text.replace(&format!("\n{mark}\n"), "\n") } else { text };
        text.replace(&mark, value)
    })
}

/// Given the only files that `install` reads, its layer stays cached while the code changes.
pub(super) fn copy_and_install(files: Option<&str>, install: &str) -> String {
    files.map_or_else(|| format!("COPY . .\nRUN {install}"), |it| format!("COPY {it} ./\nRUN {install}\nCOPY . ."))
}

/// The Dockerfile lines for a step that compiles variables into the app.
pub(super) fn run_with_variables(step: &str) -> String {
    let comment =
        "# `bocage deploy` exports build_args and public variables, such as NEXT_PUBLIC_* and VITE_*, in this.";
    format!("{comment}\nARG {BUILD_ENV}\nRUN eval \"${BUILD_ENV}\" && {step}")
}

/// The value for `CMD`. The `Procfile` overrides what was `detected`.
pub(super) fn command(code: Code, detected: Option<String>) -> Result<String, Failure> {
    let line = Procfile::read(code.0)?.web().map(String::from).or(detected).ok_or_else(|| {
        Failure::new(Exit::Usage, "source", format!("cannot tell how to start the app in {}", code.0.display()))
            .next("add a Procfile with the line `web: COMMAND`, or pass --template for a new WebAssembly project")
    })?;
    // Unlike Debian's sh, bash replaces itself with its last command, so a stop waits for the app.
    Ok(format!("[\"bash\", \"-c\", {}]", serde_json::Value::from(line)))
}

/// The first `parts` numbers of the version that a requirement asks for, unless `default` is newer and allowed.
pub(super) fn version(requirement: &str, parts: usize, default: &str) -> String {
    let numbers = |text: &str| -> Vec<u32> {
        let word = text.split(|c: char| !c.is_ascii_digit() && c != '.').find(|it| !it.is_empty());
        word.unwrap_or_default().split('.').map_while(|it| it.parse().ok()).take(parts).collect()
    };
    let requirement = requirement.rsplit('|').next().unwrap_or_default().trim();
    // `<3.13,>=3.10` is as common as the reverse.
    let wanted = numbers(requirement.split_once('>').map_or(requirement, |it| it.1));
    let usual = numbers(default);
    let allows_newer = (requirement.starts_with('>') && !requirement.contains('<'))
        || (requirement.starts_with('^') && wanted.first() == usual.first());
    if wanted.is_empty() || (allows_newer && wanted <= usual) {
        return default.into();
    }
    wanted.iter().map(u32::to_string).collect::<Vec<_>>().join(".")
}

/// The first line, other than a comment, of the first of these files that has one.
pub(super) fn pinned(code: Code, files: &[&str]) -> Option<String> {
    let is_value = |line: &&str| !line.trim().is_empty() && !line.starts_with('#');
    files.iter().find_map(|file| code.read(file).lines().find(is_value).map(Into::into))
}

/// The sorted names in a directory that need no quoting.
pub(super) fn names(code: Code, directory: &str) -> Vec<String> {
    let entries = fs::read_dir(code.0.join(directory)).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries.filter_map(|it| it.file_name().into_string().ok()).collect();
    names.retain(|name| super::shell_word(name) == *name);
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_requirement_becomes_a_tag() {
        for (requirement, tag) in [
            ("", "3.13"),
            ("lts/*", "3.13"),
            ("python-3.11.4\r", "3.11"),
            (">=3.9", "3.13"),
            (">=3.14", "3.14"),
            ("<3.12,>=3.10", "3.10"),
            ("^2.7", "2.7"),
            ("^2.7 || ^3.1", "3.13"),
        ] {
            assert_eq!(super::version(requirement, 2, "3.13"), tag, "{requirement}");
        }
    }
}
