//! What a build of source code gets besides the directory: its variables, and the files that a builder would misread or
//! be denied. A Dockerfile that `bocage init` did not write gets nothing, as in Docker.

use std::collections::BTreeMap;

use bocage_image::Build;

use super::{
    BUILD_ENV, Code,
    procfile::{self, Procfile},
    public_variables,
};
use crate::failure::Failure;

pub(crate) struct BuildInput {
    pub(crate) build: Build,
    /// Become defaults of the image too, because some frameworks read them only when the server starts.
    pub(crate) variables: BTreeMap<String, String>,
    /// Written into the copy that railpack or pack gets, by name.
    pub(crate) files: BTreeMap<String, String>,
}

impl BuildInput {
    /// `settings` are the app's variables.
    pub(crate) fn of(build: &Build, settings: &[(String, String)]) -> Result<Self, Failure> {
        let mut input = Self { build: build.clone(), variables: BTreeMap::new(), files: BTreeMap::new() };
        let code = Code(&build.context);
        let uses_builder = build.dockerfile.is_none() && !code.has_dockerfile();
        if !uses_builder && !declares_build_env(build) {
            return Ok(input);
        }
        input.variables = public_variables::of(code, &[settings, &build.args].concat())?;
        if uses_builder {
            input.prepare_for_builder(code)?;
        }
        let mut all = input.variables.clone();
        all.extend(build.args.iter().cloned());
        if uses_builder {
            input.build.args = all.into_iter().collect();
        } else {
            input.build.args.push((BUILD_ENV.into(), exports(&all)));
        }
        Ok(input)
    }

    fn prepare_for_builder(&mut self, code: Code) -> Result<(), Failure> {
        let procfile = Procfile::read(code.0)?;
        if code.has(procfile::FILE) {
            self.files.insert(procfile::FILE.into(), procfile.for_builder());
        }
        if code.is_symfony() {
            // Its `.env` says `dev`, and it does not start without that file.
            self.variables.insert("APP_ENV".into(), "prod".into());
            self.files.insert(".env".into(), String::new());
            for name in code.symfony_defaults() {
                self.files.insert(name.into(), code.text(name)?);
            }
        }
        Ok(())
    }
}

fn declares_build_env(build: &Build) -> bool {
    let code = Code(&build.context);
    let named = build.dockerfile.as_ref().and_then(|path| path.to_str());
    let dockerfile = named.or_else(|| code.dockerfile()).map(|name| code.read(name)).unwrap_or_default();
    dockerfile.lines().any(|line| line.split_whitespace().eq(["ARG", BUILD_ENV]))
}

/// Shell commands that set the variables. A Dockerfile needs an `ARG` for each name, but only one for this.
fn exports(variables: &BTreeMap<String, String>) -> String {
    let is_shell_name = |name: &str| {
        name.starts_with(|letter: char| !letter.is_ascii_digit())
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
    };
    let exported = variables.iter().filter(|(name, _)| is_shell_name(name));
    let commands: Vec<_> =
        exported.map(|(name, value)| format!("export {name}='{}'", value.replace('\'', r"'\''"))).collect();
    commands.join("; ")
}

#[cfg(test)]
mod tests {
    use std::{fs, process::Command};

    use super::*;

    const NEXT: [(&str, &str); 2] =
        [("package.json", "{}"), (".env.production", "NEXT_PUBLIC_A=\"it's\\n\\$HOME\"\nSECRET=x")];

    fn input(files: &[(&str, &str)], more: &[(&str, &str)]) -> BuildInput {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in files.iter().chain(more) {
            fs::write(directory.path().join(name), text).unwrap();
        }
        let build =
            Build { context: directory.path().into(), args: vec![("B".into(), "b".into())], ..Build::default() };
        BuildInput::of(&build, &[]).unwrap()
    }

    #[test]
    fn a_dockerfile_gets_the_variables_only_if_it_asks() {
        assert_eq!(input(&NEXT, &[("Dockerfile", "FROM node")]).build.args, [("B".into(), "b".into())]);

        let input = input(&NEXT, &[("Dockerfile", "FROM node\r\nARG BOCAGE_BUILD_ENV\r\n")]);
        let script = r#"eval "$BOCAGE_BUILD_ENV" && /usr/bin/printenv NEXT_PUBLIC_A B SECRET"#;
        let (name, value) = input.build.args.last().unwrap();
        let output = Command::new("/bin/sh").args(["-c", script]).env_clear().env(name, value).output().unwrap();
        assert_eq!(output.stdout, b"it's\n$HOME\nb\n");
        assert!(input.variables.keys().eq(["NEXT_PUBLIC_A"]));
    }

    #[test]
    fn a_builder_gets_the_variables_and_a_plain_procfile() {
        let input = input(&NEXT, &[("Procfile", "\u{feff}release: up\r\nweb: serve\r\n")]);
        assert_eq!(input.build.args, [("B".into(), "b".into()), ("NEXT_PUBLIC_A".into(), "it's\n$HOME".into())]);
        assert_eq!(input.files, [("Procfile".into(), "web: serve\n".into())].into());
    }

    #[test]
    fn a_builder_gets_the_env_files_that_symfony_commits() {
        let symfony = [("symfony.lock", "{}"), (".env", "A=1"), (".env.prod", "A=2"), (".env.local", "A=3")];
        let committed = input(&symfony, &[(".gitignore", "/.env.local\n/.env.*.local")]);
        assert_eq!(committed.files, [(".env".into(), "A=1".into()), (".env.prod".into(), "A=2".into())].into());
        assert_eq!(committed.variables["APP_ENV"], "prod");
        assert_eq!(input(&symfony, &[(".gitignore", ".env*")]).files, [(".env".into(), String::new())].into());
    }
}
