//! The Dockerfile of a Go module.
use std::path::Path;

use bocage_client::{
    failure::{Exit, Failure},
    project::source::Code,
};

use super::existing::{Recipe, copy_and_install, names, render};
use crate::say;

const TEMPLATE: &str = include_str!("../../../templates/docker/go");

pub(super) fn recipe(code: Code) -> Result<Recipe, Failure> {
    let below = |parent: &'static str| names(code, parent).into_iter().map(move |name| format!("{parent}/{name}"));
    let directories = [".".to_owned()].into_iter().chain(below("./cmd")).chain(below("."));
    let programs: Vec<_> = directories.filter(|it| is_program(code, it)).collect();
    let server = programs.iter().find(|it| [".", "server", "web", "api"].iter().any(|end| it.ends_with(end)));
    let package = server.or(programs.first()).ok_or_else(|| {
        Failure::new(Exit::Usage, "source", format!("{} has no main package", code.0.display()))
            .next("add one at the top or in cmd/NAME")
    })?;
    if programs.len() > 1 {
        say::warning(format!("of {}, the Dockerfile builds {package}", programs.join(", ")));
    }
    let needs_code = code.has("vendor") || code.has("go.work") || code.read("go.mod").contains("=> .");
    let build = if needs_code { "COPY . .".into() } else { copy_and_install(Some("go.*"), "go mod download") };
    Ok(Recipe {
        dockerfile: render(TEMPLATE, &[("build", &build), ("package", package)]),
        note: Some("The app must listen on 0.0.0.0 at $PORT. If its port is fixed, set `port` under [container]."),
        ..Recipe::default()
    })
}

fn is_program(code: Code, directory: &str) -> bool {
    names(code, directory).iter().filter(|name| Path::new(name).extension().is_some_and(|it| it == "go")).any(|name| {
        let text = code.read(&format!("{directory}/{name}"));
        text.contains("package main") && text.contains("\nfunc main()") && !text.contains("//go:build ignore")
    })
}
