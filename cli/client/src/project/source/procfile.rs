//! Reads a `Procfile`. Builders skip the lines that they cannot read, which would start an app without its migration,
//! so this rejects them.

use std::{fs, path::Path};

use bocage_protocol::text;

use crate::failure::{Exit, Failure};

pub const FILE: &str = "Procfile";
const RELEASE: &str = "release";

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Procfile {
    /// In the file's order, because a builder starts the first if there is no `web`.
    processes: Vec<Process>,
}

#[derive(Debug, PartialEq, Eq)]
struct Process {
    name: String,
    command: String,
}

#[derive(Debug, PartialEq, Eq)]
struct Mistake {
    what: &'static str,
    fix: &'static str,
}

impl Procfile {
    /// Empty if the directory has none.
    pub fn read(directory: &Path) -> Result<Self, Failure> {
        let path = directory.join(FILE);
        let invalid = |what: String| Failure::new(Exit::Usage, "source", what);
        if !path.is_file() {
            let Some(other) = misnamed(directory) else { return Ok(Self::default()) };
            return Err(invalid(format!("{} would be ignored", directory.join(other).display()))
                .next("rename it to Procfile, with a capital P and no extension"));
        }
        let text = fs::read(&path).and_then(|bytes| text::decode(&bytes));
        let text = text.map_err(|error| invalid(format!("cannot read {}: {error}", path.display())))?;
        Self::parse(&text).map_err(|(line, Mistake { what, fix })| {
            invalid(format!("{}, line {line}: {what}", path.display())).next(fix)
        })
    }

    pub fn web(&self) -> Option<&str> {
        self.command("web")
    }

    pub fn release(&self) -> Option<&str> {
        self.command(RELEASE)
    }

    /// The file in plain UTF-8. It has no `release` line, which a builder would start as the app if it came first.
    pub(super) fn for_builder(&self) -> String {
        let started = self.processes.iter().filter(|process| process.name != RELEASE);
        started.map(|Process { name, command }| [name, ": ", command, "\n"].concat()).collect()
    }

    fn command(&self, name: &str) -> Option<&str> {
        self.processes.iter().find(|process| process.name == name).map(|process| process.command.as_str())
    }

    /// An error has its line, counted from 1.
    fn parse(text: &str) -> Result<Self, (usize, Mistake)> {
        let mut procfile = Self::default();
        for (line, number) in text.replace("\r\n", "\n").split(['\n', '\r']).zip(1..) {
            // Concatenated files have byte order marks in the middle too.
            let line = line.trim_start_matches('\u{feff}').trim();
            // Some hosts read it as YAML, whose files may start with `---`.
            if line.is_empty() || line == "---" || line.starts_with('#') || line.starts_with("//") {
                continue;
            }
            let process = Process::parse(line).map_err(|mistake| (number, mistake))?;
            match procfile.command(&process.name) {
                None => procfile.processes.push(process),
                Some(earlier) if earlier == process.command => {}
                Some(_) => {
                    let what = "an earlier line gives this process another command";
                    return Err((number, Mistake { what, fix: "remove one, or join the commands with &&" }));
                }
            }
        }
        Ok(procfile)
    }
}

impl Process {
    fn parse(line: &str) -> Result<Self, Mistake> {
        let mistake = |what, fix| Err(Mistake { what, fix });
        if line.starts_with("```") || line.starts_with("~~~") {
            return mistake("this line is a Markdown fence", "remove the fences around the file's content");
        }
        let is_name = |name: &str| {
            !name.is_empty() && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-".contains(letter))
        };
        let Some((name, command)) = line.split_once(':').filter(|(name, _)| is_name(name.trim_end())) else {
            return mistake("expected NAME: COMMAND", "put each command on one line, and start comments with #");
        };
        let command = command.trim();
        if command.is_empty() {
            return mistake("the process has no command", "write it after the colon, on the same line");
        }
        // Inside straight quotes, these characters are text that the command may well want.
        let unquoted = without_quoted_text(command);
        if unquoted.contains(['\u{a0}', '\u{2007}', '\u{202f}']) {
            return mistake("the command has a no-break space", "replace each one with a plain space");
        }
        if unquoted.contains(['“', '”', '„', '‘', '’', '–', '—']) {
            return mistake("the command has a typographic quote or dash", "use straight quotes and hyphens");
        }
        Ok(Self { name: name.trim_end().to_ascii_lowercase(), command: command.to_owned() })
    }
}

/// Also without a final comment.
fn without_quoted_text(command: &str) -> String {
    let (mut unquoted, mut open) = (String::new(), None);
    for character in command.chars() {
        match (open, character) {
            (None, '#') if unquoted.ends_with(' ') => break,
            (None, '"' | '\'') => open = Some(character),
            (None, _) => unquoted.push(character),
            (Some(quote), _) if quote == character => open = None,
            (Some(_), _) => {}
        }
    }
    unquoted
}

/// Notepad adds `.txt`, and Linux does not find `procfile`.
fn misnamed(directory: &Path) -> Option<String> {
    let mut names = fs::read_dir(directory).ok()?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    names.find(|name| name != FILE && ["procfile", "procfile.txt"].contains(&name.to_lowercase().as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, bytes: impl AsRef<[u8]>) -> Result<Procfile, Failure> {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(name), bytes).unwrap();
        Procfile::read(directory.path())
    }

    #[test]
    fn every_way_to_save_it_gives_the_same_commands() {
        let plain = "release: rake db:migrate\nweb: serve --title 'A\u{a0}– “B”'\n";
        let windows = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
        for bytes in [
            plain.into(),
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.into_bytes(),
            plain.replace('\n', "\r").into_bytes(),
            plain.replace(": ", "\u{a0}:\u{a0}").into_bytes(),
            format!("---\n# release: no\n\n  {}", plain.replace("release: ", "Release:\t")).into_bytes(),
            format!("{plain}\u{feff}{plain}").into_bytes(),
        ] {
            let procfile = read(FILE, bytes).unwrap();
            assert_eq!(procfile.release(), Some("rake db:migrate"));
            assert_eq!(procfile.for_builder(), "web: serve --title 'A\u{a0}– “B”'\n");
        }
    }

    #[test]
    fn an_error_names_the_line_and_the_cause() {
        for (line, cause) in [
            (&b"```yaml"[..], "line 2: this line is a Markdown fence"),
            (b"release rake db:migrate", "line 2: expected NAME: COMMAND"),
            (b"  --workers 2", "line 2: expected NAME: COMMAND"),
            (b"release:\n  rake", "line 2: the process has no command"),
            (b"web: other", "line 2: an earlier line"),
            ("release: rake\u{a0}migrate".as_bytes(), "line 2: the command has a no-break space"),
            ("release: rake “a b”".as_bytes(), "line 2: the command has a typographic"),
            (b"# caf\xe9", "line 2 is not UTF-8"),
        ] {
            let failure = read(FILE, [b"web: serve\r\n", line].concat()).unwrap_err();
            assert!(failure.what.contains(cause), "{}", failure.what);
        }
        assert!(read("Procfile.txt", "web: serve").unwrap_err().what.ends_with("Procfile.txt would be ignored"));
        assert_eq!(read("Procfile.dev", "web: serve").unwrap(), Procfile::default());
    }
}
