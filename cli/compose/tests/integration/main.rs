mod syntax;
mod services;
mod storage;
mod borrowed;
mod repositories;
mod public;
mod values;
mod files;
mod memory;
mod layout;

use std::fs;

use bocage_compose::{Error, Input, Previous, Project};
use bocage_workload::{Compression, Layer, Mount, MountSource, Service};
use tempfile::TempDir;

const SHOP: &str = include_str!("shop.yaml");

fn load(yaml: impl AsRef<[u8]>, files: &[(&str, &str)]) -> Result<Project, Error> {
    load_over(Previous::default(), yaml, files)
}

fn load_over(previous: Previous, yaml: impl AsRef<[u8]>, files: &[(&str, &str)]) -> Result<Project, Error> {
    let (_root, mut input) = write(yaml, files);
    input.previous = Some(previous);
    input.load()
}

/// A project with these other files, in a shell where `SHELL_VAR` is `shell` and `HOME` is the project's parent.
fn write(yaml: impl AsRef<[u8]>, files: &[(&str, &str)]) -> (TempDir, Input) {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("My App");
    for (name, content) in files.iter().map(|it| (it.0, it.1.as_bytes())).chain([("compose.yaml", yaml.as_ref())]) {
        fs::create_dir_all(directory.join(name).parent().unwrap()).unwrap();
        fs::write(directory.join(name), content).unwrap();
    }
    let environment = [("SHELL_VAR", "shell".as_ref()), ("PWD", &*directory), ("HOME", root.path())];
    let input =
        Input::new(&directory, environment.map(|(name, value)| (name.into(), value.display().to_string())).into());
    (root, input)
}

/// The app once this project runs.
fn deployed(project: &Project) -> Previous {
    let layer = Layer { digest: [0; 32].into(), size_bytes: 0, compression: Compression::None, unpacked_bytes: 0 };
    let mut previous = Previous::default();
    (previous.app, previous.options, previous.has_started) = (project.app.clone(), project.options.clone(), true);
    previous.volumes = project.volumes.keys().cloned().collect();
    previous.options.seeds = project.seeds.keys().map(|it| (it.clone(), layer.clone())).collect();
    for file in &project.files {
        let service = previous.app.services.iter_mut().find(|it| it.name == file.service).unwrap();
        service.mounts.push(Mount {
            source: MountSource::Files(layer.clone()),
            target: file.target.clone(),
            read_only: file.read_only,
        });
    }
    previous
}

/// An app that 0.2.0 deployed.
fn legacy(volumes: &[&str]) -> Previous {
    let mut previous = Previous::default();
    (previous.is_legacy, previous.volumes) = (true, volumes.iter().map(ToString::to_string).collect());
    previous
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
