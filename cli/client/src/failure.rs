//! Why a verb did not do what it was asked: what, why, and the next command.
use std::process::ExitCode;

use bocage_api::{problem::Problem, words::Code};

use crate::mistake::Mistake;

/// How a process ends; see the table in `main.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Failed = 1,
    Usage = 2,
    NotFound = 3,
    Conflict = 4,
    Unauthorised = 5,
    Indefinite = 6,
    Partial = 7,
    Interrupted = 130,
}

/// What is said instead of a result.
#[derive(Debug)]
pub struct Failure {
    pub exit: Exit,
    /// For programs and for looking it up: the code of a problem, or one of our own.
    pub code: String,
    /// What did not work, and why.
    pub what: String,
    /// The next command, or what else to do.
    pub next: Option<String>,
    /// Drawn instead of `what` where a person's own text is wrong: points at the line.
    pub drawn: Option<Box<Mistake>>,
    /// The node confirmed that the last attempt changed nothing. `exit` does not show this for a timeout.
    pub is_definite: bool,
    /// The command's own output explains the failure, so it is reported only in JSON.
    pub is_explained: bool,
}

impl Failure {
    pub fn new(exit: Exit, code: impl AsRef<str>, what: impl Into<String>) -> Self {
        Self {
            exit,
            code: code.as_ref().to_owned(),
            what: what.into(),
            next: None,
            drawn: None,
            is_definite: false,
            is_explained: false,
        }
    }

    /// For a command that has printed its result, and fails because of what the result shows.
    pub fn explained(exit: Exit, code: impl AsRef<str>, what: impl Into<String>) -> Self {
        Self { is_explained: true, ..Self::new(exit, code, what) }
    }

    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }

    pub fn code(&self) -> Code {
        Code::of(&self.code)
    }

    /// The disk or the system said no.
    pub fn io(what: impl std::fmt::Display, error: &std::io::Error) -> Self {
        Self::new(Exit::Failed, "io", format!("{what}: {error}"))
    }

    /// What a node answered instead of a result.
    pub fn of(problem: Problem) -> Self {
        let exit = match problem.code() {
            Code::NotFound => Exit::NotFound,
            Code::Conflict | Code::Fenced | Code::Expired => Exit::Conflict,
            Code::Unauthorised => Exit::Unauthorised,
            Code::Timeout => Exit::Indefinite,
            _ if problem.certainty == "indefinite" => Exit::Indefinite,
            _ => Exit::Failed,
        };
        let next = match problem.code() {
            Code::NotFound => Some("list your apps: bocage apps".to_owned()),
            Code::Unauthorised => Some("check your identity: bocage whoami".to_owned()),
            Code::Unplaceable => Some(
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
    pub fn of_a_read(self) -> Self {
        if self.exit != Exit::Indefinite {
            return self;
        }
        self.next(
            "try again, or choose another node with --node; to see which voters answer: bocage recover APP --look",
        )
    }

    /// The last of several attempts failed for certain, but an earlier one may have been done.
    pub fn after_an_open_attempt(self) -> Self {
        if self.exit == Exit::Indefinite {
            return self;
        }
        let what = format!("{}; an earlier attempt was interrupted and may have been applied", self.what);
        Self::new(Exit::Indefinite, "lost", what).next("check before retrying: bocage status APP")
    }

    /// Whether asking again a little later may work: the answer is only "not now".
    pub fn is_passing(&self) -> bool {
        matches!(self.code(), Code::Unreachable | Code::NotLeader | Code::Timeout | Code::Full | Code::Lost)
    }

    /// Whether the request ran out of time and certainly changed nothing.
    pub fn is_definite_timeout(&self) -> bool {
        self.code() == Code::Timeout && self.is_definite
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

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
