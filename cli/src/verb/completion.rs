//! `bocage completion SHELL`: a script that completes verbs and flags.
use std::{path::PathBuf, process::ExitCode};

use bocage_client::failure::Failure;
use clap::{Args, CommandFactory as _};
use clap_complete::Shell;

use crate::{report, say, tree::Cli};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  bocage completion bash > ~/.local/share/bash-completion/completions/bocage")]
pub(crate) struct Completion {
    /// Shell to generate completions for
    #[arg(value_enum, required_unless_present = "man")]
    shell: Option<Shell>,
    /// Write man pages to this directory
    #[arg(long, value_name = "DIR")]
    man: Option<PathBuf>,
}

impl Completion {
    pub(crate) fn run(self) -> ExitCode {
        if let Some(dir) = &self.man
            && let Err(error) =
                std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(Cli::command(), dir))
        {
            return report::report(Failure::io(dir.display(), &error));
        }
        if let Some(shell) = self.shell {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "bocage", &mut script);
            say::bytes_to_stdout(&script);
        }
        ExitCode::SUCCESS
    }
}
