//! `bocage sim new`: copies a built-in scenario to a file.
use std::{
    fs::{self, File},
    io::{ErrorKind, Write as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_simulator::scenario::shipped;
use clap::Args;

use crate::say::Results as _;

/// Data files that the scenario needs are written next to it. No file is overwritten.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage sim new three                      write three.toml
  bocage sim new nation-cut --out lab.toml")]
pub(crate) struct New {
    /// A scenario from `bocage sim list`
    name: String,
    /// File to create [default: NAME.toml]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

impl New {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let name = self.name.strip_suffix(".toml").unwrap_or(&self.name);
        let scenario = shipped::find(name).map_err(|hint| {
            Failure::new(Exit::Usage, "scenario", format!("there is no built-in scenario {name:?} ({hint})"))
                .next("choose one from `bocage sim list`, and name your copy with --out")
        })?;
        let path = self.out.unwrap_or_else(|| format!("{name}.toml").into());
        let mut data = Vec::new();
        for (name, text) in scenario.data() {
            let file = path.with_file_name(name);
            create(&file, text)?;
            data.push(file.display().to_string());
        }
        create(&path, &scenario.text())?;
        let path = path.display().to_string();
        let made = serde_json::json!({ "scenario": path, "data": data });
        at.say.done(&made, format!("wrote {path}. To run it: bocage sim run {path}"));
        Ok(ExitCode::SUCCESS)
    }
}

/// An existing file is accepted only if it is identical.
fn create(path: &Path, text: &str) -> Result<(), Failure> {
    let directory = path.parent().map_or(Ok(()), fs::create_dir_all);
    let Err(why) = directory.and_then(|()| File::create_new(path)?.write_all(text.as_bytes())) else { return Ok(()) };
    let (exit, what) = match why.kind() {
        _ if path.is_file() && fs::read(path).is_ok_and(|there| there == text.as_bytes()) => return Ok(()),
        ErrorKind::AlreadyExists => (Exit::Conflict, format!("{} already exists", path.display())),
        _ => (Exit::Failed, format!("cannot write {}: {why}", path.display())),
    };
    Err(Failure::new(exit, "scenario", what).next("choose another path with --out"))
}
