//! Why a verb did not do what it was asked: what, why, and the next command.
use std::{
    fmt::Write as _,
    process::ExitCode,
    sync::atomic::{AtomicBool, Ordering},
};

use bocage_node::control::api::Problem;
use serde::Serialize;

use crate::{
    mistake::{Location, Mistake},
    say::{self, Format},
};

/// Process-wide, like the choice of colour, because some failures end the process outside any subcommand.
static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Sets the format of [`Failure::report`].
pub(crate) fn report_as(format: Format) {
    IS_JSON.store(format == Format::Json, Ordering::Relaxed);
}

/// How a process ends; see the table in `main.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    Failed = 1,
    Usage = 2,
    NotFound = 3,
    Conflict = 4,
    Unauthorised = 5,
    Indefinite = 6,
    Partial = 7,
    Interrupted = 130,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// What is said instead of a result.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) exit: Exit,
    /// For programs and for looking it up: the code of a problem, or one of our own.
    pub(crate) code: String,
    /// What did not work, and why.
    pub(crate) what: String,
    /// The next command, or what else to do.
    pub(crate) next: Option<String>,
    /// Drawn instead of `what` where a person's own text is wrong: points at the line.
    pub(crate) drawn: Option<Box<Mistake>>,
    /// The node confirmed that the last attempt changed nothing. `exit` does not show this for a timeout.
    pub(crate) is_definite: bool,
    /// The command's own output explains the failure, so it is reported only in JSON.
    pub(crate) is_explained: bool,
}

/// A failure under `--output json`.
#[derive(Serialize)]
struct Object<'a> {
    code: &'a str,
    message: String,
    next: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    location: Option<&'a Location>,
    /// For logs, and for scripts that search stderr for `error[CODE]`.
    rendered: String,
}

impl Failure {
    pub(crate) fn new(exit: Exit, code: &str, what: impl Into<String>) -> Self {
        Self {
            exit,
            code: code.to_owned(),
            what: what.into(),
            next: None,
            drawn: None,
            is_definite: false,
            is_explained: false,
        }
    }

    /// For a command that has printed its result, and fails because of what the result shows.
    pub(crate) fn explained(exit: Exit, code: &str, what: impl Into<String>) -> Self {
        Self { is_explained: true, ..Self::new(exit, code, what) }
    }

    pub(crate) fn next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }

    /// The disk or the system said no.
    pub(crate) fn io(what: impl std::fmt::Display, error: &std::io::Error) -> Self {
        Self::new(Exit::Failed, "io", format!("{what}: {error}"))
    }

    /// What a node answered instead of a result.
    pub(crate) fn of(problem: Problem) -> Self {
        let exit = match (problem.code.as_str(), problem.certainty.as_str()) {
            ("not-found", _) => Exit::NotFound,
            ("conflict" | "fenced" | "expired", _) => Exit::Conflict,
            ("unauthorised", _) => Exit::Unauthorised,
            ("timeout", _) | (_, "indefinite") => Exit::Indefinite,
            _ => Exit::Failed,
        };
        let next = match problem.code.as_str() {
            "not-found" => Some("list your apps: bocage apps".to_owned()),
            "unauthorised" => Some("check your identity: bocage whoami".to_owned()),
            "unplaceable" => Some(
                "request fewer resources, or relax home, voters, max_price or allow_degraded in the manifest's \
                 [place], or its [require]"
                    .to_owned(),
            ),
            _ if exit == Exit::Indefinite => Some(
                "the change may or may not have been applied; check which voters are reachable: bocage recover \
                 APP --look"
                    .to_owned(),
            ),
            _ => None,
        };
        Self { next, is_definite: problem.certainty == "definite", ..Self::new(exit, &problem.code, problem.detail) }
    }

    /// Replaces the advice about a change that may have been applied. Scripts depend on the exit code, which stays.
    pub(crate) fn of_a_read(self) -> Self {
        if self.exit != Exit::Indefinite {
            return self;
        }
        self.next(
            "try again, or choose another node with --node; to see which voters answer: bocage recover APP --look",
        )
    }

    /// The last of several attempts failed for certain, but an earlier one may have been done.
    pub(crate) fn after_an_open_attempt(self) -> Self {
        if self.exit == Exit::Indefinite {
            return self;
        }
        let what = format!("{}; an earlier attempt was interrupted and may have been applied", self.what);
        Self::new(Exit::Indefinite, "lost", what).next("check before retrying: bocage status APP")
    }

    /// Whether asking again a little later may work: the answer is only "not now".
    pub(crate) fn is_passing(&self) -> bool {
        matches!(self.code.as_str(), "unreachable" | "not-leader" | "timeout" | "full" | "lost")
    }

    /// Whether the request ran out of time and certainly changed nothing.
    pub(crate) fn is_definite_timeout(&self) -> bool {
        self.code == "timeout" && self.is_definite
    }

    /// Prints it on stderr, because stdout may already hold a result, and returns the exit code.
    pub(crate) fn report(self) -> ExitCode {
        let exit = self.exit;
        if IS_JSON.load(Ordering::Relaxed) {
            say::to_stderr(&self.to_json());
        } else if !self.is_explained {
            say::to_stderr(&self.into_text());
        }
        exit.into()
    }

    /// Reports it and ends the process.
    pub(crate) fn abort(self) -> ! {
        let exit = self.exit;
        self.report();
        std::process::exit(exit as i32)
    }

    fn into_text(self) -> String {
        let mut text = match self.drawn {
            Some(mistake) => format!("{:?}\n", mistake.drawn()),
            None => format!("{}: {}\n", say::red(&format!("error[{}]", self.code)), self.what),
        };
        if let Some(next) = self.next {
            writeln!(text, "  next: {next}").expect("a String takes every line");
        }
        text
    }

    /// One line, so that a reader finds it after any progress and warnings.
    fn to_json(&self) -> String {
        let uncoloured = |text: &str| anstream::adapter::strip_str(text).to_string();
        let mistake = self.drawn.as_deref();
        let object = Object {
            code: &self.code,
            message: uncoloured(mistake.map_or(&self.what, |it| &it.message)),
            next: mistake.and_then(|it| it.help.as_deref()).or(self.next.as_deref()).map(uncoloured),
            location: mistake.and_then(Mistake::location),
            rendered: format!("error[{}]: {}", self.code, uncoloured(&self.what)),
        };
        serde_json::to_string(&object).expect("it is plain JSON") + "\n"
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_object_is_one_line_without_colour() {
        let line = Failure::new(Exit::Failed, "down", format!("shop is {}\nlog", say::red("down"))).to_json();
        assert_eq!(line.lines().count(), 1);
        let expected = json!({"code": "down", "message": "shop is down\nlog", "next": null,
            "rendered": "error[down]: shop is down\nlog"});
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), expected);
    }

    #[test]
    fn the_advice_has_no_colour() {
        let line = Failure::new(Exit::Failed, "bundle", "it is damaged").next(say::red("tar -t")).to_json();
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["next"], "tar -t");
    }

    #[test]
    fn a_definite_timeout_is_known_by_code_and_certainty() {
        for (code, certainty, expected) in
            [("timeout", "definite", true), ("timeout", "indefinite", false), ("unreachable", "definite", false)]
        {
            let problem = json!({"type": "", "title": "", "status": 504, "code": code, "certainty": certainty,
                "detail": "any wording"});
            let failure = Failure::of(serde_json::from_value(problem).unwrap());
            assert_eq!(failure.after_an_open_attempt().is_definite_timeout(), expected, "{code}, {certainty}");
        }
    }
}
