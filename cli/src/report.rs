//! Prints a failure, as text or as JSON.

use std::{
    fmt::Write as _,
    process::ExitCode,
    sync::atomic::{AtomicBool, Ordering},
};

use bocage_client::{
    failure::Failure,
    mistake::{Location, Mistake},
};
use miette::MietteHandlerOpts;
use serde::Serialize;

use crate::say::{self, Format};

/// Process-wide, like the choice of colour, because some failures end the process outside any subcommand.
static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Sets the format of [`report`].
pub(crate) fn report_as(format: Format) {
    IS_JSON.store(format == Format::Json, Ordering::Relaxed);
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

/// Prints it on stderr, because stdout may already hold a result, and returns the exit code.
pub(crate) fn report(failure: Failure) -> ExitCode {
    let exit = failure.exit;
    if IS_JSON.load(Ordering::Relaxed) {
        say::to_stderr(&to_json(&failure));
    } else if !failure.is_explained {
        say::to_stderr(&into_text(failure));
    }
    exit.into()
}

/// Reports it and ends the process.
pub(crate) fn abort(failure: Failure) -> ! {
    let exit = failure.exit;
    _ = report(failure);
    std::process::exit(exit as i32)
}

fn into_text(failure: Failure) -> String {
    let mut text = match failure.drawn {
        Some(mistake) => format!("{:?}\n", drawn(*mistake)),
        None => format!("{}: {}\n", say::red(&format!("error[{}]", failure.code)), failure.what),
    };
    if let Some(next) = failure.next {
        writeln!(text, "  next: {next}").expect("a String takes every line");
    }
    text
}

/// One line, so that a reader finds it after any progress and warnings.
fn to_json(failure: &Failure) -> String {
    let uncoloured = |text: &str| anstream::adapter::strip_str(text).to_string();
    let mistake = failure.drawn.as_deref();
    let object = Object {
        code: &failure.code,
        message: uncoloured(mistake.map_or(&failure.what, |it| &it.message)),
        next: mistake.and_then(|it| it.help.as_deref()).or(failure.next.as_deref()).map(uncoloured),
        location: mistake.and_then(Mistake::location),
        rendered: format!("error[{}]: {}", failure.code, uncoloured(&failure.what)),
    };
    serde_json::to_string(&object).expect("it is plain JSON") + "\n"
}

fn drawn(mistake: Mistake) -> miette::Report {
    // Only the first call counts; all calls say the same.
    let _ = miette::set_hook(Box::new(|_| {
        let color = anstream::AutoStream::choice(&std::io::stderr()) != anstream::ColorChoice::Never;
        Box::new(MietteHandlerOpts::new().color(color).unicode(true).width(100).build())
    }));
    miette::Report::new(mistake)
}

#[cfg(test)]
mod tests {
    use bocage_client::failure::Exit;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_object_is_one_line_without_colour() {
        let line = to_json(&Failure::new(Exit::Failed, "down", format!("shop is {}\nlog", say::red("down"))));
        assert_eq!(line.lines().count(), 1);
        let expected = json!({"code": "down", "message": "shop is down\nlog", "next": null,
            "rendered": "error[down]: shop is down\nlog"});
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), expected);
    }

    #[test]
    fn the_advice_has_no_colour() {
        let line = to_json(&Failure::new(Exit::Failed, "bundle", "it is damaged").next(say::red("tar -t")));
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["next"], "tar -t");
    }
}
