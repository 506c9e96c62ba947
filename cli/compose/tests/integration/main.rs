mod syntax;
mod services;
mod storage;
mod public;

use std::fs;

use bocage_compose::{Error, Project};
use bocage_workload::Service;

const SHOP: &str = include_str!("shop.yaml");

/// Loads a project with these other files, in a shell where `SHELL_VAR` is `shell`.
fn load(yaml: impl AsRef<[u8]>, files: &[(&str, &str)]) -> Result<Project, Error> {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("My App");
    for (name, content) in files.iter().map(|it| (it.0, it.1.as_bytes())).chain([("compose.yaml", yaml.as_ref())]) {
        fs::create_dir_all(directory.join(name).parent().unwrap()).unwrap();
        fs::write(directory.join(name), content).unwrap();
    }
    let environment = [("SHELL_VAR".into(), "shell".into()), ("PWD".into(), directory.display().to_string())];
    bocage_compose::load(&bocage_compose::find(&directory).unwrap(), &environment.into())
}

/// One service, whose further keys start on line 4.
fn web(keys: &str) -> String {
    format!("services:\n  web:\n    image: app\n    {}\n", keys.replace('\n', "\n    "))
}

fn env(service: &Service) -> Vec<String> {
    service.env.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

#[track_caller]
fn fails<T: std::fmt::Debug>(result: Result<T, Error>, text: &str) -> Error {
    let error = result.unwrap_err();
    assert!(error.to_string().contains(text), "{text:?} is not in {error}");
    error
}

#[track_caller]
fn warns(project: &Project, text: &str) {
    assert_eq!(
        project.warnings.iter().filter(|it| it.contains(text)).count(),
        1,
        "{text:?} in {:#?}",
        project.warnings
    );
}
