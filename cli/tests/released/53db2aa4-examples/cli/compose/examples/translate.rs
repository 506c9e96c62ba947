//! Prints the app that a compose file describes, as JSON, without pulling images: `translate [FILE]`.

use std::process::ExitCode;

fn main() -> ExitCode {
    let path = std::env::args_os().nth(1).unwrap_or_else(|| "compose.yaml".into());
    let result = bocage_compose::load(path.as_ref(), &std::env::vars().collect());
    let Ok(project) = result.inspect_err(|error| eprintln!("{error}")) else { return ExitCode::FAILURE };
    println!("{}\n{}", String::from_utf8_lossy(&project.app.encode()), project.settings);
    for warning in project.warnings {
        eprintln!("warning: {warning}");
    }
    ExitCode::SUCCESS
}
