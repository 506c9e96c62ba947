//! A passphrase: typed unseen, or the first line of a file. Never an argument: those can be seen by everybody on the machine.
use std::{
    io::{BufRead as _, IsTerminal as _},
    path::{Path, PathBuf},
};

use age::secrecy::SecretString;
use bocage_client::failure::{Exit, Failure};
use clap::Args;
use serde::{Deserialize, Serialize};

use crate::{say, terminal::Unseen};

/// Shorter ones are guessed.
const CHARS_MIN: usize = 10;

#[derive(Debug, Args, Serialize, Deserialize)]
pub(crate) struct From {
    /// Read the passphrase from the first line of this file [default: prompt]
    #[arg(long, value_name = "FILE", env = "BOCAGE_PASSPHRASE_FILE")]
    passphrase_file: Option<PathBuf>,
}

impl From {
    /// A new one, asked twice.
    pub(crate) fn new_one(&self) -> Result<SecretString, Failure> {
        let phrase = if let Some(path) = &self.passphrase_file {
            first_line(path)?
        } else {
            let phrase = typed("Passphrase (not shown): ")?;
            if typed("Repeat the passphrase: ")? != phrase {
                return Err(Failure::new(
                    Exit::Usage,
                    "passphrase",
                    "the passphrases do not match; nothing was written",
                ));
            }
            phrase
        };
        if phrase.chars().count() < CHARS_MIN {
            let what = format!("the passphrase has fewer than {CHARS_MIN} characters; nothing was written");
            return Err(
                Failure::new(Exit::Usage, "passphrase", what).next("use a longer one, such as five random words")
            );
        }
        Ok(phrase.into())
    }

    /// The same source, from any working directory.
    pub(super) fn absolute(&self) -> std::io::Result<Self> {
        Ok(Self { passphrase_file: self.passphrase_file.as_ref().map(std::path::absolute).transpose()? })
    }

    /// One that was chosen before.
    pub(super) fn known_one(&self) -> Result<SecretString, Failure> {
        match &self.passphrase_file {
            Some(path) => first_line(path).map(SecretString::from),
            None => typed("Passphrase (not shown): ").map(SecretString::from),
        }
    }
}

fn first_line(path: &Path) -> Result<String, Failure> {
    let text = std::fs::read_to_string(path).map_err(|error| Failure::io(path.display(), &error))?;
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

fn typed(prompt: &str) -> Result<String, Failure> {
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        return Err(Failure::new(
            Exit::Usage,
            "passphrase",
            "cannot prompt for the passphrase: stdin is not a terminal",
        )
        .next("put it in a file that only you can read, and pass --passphrase-file FILE"));
    }
    say::to_stderr(prompt);
    let _unseen = Unseen::new();
    let mut line = String::new();
    stdin.lock().read_line(&mut line).map_err(|error| Failure::io("cannot read the passphrase", &error))?;
    say::to_stderr("\n");
    Ok(line.trim_end_matches(['\n', '\r']).to_owned())
}
