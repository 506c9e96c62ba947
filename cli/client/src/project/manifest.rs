//! What a person names when he deploys: a manifest, a folder that holds one, or a bare component. Errors point at the
//! line in the person's own file.
use std::{
    fs,
    path::{Path, PathBuf},
};

use bocage_api::words::Code;
use bocage_component::swaps;
use bocage_protocol::{
    capacity::Capabilities,
    manifest::{Container, Manifest, ManifestError, Parsed},
    resources::Jurisdiction,
    text,
};

use crate::{
    failure::{Exit, Failure},
    mistake::{Location, Mistake},
    project::Package,
    say,
};

/// A folder's manifest is called so, or after the folder, or is its only TOML file of an unknown name.
const USUAL: &str = "bocage.toml";
/// TOML files of a Rust or Python project, which are no manifests.
const OTHERS: [&str; 7] =
    ["Cargo.toml", "rust-toolchain.toml", "rustfmt.toml", "clippy.toml", "deny.toml", "pyproject.toml", "wkg.toml"];
/// The control API takes no more in one piece.
const COMPONENT_BYTES_MAX: u64 = 64 << 20;
/// How a component begins: `\0asm`, then version 13 of layer 1. A core module has version 1 of layer 0.
const COMPONENT_HEAD: [u8; 8] = [0x00, 0x61, 0x73, 0x6d, 0x0d, 0x00, 0x01, 0x00];
const MODULE_HEAD: [u8; 8] = [0x00, 0x61, 0x73, 0x6d, 0x01, 0x00, 0x00, 0x00];

/// A manifest, and where it was found.
#[derive(Clone, Debug)]
pub struct Found {
    pub manifest: Manifest,
    /// Paths in it start here.
    pub folder: PathBuf,
    /// `None` if the manifest is implied.
    pub file: Option<PathBuf>,
    pub container: Option<Container>,
    pub spa: bool,
    pub bucket: Option<bocage_protocol::manifest::Attachment>,
}

impl Found {
    pub fn of(Parsed { manifest, container, spa, bucket, .. }: Parsed, folder: PathBuf) -> Self {
        Self { manifest, folder, file: None, container, spa, bucket }
    }

    /// Finds and reads what `path` names.
    pub fn at(path: &Path) -> Result<Self, Failure> {
        let file = if path.is_dir() { in_folder(path)? } else { path.to_owned() };
        let folder = file.parent().unwrap_or_else(|| Path::new("")).to_owned();
        if file.extension().is_some_and(|ext| ext == "wasm") {
            return Ok(Self::of(of_component(&file)?, folder));
        }
        let text = fs::read(&file).and_then(|bytes| text::decode(&bytes)).map_err(|error| unreadable(&file, &error))?;
        let parsed = parse_in_full(&file.display().to_string(), &text)?;
        Ok(Self { file: Some(file), ..Self::of(parsed, folder) })
    }

    /// The same app under another name.
    pub fn named(mut self, name: Option<&str>) -> Result<Self, Failure> {
        if let Some(name) = name {
            // The manifest's own rules decide what is a name.
            self.manifest.app = parse("--name", &minimal(name, "app.wasm"))?.app;
        }
        Ok(self)
    }

    /// Reads its component.
    pub fn package(mut self) -> Result<Package, Failure> {
        let named = self.manifest.component();
        let path =
            self.folder.join(named.map_err(|refusal| Failure::new(Exit::Failed, "unsupported", refusal.to_string()))?);
        let size = fs::metadata(&path).map_err(|error| unreadable(&path, &error))?.len();
        if size > COMPONENT_BYTES_MAX {
            let what = format!(
                "{} is {}, which exceeds the component size limit of {}",
                path.display(),
                say::in_bytes(size),
                say::in_bytes(COMPONENT_BYTES_MAX)
            );
            return Err(
                Failure::new(Exit::Usage, "too-large", what).next("reduce its size: opt-level = \"s\", strip = true")
            );
        }
        let component = fs::read(&path).map_err(|error| unreadable(&path, &error))?;
        self.manifest.policy.needs = check(&path, &component)?;
        may_swap(&self.manifest, &path, &component)?;
        Ok(Package::new(self.manifest, component.into()))
    }
}

/// Reads a manifest; a mistake is shown where it stands. `name` is what the person calls the text.
pub fn parse(name: &str, text: &str) -> Result<Manifest, Failure> {
    parse_in_full(name, text).map(|parsed| parsed.manifest)
}

pub fn parse_in_full(name: &str, text: &str) -> Result<Parsed, Failure> {
    let parsed = Manifest::parse_in_full(text).map_err(|error| invalid(name, text, error))?;
    for warning in &parsed.warnings {
        say::warning(format!("{name}: {warning}"));
    }
    Ok(parsed)
}

/// Reads the codes of `--home` as a manifest would.
pub fn home_flag(codes: &[String]) -> Result<Vec<Jurisdiction>, Failure> {
    let home = toml::Value::from(codes.iter().map(|code| code.trim()).collect::<Vec<_>>());
    let parsed = parse("--home", &format!("place.home = {home}\napp = 'a'\nsite.path = '.'"));
    Ok(parsed.map_err(|failure| Failure { drawn: None, ..failure })?.policy.home)
}

fn in_folder(folder: &Path) -> Result<PathBuf, Failure> {
    let usual = folder.join(USUAL);
    if usual.is_file() {
        return Ok(usual);
    }
    let called = folder.canonicalize().ok().and_then(|path| path.file_name().map(ToOwned::to_owned));
    if let Some(called) = called {
        let after_folder = folder.join(called).with_extension("toml");
        if after_folder.is_file() {
            return Ok(after_folder);
        }
    }
    let entries = fs::read_dir(folder).map_err(|error| unreadable(folder, &error))?;
    let mut manifests: Vec<_> = entries
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.extension().is_some_and(|ext| ext == "toml"))
        .filter(|path| path.file_name().is_some_and(|name| OTHERS.iter().all(|other| name != *other)))
        .collect();
    manifests.sort_unstable();
    match manifests.len() {
        1 => Ok(manifests.remove(0)),
        0 => {
            let what = format!("no manifest found in {}", folder.display());
            Err(Failure::new(Exit::NotFound, Code::NoManifest, what)
                .next("create bocage.toml with: app = \"a-name\", [component] path = \"a.wasm\""))
        }
        _ => {
            let names: Vec<_> = manifests.iter().map(|path| path.display().to_string()).collect();
            let what = format!("{} contains several manifests: {}", folder.display(), names.join(", "));
            Err(Failure::new(Exit::Usage, "which-manifest", what).next("pass the path of one manifest"))
        }
    }
}

/// A bare component is an app with the default policy, called as its file.
fn of_component(file: &Path) -> Result<Parsed, Failure> {
    let stem = file.file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
    let name: String =
        stem.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).take(63).collect();
    let path = file.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    parse_in_full(&file.display().to_string(), &minimal(name.trim_matches('-'), &path))
}

fn minimal(app: &str, path: &str) -> String {
    let quoted = |text: &str| toml::Value::from(text).to_string();
    format!("app = {}\n[component]\npath = {}\n", quoted(app), quoted(path))
}

fn check(path: &Path, component: &[u8]) -> Result<Option<Capabilities>, Failure> {
    if component.starts_with(&COMPONENT_HEAD) {
        return check_interfaces(path, component);
    }
    let (what, next) = if component.starts_with(&MODULE_HEAD) {
        ("is a core WASM module, not a component", "build it for wasm32-wasip2, or wrap it: wasm-tools component new")
    } else {
        ("is not a WASM component", "set [component] path to the built .wasm file")
    };
    Err(Failure::new(Exit::Usage, "not-a-component", format!("{} {what}", path.display())).next(next))
}

fn check_interfaces(path: &Path, component: &[u8]) -> Result<Option<Capabilities>, Failure> {
    let needs = bocage_component::check(component).map_err(|error| {
        Failure::new(Exit::Usage, "unsupported-component", format!("cannot deploy {}: {error}", path.display()))
            .next("rebuild it with the interfaces that docs/apps/deploy.md lists")
    })?;
    Ok(needs.wasi_0_3.then_some(Capabilities::COMPONENT | Capabilities::WASI_0_3))
}

/// An app of which all stores converge has none to compare and swap in: better said now than by its first request.
fn may_swap(manifest: &Manifest, path: &Path, component: &[u8]) -> Result<(), Failure> {
    let all_converge = !manifest.policy.converging.is_empty() && manifest.strong.is_empty();
    if !all_converge || !swaps(component) {
        return Ok(());
    }
    let what = format!(
        "{} uses compare-and-swap (wasi:keyvalue/atomics swap), but its manifest declares only CRDT stores: {}",
        path.display(),
        manifest.policy.converging.join(", ")
    );
    let next = "declare a strongly consistent store with [state.NAME] mode = \"strong\", or use only increment, set \
         and delete";
    Err(Failure::new(Exit::Usage, "swaps-converging", what).next(next))
}

fn unreadable(path: &Path, error: &std::io::Error) -> Failure {
    let exit = if error.kind() == std::io::ErrorKind::NotFound { Exit::NotFound } else { Exit::Failed };
    Failure::new(exit, Code::Unreadable, format!("cannot read {}: {error}", path.display()))
}

fn invalid(name: &str, text: &str, error: ManifestError) -> Failure {
    let failure = Failure::new(Exit::Usage, "manifest", format!("{name}: {error}"));
    let ManifestError { line, column, message, help, span } = error;
    if span.is_none() {
        return Failure { what: format!("{name}: {message}"), next: help, ..failure };
    }
    let at = Location { file: name.to_owned(), line, column };
    Failure { drawn: Some(Box::new(Mistake::new("manifest", at, text, message, span, help))), ..failure }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_component_is_an_app_called_as_its_file() {
        assert_eq!(of_component(Path::new("x/My_App.wasm")).unwrap().manifest.app, "my-app");
        assert_eq!(of_component(Path::new("x/My_App.wasm")).unwrap().manifest.component().unwrap(), "My_App.wasm");
        assert_eq!(of_component(Path::new("__.wasm")).unwrap_err().exit, Exit::Usage);
    }

    #[test]
    fn a_name_given_by_hand_obeys_the_same_rules() {
        let found = Found::of(parse_in_full("m", &minimal("a", "a.wasm")).unwrap(), PathBuf::new());
        assert_eq!(found.clone().named(Some("b")).unwrap().manifest.app, "b");
        assert!(found.named(Some("B!\"\n")).is_err());
    }

    #[test]
    fn a_module_that_is_no_component_is_told_from_other_bytes() {
        let failure = check(Path::new("a.wasm"), &MODULE_HEAD).unwrap_err();
        assert!(failure.next.unwrap().contains("wasm32-wasip2"));
        assert!(check(Path::new("a.wasm"), b"#!/bin/sh").is_err());
        assert!(check(Path::new("a.wasm"), include_bytes!("../../../../examples/visits/visits.wasm")).is_ok());
    }
}
