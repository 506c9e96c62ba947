//! Reports a command line that cannot be parsed, in the output format that it asks for.

use bocage_client::failure::{Exit, Failure};
use clap::error::{ContextKind, Error, ErrorKind};

use crate::{report, say::Format};

/// The subcommands that the client lacks, among them those of `mesh`.
const NOT_IN_THE_CLIENT: [&str; 15] = [
    "demo",
    "node",
    "runner",
    "tenant",
    "customers",
    "offer",
    "earnings",
    "invoice",
    "invoices",
    "settle",
    "doctor",
    "sim",
    "found",
    "invite",
    "cosign",
];

/// Also prints `--help` and `--version`, which the parser returns as errors.
pub(crate) fn exit(error: &Error) -> ! {
    let arguments: Vec<_> = std::env::args_os().skip(1).map(|it| it.to_string_lossy().into_owned()).collect();
    let is_json = asks_for_json(arguments.iter().map(String::as_str));
    report::report_as(if is_json { Format::Json } else { Format::Table });
    if let Some(failure) = needs_full_build(error).filter(|_| !cfg!(feature = "node")) {
        report::abort(failure);
    }
    if !error.use_stderr() || !is_json {
        error.exit();
    }
    report::abort(describe(error))
}

fn needs_full_build(error: &Error) -> Option<Failure> {
    let name = error.get(ContextKind::InvalidSubcommand)?.to_string();
    let what = format!("`{name}` needs the full build of bocage, and this is the client");
    let next =
        "on Linux, install the package, or build it in a checkout of the source: cargo install --locked --path cli";
    NOT_IN_THE_CLIENT.contains(&name.as_str()).then(|| Failure::new(Exit::Usage, "full-build", what).next(next))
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
