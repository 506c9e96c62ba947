//! Everything that a run changes, as a shell script. Each line is also printed as it happens.
use std::{
    fmt::Display,
    sync::{Arc, Mutex},
    time::Instant,
};

#[derive(Clone)]
pub(crate) struct Journal {
    began: Instant,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Journal {
    pub(crate) fn new() -> Self {
        Self { began: Instant::now(), lines: Arc::default() }
    }

    /// Starts a section, with the time of day by which to find it in the nodes' logs.
    pub(crate) fn heading(&self, title: impl Display) {
        self.push(format!("## {title}, at {:.3}", jiff::Timestamp::now()));
    }

    pub(crate) fn comment(&self, text: impl Display) {
        self.push(format!("# {}", text.to_string().trim().replace('\n', "\n# ")));
    }

    pub(crate) fn command(&self, line: String) {
        self.push(line);
    }

    pub(crate) fn script(&self) -> String {
        self.lines.lock().expect("no thread panics with the journal").join("\n") + "\n"
    }

    fn push(&self, line: String) {
        eprintln!("[{:6.1} s] {line}", self.began.elapsed().as_secs_f64());
        self.lines.lock().expect("no thread panics with the journal").push(line);
    }
}

pub(crate) fn shell_line<'a>(program: &'a str, arguments: impl IntoIterator<Item = &'a str>) -> String {
    shlex::try_join([program].into_iter().chain(arguments)).expect("no argument has a null byte")
}
