//! A compose file as a manifest and a draft. The manifest's parser checks `x-bocage` and the volumes.

use std::{fmt::Write as _, path::Path};

use bocage_protocol::manifest::{Manifest, ManifestError};
use toml::{Table, Value};

use super::containers::{Draft, Origin};
use crate::{
    failure::{Exit, Failure},
    manifest::Found,
    say,
};

/// Manifest sections that compose has its own keys for.
const NATIVE: [&str; 6] = ["container", "site", "component", "resources", "checks", "volumes"];

pub(super) fn failure(error: &bocage_compose::Error) -> Failure {
    let bocage_compose::Error { file, line, column, message, help, others } = error;
    if others.is_empty() {
        return Failure::new(Exit::Usage, "compose", format!("{}:{line}:{column}: {message}", file.display()))
            .next(help);
    }
    // The message lists each problem with its own fix.
    Failure::new(Exit::Usage, "compose", error.to_string()).next("correct each of these problems")
}

pub(super) fn read(file: &Path) -> Result<(Found, Option<Draft>), Failure> {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let project = bocage_compose::load(file, &variables.collect()).map_err(|error| failure(&error))?;
    let place = |key: &str| match project.locate(key) {
        Some(at) if !key.starts_with("volumes.") => format!("{}:{}: x-bocage.{key}", at.file.display(), at.line),
        _ => format!("{}: {key}", file.display()),
    };
    if let Some(key) = NATIVE.iter().find(|key| project.settings.contains_key(**key)) {
        return Err(Failure::new(Exit::Usage, "compose", format!("{} is not supported", place(key)))
            .next("set this on the service or volume, with compose's own keys"));
    }
    let volume = |size: &Option<String>| {
        let size = size.iter().map(|size| ("size".to_owned(), size[..].into()));
        Value::Table(size.chain([("path".to_owned(), "/".into())]).collect())
    };
    let mut settings = project.settings.clone();
    settings.insert("app".into(), project.name.clone().into());
    settings.insert("container".into(), Table::from_iter([("build".into(), ".".into())]).into());
    settings.insert(
        "volumes".into(),
        Value::Table(project.volumes.iter().map(|(name, size)| (name.clone(), volume(size))).collect()),
    );
    let (text, keys) = flatten(&settings);
    let describe = |error: &ManifestError| {
        let key = keys.iter().rfind(|(start, _)| error.span.as_ref().is_some_and(|span| *start <= span.start));
        format!("{}: {}", place(key.map_or("", |(_, key)| key)), error.message)
    };
    let parsed = Manifest::parse_in_full(&text).map_err(|error| Failure {
        next: error.help.clone(),
        ..Failure::new(Exit::Usage, "compose", describe(&error))
    })?;
    parsed.warnings.iter().map(describe).for_each(say::warning);
    let (app, images, platform) = (project.app.clone(), project.images.clone(), project.architecture.clone());
    Ok((
        Found::of(parsed, file.with_file_name(".")),
        Some(Draft { app, images, platform, origin: Origin::Compose(project) }),
    ))
}

/// The settings as TOML, and the offset at which each dotted key starts.
fn flatten(settings: &Table) -> (String, Vec<(usize, String)>) {
    let (mut text, mut keys) = (String::new(), Vec::new());
    let mut line = |key: String, line: String| {
        keys.push((text.len(), key));
        let _ = writeln!(text, "{line}");
    };
    for (key, value) in settings.iter().filter(|(_, value)| !value.is_table()) {
        line(key.clone(), format!("{} = {value}", toml_edit::Key::new(key)));
    }
    for (name, section) in settings.iter().filter_map(|(name, value)| Some((name, value.as_table()?))) {
        line(name.clone(), format!("[{}]", toml_edit::Key::new(name)));
        for (key, value) in section {
            line(format!("{name}.{key}"), format!("{} = {value}", toml_edit::Key::new(key)));
        }
    }
    (text, keys)
}
