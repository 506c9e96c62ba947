//! `bocage secrets import`: sets every secret of a `.env` file in one commit.
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, IsTerminal as _, Read as _},
    path::PathBuf,
};

use bocage_api::words::Code;
use bocage_client::{
    dotenv,
    failure::{Exit, Failure},
    invocation::Invocation,
    regroup,
    secrets::Updated,
};
use clap::Args;

use crate::say::{self, Results as _};

/// The largest `.env` file, including comments.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage secrets import shop .env
  bocage secrets import shop < .env

Without --anew, secrets that the file does not name are kept. If any line is invalid, nothing is imported.")]
pub(crate) struct Import {
    /// App name
    app: String,
    /// File of NAME=value lines, or - for stdin
    #[arg(default_value = "-")]
    file: PathBuf,
    /// Delete the secrets that the file does not name, even if they can no longer be decrypted
    #[arg(long)]
    anew: bool,
}

impl Import {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let imported = self.read()?;
        let owned = regroup::secrets::holder(at, &self.app).await?;
        let mut dropped = Vec::new();
        let Updated { applied, holders, .. } = regroup::secrets::change(&owned, |before| {
            let mut values = if self.anew {
                dropped = bocage_client::secrets::discard(&owned.tenant, &self.app, before)?;
                dropped.retain(|name| !imported.contains_key(name));
                bocage_client::secrets::Values::new()
            } else {
                bocage_client::secrets::decrypt(&owned.tenant, &self.app, before)?
            };
            values.extend(imported.iter().map(|(name, value)| (name.clone(), value.clone().into_bytes())));
            Ok(values)
        })
        .await?;
        let (secrets, nodes) = (say::counted(imported.len(), "secret"), say::counted(holders, "node"));
        let deleted =
            if dropped.is_empty() { String::new() } else { format!(" Deleted secrets: {}.", dropped.join(", ")) };
        at.say.done(&applied, format!("Imported {secrets}, encrypted for {nodes}.{deleted}"));
        Ok(())
    }

    fn read(&self) -> Result<BTreeMap<String, String>, Failure> {
        let usage = format!("pass a file of NAME=value lines: bocage secrets import {} .env", self.app);
        let mut bytes = Vec::new();
        let (source, read) = if self.file.as_os_str() != "-" {
            let read = File::open(&self.file).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
            (self.file.display().to_string(), read)
        } else if io::stdin().is_terminal() {
            return Err(Failure::new(Exit::Usage, "empty", "no file was given, and stdin is a terminal").next(usage));
        } else {
            ("stdin".to_owned(), io::stdin().take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        };
        if let Err(error) = read {
            let exit = if error.kind() == io::ErrorKind::NotFound { Exit::NotFound } else { Exit::Failed };
            return Err(Failure::new(exit, Code::Unreadable, format!("cannot read {source}: {error}")).next(usage));
        }
        if bytes.len() as u64 > FILE_BYTES_MAX {
            let what = format!("{source} is larger than {}", say::in_bytes(FILE_BYTES_MAX));
            return Err(Failure::new(Exit::Usage, "too-large", what).next(usage));
        }
        let values = dotenv::parse(&bytes).map_err(|dotenv::Error { line, cause }| {
            let (problem, fix) = cause.explain();
            let what = format!("{source}, line {line}: {problem}; nothing was imported");
            Failure::new(Exit::Usage, "env-file", what).next(fix)
        })?;
        if values.is_empty() {
            return Err(Failure::new(Exit::Usage, "empty", format!("{source} contains no secrets")).next(usage));
        }
        Ok(values)
    }
}
