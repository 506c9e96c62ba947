//! `bocage init`: creates a project from a template in `cli/templates`. It needs no node or key.
use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::{
    failure::{Exit, Failure},
    invocation::Invocation,
    say,
};

/// Pairs each path in the project with the contents of that file in a template directory.
macro_rules! embed {
    ($directory:literal: $($path:literal),+) => {
        &[$(($path, include_str!(concat!("../../templates/", $directory, "/", $path)))),+]
    };
}

type Files = &'static [(&'static str, &'static str)];

const MANIFEST: &str = include_str!("../../templates/bocage.toml");
const WIT: Files = embed!(".": "wit/world.wit", "wit/deps/clocks.wit", "wit/deps/config.wit", "wit/deps/http.wit",
    "wit/deps/io.wit", "wit/deps/keyvalue.wit");

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage init shop
  bocage init shop --template python

Existing files are never overwritten.")]
pub(crate) struct Init {
    /// Project directory, created if it does not exist
    #[arg(default_value = ".")]
    directory: PathBuf,
    /// Language of the project
    #[arg(long, short, alias = "lang", value_enum, ignore_case = true, default_value = "rust")]
    template: Language,
    /// App name [default: derived from the directory's name]
    #[arg(long, value_name = "APP")]
    name: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Language {
    Rust,
    #[value(alias = "js")]
    Javascript,
    #[value(alias = "py")]
    Python,
}

struct Template {
    files: Files,
    build: &'static [&'static str],
    /// The file that `build` produces.
    component: &'static str,
    ignored: &'static str,
}

impl Language {
    fn template(self) -> Template {
        match self {
            Self::Rust => Template {
                files: embed!("rust": "Cargo.toml", "src/lib.rs"),
                build: &["rustup target add wasm32-wasip2", "cargo build --release --target wasm32-wasip2"],
                component: "target/wasm32-wasip2/release/app.wasm",
                ignored: "/target/\n",
            },
            Self::Javascript => Template {
                files: embed!("javascript": "package.json", "src/app.js"),
                build: &["npm install", "npm run build"],
                component: "app.wasm",
                ignored: "/app.wasm\n/dist/\n/node_modules/\n",
            },
            Self::Python => Template {
                files: embed!("python": "requirements.txt", "app.py"),
                build: &[
                    "python3 -m venv .venv",
                    ".venv/bin/pip install -r requirements.txt",
                    ".venv/bin/componentize-py --wit-path wit --world app componentize app --output app.wasm",
                ],
                component: "app.wasm",
                ignored: "/app.wasm\n/.venv/\n__pycache__/\n",
            },
        }
    }
}

#[derive(Serialize)]
struct Created {
    app: String,
    directory: String,
    files: Vec<&'static str>,
    /// Shell commands to run in `directory`.
    build: &'static [&'static str],
}

impl Init {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let app = self.app()?;
        let template = self.template.template();
        let manifest = MANIFEST.replace("{{app}}", &app).replace("{{component}}", template.component);
        let commands = format!("{}\nbocage deploy\n", template.build.join("\n"));
        let readme = format!("# {app}\n\nBuild and deploy:\n\n```sh\n{commands}```\n");
        let ignored = format!(".env\n{}", template.ignored);
        let directory = self.directory.display().to_string();

        let exists = |path: &str| self.directory.join(path).symlink_metadata().is_ok();
        let mut files = [&[("bocage.toml", manifest.as_str())], template.files, WIT].concat();
        let conflicts: Vec<_> = files.iter().map(|(path, _)| *path).filter(|path| exists(path)).collect();
        if !conflicts.is_empty() {
            let what = format!("{directory} already contains {}; nothing was written", conflicts.join(", "));
            return Err(
                Failure::new(Exit::Conflict, "exists", what).next("choose a new directory: bocage init DIRECTORY")
            );
        }
        // A new repository often has these two, and the build does not need them.
        for (path, text) in [("README.md", &readme), (".gitignore", &ignored)] {
            if exists(path) {
                at.say.step(format!("Kept the existing {path}."));
            } else {
                files.push((path, text));
            }
        }
        self.write(&files)?;

        at.say.step(format!("Created {} in {directory}. Build and deploy it:", say::bold(&app)));
        let enter = if directory == "." { String::new() } else { format!("cd {}\n", shell_word(&directory)) };
        let files = files.into_iter().map(|(path, _)| path).collect();
        at.say.result(&Created { app, directory, files, build: template.build }, |_| enter + &commands);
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
    fn write(&self, files: &[(&str, &str)]) -> Result<(), Failure> {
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
