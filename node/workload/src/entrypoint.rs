//! Runs a command other than the service's own in its image.
//!
//! Docker appends such a command to the entrypoint, which suits only one that passes its arguments on. `bash -c` would
//! run the first word alone, and a buildpack's process would take the words as its own arguments.

use crate::Service;

/// Puts a buildpack image's runtimes on the path. After `--` it runs its arguments as they are, without a shell.
pub const BUILDPACK_LAUNCHER: [&str; 2] = ["/cnb/lifecycle/launcher", "--"];
/// A script that runs its arguments, and its `$0`. Nothing is quoted, so a node can still substitute secrets in them.
const RUN_ARGUMENTS: [&str; 2] = ["exec \"$@\"", "sh"];
const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];

#[derive(Debug, PartialEq, Eq)]
enum Entrypoint<'a> {
    /// Takes a command or the arguments of its program, or is empty.
    Plain(&'a [String]),
    /// These words end with a shell's `-c`, so the next one is a script.
    Shell(&'a [String]),
    Buildpack,
}

impl<'a> Entrypoint<'a> {
    fn of(service: &'a Service) -> Self {
        let words = service.entrypoint.as_deref().unwrap_or(&service.image.config.entrypoint);
        if is_buildpack_image(service) && words.first().is_none_or(|program| is_buildpack_program(program)) {
            return Self::Buildpack;
        }
        let Some(position) = script_position(words) else { return Self::Plain(words) };
        match words.get(position) {
            Some(script) if reads_arguments(script) => Self::Plain(words),
            // A Dockerfile's `ENTRYPOINT npm start` has a script that would start the server and ignore the command.
            _ => Self::Shell(&words[..position]),
        }
    }
}

/// The program and arguments of a release command.
#[must_use]
pub fn release_arguments(service: &Service, command: &[String]) -> Vec<String> {
    match Entrypoint::of(service) {
        Entrypoint::Plain(words) => [words, command].concat(),
        Entrypoint::Shell(words) => [words, &as_script(command)].concat(),
        Entrypoint::Buildpack => exec_arguments(service, command),
    }
}

/// The program and arguments of a job, health check or `exec`. As in Docker, these bypass the entrypoint.
#[must_use]
pub fn exec_arguments(service: &Service, command: &[String]) -> Vec<String> {
    // The launcher removes the variables that it needs itself, so it cannot run inside another.
    let scripts = script_position(command).and_then(|position| command.get(position));
    let mut programs = command.iter().take(1).chain(scripts).flat_map(|word| word.split_whitespace());
    let calls_launcher = programs.any(is_buildpack_program);
    if command.is_empty() || calls_launcher || !is_buildpack_image(service) {
        return command.to_vec();
    }
    let command = command.strip_prefix(&[String::from("--")]).unwrap_or(command);
    [&BUILDPACK_LAUNCHER.map(String::from), command].concat()
}

/// A release command that also runs in full on a node of 0.3.0, which only appends it to the entrypoint.
#[must_use]
pub fn portable_command(service: &Service, command: &[String]) -> Vec<String> {
    let command = written_command(command);
    match Entrypoint::of(service) {
        Entrypoint::Shell(_) => as_script(command),
        Entrypoint::Plain(_) | Entrypoint::Buildpack => command.to_vec(),
    }
}

/// Undoes [`portable_command`].
#[must_use]
pub fn written_command(command: &[String]) -> &[String] {
    command.strip_prefix(&RUN_ARGUMENTS.map(String::from)).unwrap_or(command)
}

/// What follows a shell's `-c`. A single word, or a first one with spaces, already is a script.
#[must_use]
pub fn as_script(command: &[String]) -> Vec<String> {
    match command {
        [program, _, ..] if !program.contains(char::is_whitespace) => {
            [&RUN_ARGUMENTS.map(String::from), command].concat()
        }
        _ => command.to_vec(),
    }
}

fn is_buildpack_image(service: &Service) -> bool {
    service.image.config.entrypoint.first().is_some_and(|program| program.starts_with("/cnb/"))
}

fn is_buildpack_program(program: &str) -> bool {
    program.starts_with("/cnb/") || program == "launcher"
}

/// The index after the options of a shell that has `-c` among them.
fn script_position(words: &[String]) -> Option<usize> {
    let is_shell = |word: &String| word.rsplit('/').next().is_some_and(|name| SHELLS.contains(&name));
    let mut position = words.iter().position(is_shell)? + 1;
    let mut takes_script = false;
    while let Some(option) = words.get(position).and_then(|word| word.strip_prefix('-')) {
        let is_short = !option.starts_with('-');
        takes_script |= is_short && option.contains('c');
        // Such as `-o pipefail`.
        let has_value = is_short && option.contains(['o', 'O']);
        position += if has_value { 2 } else { 1 };
    }
    takes_script.then_some(position.min(words.len()))
}

fn reads_arguments(script: &str) -> bool {
    script.split('$').skip(1).any(|name| name.trim_start_matches('{').starts_with(['@', '*', '0', '1']))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Words are separated by `|`.
    fn words(text: &str) -> Vec<String> {
        text.split('|').filter(|word| !word.is_empty()).map(Into::into).collect()
    }

    fn service(entrypoint: &str) -> Service {
        let mut service = Service::default();
        service.image.config.entrypoint = words(entrypoint);
        service
    }

    #[test]
    fn a_release_command_keeps_all_its_words_under_each_entrypoint() {
        for (entrypoint, expected) in [
            ("", "rake|migrate"),
            ("tini|-g|--", "tini|-g|--|rake|migrate"),
            ("/bin/sh|/entrypoint.sh|-c", "/bin/sh|/entrypoint.sh|-c|rake|migrate"),
            ("python|-c", "python|-c|rake|migrate"),
            ("/bin/bash|-c", r#"/bin/bash|-c|exec "$@"|sh|rake|migrate"#),
            ("/bin/bash|-l|-c", r#"/bin/bash|-l|-c|exec "$@"|sh|rake|migrate"#),
            ("tini|--|bash|-eo|pipefail|-c", r#"tini|--|bash|-eo|pipefail|-c|exec "$@"|sh|rake|migrate"#),
            ("/bin/sh|-c|serve --port $PORT", r#"/bin/sh|-c|exec "$@"|sh|rake|migrate"#),
            (r#"sh|-ec|. /env; exec "$@"|--"#, r#"sh|-ec|. /env; exec "$@"|--|rake|migrate"#),
            ("/cnb/process/web", "/cnb/lifecycle/launcher|--|rake|migrate"),
            ("/cnb/lifecycle/launcher", "/cnb/lifecycle/launcher|--|rake|migrate"),
        ] {
            let (service, command) = (service(entrypoint), words("rake|migrate"));
            assert_eq!(release_arguments(&service, &command), words(expected), "{entrypoint}");
            let stored = portable_command(&service, &command);
            assert_eq!(release_arguments(&service, &stored), words(expected), "{entrypoint}");
            assert_eq!(written_command(&stored), command);
        }
    }

    #[test]
    fn a_script_for_a_shell_stays_as_it_is() {
        for script in ["./migrate", "rake migrate && rake seed", "rake $0|migrate"] {
            assert_eq!(release_arguments(&service("bash|-c"), &words(script)), words(&format!("bash|-c|{script}")));
        }
    }

    #[test]
    fn a_node_that_only_appends_runs_the_whole_command_in_a_railpack_image() {
        let railpack = service("/bin/sh|-c");
        let stored = portable_command(&railpack, &words("printf|<%s>|it's|$HOME"));
        let arguments = railpack.arguments(Some(&stored));
        let output = std::process::Command::new(&arguments[0]).args(&arguments[1..]).output().unwrap();
        assert_eq!(output.stdout, b"<it's><$HOME>");
        assert_eq!(portable_command(&service("tini|--"), &stored), words("printf|<%s>|it's|$HOME"), "the next image");
    }

    #[test]
    fn only_a_buildpack_image_runs_other_commands_through_its_launcher() {
        for (entrypoint, command, expected) in [
            ("/bin/bash|-c", "node|-v", "node|-v"),
            ("/cnb/process/web", "node|-v", "/cnb/lifecycle/launcher|--|node|-v"),
            ("/cnb/process/web", "/cnb/process/worker", "/cnb/process/worker"),
            ("/cnb/process/web", "sh|-c|launcher node -v", "sh|-c|launcher node -v"),
            ("/cnb/process/web", "sh|-c|/cnb/process/worker", "sh|-c|/cnb/process/worker"),
            ("/cnb/process/web", "node|launcher", "/cnb/lifecycle/launcher|--|node|launcher"),
            ("/cnb/process/web", "", ""),
        ] {
            assert_eq!(exec_arguments(&service(entrypoint), &words(command)), words(expected));
        }
    }
}
