//! `bocage init`: writes the files that `bocage deploy` needs. It needs no node or key.
mod component;
mod existing;
mod node;
mod python;
mod php;
mod ruby;
mod go;

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

use bocage_client::{
    catalog::{self, Entry},
    failure::{Exit, Failure},
    invocation::Invocation,
    project::source::Code,
};
use clap::Args;
use serde::Serialize;

use self::component::Language;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage init shop
  bocage init shop --template python
  bocage init blog --from wordpress

In an existing Node, Python, PHP, Go or Ruby project, it writes a Dockerfile and a manifest.
Existing files are never overwritten.")]
pub(crate) struct Init {
    /// Project directory, created if it does not exist
    #[arg(default_value = ".")]
    directory: PathBuf,
    /// Language of a new WebAssembly project [default: rust]
    #[arg(long, short, alias = "lang", value_enum, ignore_case = true)]
    template: Option<Language>,
    /// Write the compose file of an app that `bocage catalog` lists
    #[arg(long, value_name = "NAME", conflicts_with = "template")]
    from: Option<String>,
    /// App name [default: derived from the directory's name]
    #[arg(long, value_name = "APP")]
    name: Option<String>,
}

/// What to write, and what the user does next.
#[derive(Default)]
struct Scaffold {
    files: Vec<(&'static str, String)>,
    /// Skipped if they exist.
    optional: Vec<(&'static str, String)>,
    /// Files that `deploy` would use instead of ours, or that ours would hide.
    rivals: &'static [&'static str],
    /// Commands to run before `bocage deploy`.
    build: Vec<String>,
    /// Commands to run after it.
    afterwards: Vec<String>,
    notes: Vec<String>,
}

#[derive(Serialize)]
struct Created {
    app: String,
    directory: String,
    files: Vec<&'static str>,
    /// Shell commands to run in `directory`.
    build: Vec<String>,
}

impl Init {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let app = self.app()?;
        let code = Code(&self.directory);
        let Scaffold { mut files, optional, rivals, build, afterwards, notes } =
            match (&self.from, self.template, code.stack()) {
                (Some(name), ..) => from_catalog(&catalog::find(name)?, &app),
                (None, None, Some(stack)) => existing::scaffold(code, stack, &app)?,
                (None, language, _) => language.unwrap_or(Language::Rust).scaffold(&app),
            };
        let commands = [&build[..], &["bocage deploy".into()], &afterwards].concat().join("\n") + "\n";
        let directory = self.directory.display().to_string();

        let exists = |path: &str| self.directory.join(path).symlink_metadata().is_ok();
        let conflicts: Vec<_> =
            files.iter().map(|(path, _)| *path).chain(rivals.iter().copied()).filter(|path| exists(path)).collect();
        if !conflicts.is_empty() {
            let what = format!("{directory} already contains {}; nothing was written", conflicts.join(", "));
            return Err(
                Failure::new(Exit::Conflict, "exists", what).next("choose a new directory: bocage init DIRECTORY")
            );
        }
        for (path, text) in optional {
            if exists(path) {
                at.say.step(format!("Kept the existing {path}."));
            } else {
                files.push((path, text));
            }
        }
        self.write(&files)?;

        let next = if build.is_empty() { "Deploy" } else { "Build and deploy" };
        at.say.step(format!("Created {} in {directory}. {next} it:", say::bold(&app)));
        let enter = if directory == "." { String::new() } else { format!("cd {}\n", shell_word(&directory)) };
        let files = files.into_iter().map(|(path, _)| path).collect();
        at.say.result(&Created { app, directory, files, build }, |_| enter + &commands);
        for note in notes {
            at.say.step(note);
        }
        Ok(ExitCode::SUCCESS)
    }

    fn app(&self) -> Result<String, Failure> {
        let directory = self.directory.canonicalize().unwrap_or_else(|_| self.directory.clone());
        let derived = label(&directory.file_name().unwrap_or_default().to_string_lossy());
        let what = match &self.name {
            Some(name) if !name.is_empty() && label(name) == *name => return Ok(name.clone()),
            Some(name) => format!("invalid app name {name:?}"),
            None if derived.is_empty() => format!("cannot derive an app name from {}", directory.display()),
            None => return Ok(derived),
        };
        Err(Failure::new(Exit::Usage, "name", what).next("pass --name with 1 to 63 of a-z, 0-9 and interior hyphens"))
    }

    /// Removes its own files after a failure, so that they do not block the next attempt.
    fn write(&self, files: &[(&str, String)]) -> Result<(), Failure> {
        let mut created = Vec::new();
        for (path, text) in files {
            let path = self.directory.join(path);
            let written = create(&path).and_then(|mut file| {
                created.push(path.clone());
                file.write_all(text.as_bytes())
            });
            if let Err(error) = written {
                for path in created {
                    let _ = fs::remove_file(path);
                }
                return Err(Failure::io(format!("cannot create {}", path.display()), &error)
                    .next("choose a new, writable directory: bocage init DIRECTORY"));
            }
        }
        Ok(())
    }
}

fn from_catalog(entry: &Entry, app: &str) -> Scaffold {
    Scaffold {
        files: vec![("compose.yaml", entry.compose_file(app))],
        rivals: &["bocage.toml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"],
        afterwards: vec![format!("bocage secrets get {app} {}", catalog::PASSWORD)],
        notes: vec![entry.login(app)],
        ..Scaffold::default()
    }
}

fn create(path: &Path) -> io::Result<File> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    File::create_new(path)
}

/// The closest DNS label, which may be empty.
fn label(name: &str) -> String {
    let label: String =
        name.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).take(63).collect();
    label.trim_matches('-').to_owned()
}

fn shell_word(text: &str) -> String {
    if text.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c)) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}
