//! Reports a command line that cannot be parsed, in the output format that it asks for.

use clap::error::{ContextKind, Error, ErrorKind};

use crate::{
    failure::{self, Exit, Failure},
    say::Format,
};

/// Also prints `--help` and `--version`, which the parser returns as errors.
pub(crate) fn exit(error: &Error) -> ! {
    let arguments: Vec<_> = std::env::args_os().skip(1).map(|it| it.to_string_lossy().into_owned()).collect();
    if !error.use_stderr() || !asks_for_json(arguments.iter().map(String::as_str)) {
        error.exit();
    }
    failure::report_as(Format::Json);
    describe(error).abort()
}

/// The parser stops at the first mistake, which may come before `--output`.
fn asks_for_json<'a>(arguments: impl Iterator<Item = &'a str>) -> bool {
    let mut arguments = arguments.take_while(|it| *it != "--");
    while let Some(argument) = arguments.next() {
        let after_short = || {
            let (switches, rest) = argument.strip_prefix('-')?.split_once('o')?;
            switches.chars().all(char::is_alphabetic).then_some(rest)
        };
        match argument.strip_prefix("--output").or_else(after_short) {
            Some("json" | "=json") => return true,
            Some("") if arguments.next() == Some("json") => return true,
            _ => {}
        }
    }
    false
}

fn describe(error: &Error) -> Failure {
    let what = if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        "a subcommand or argument is required".to_owned()
    } else {
        // The parser offers its message only as the first paragraph of its output.
        let text = error.to_string();
        let lines = text.trim_start_matches("error: ").lines().take_while(|line| !line.is_empty());
        lines.map(str::trim).collect::<Vec<_>>().join(" ")
    };
    let suggestions = [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg, ContextKind::SuggestedValue];
    let next = match suggestions.into_iter().find_map(|kind| error.get(kind)) {
        Some(similar) => format!("did you mean {similar}?"),
        None => "run the command with --help".to_owned(),
    };
    Failure::new(Exit::Usage, "usage", what).next(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_the_flag_is_found() {
        for line in ["-o json", "x -ojson", "-o=json x", "--typo --output json", "--output=json", "-qo json"] {
            assert!(asks_for_json(line.split(' ')), "{line}");
        }
        for line in ["json", "-o", "-o table json", "--to json", "--out json", "exec shop -- kubectl -o json"] {
            assert!(!asks_for_json(line.split(' ')), "{line}");
        }
    }
}
