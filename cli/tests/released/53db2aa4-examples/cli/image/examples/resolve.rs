//! Prints an image without deploying it: `resolve CACHE REFERENCE`, or a Dockerfile's directory as the reference.

use std::{path::Path, process::ExitCode, sync::Arc};

use bocage_image::{Build, Options, Source};

#[tokio::main]
async fn main() -> ExitCode {
    let Ok([_, cache, text]) = <[String; 3]>::try_from(std::env::args().collect::<Vec<_>>()) else {
        eprintln!("usage: resolve CACHE REFERENCE");
        return ExitCode::FAILURE;
    };
    let source = if Path::new(&text).is_dir() {
        Source::Build(Build { context: text.into(), ..Build::default() })
    } else {
        Source::Reference { text, base: ".".into() }
    };
    let options =
        Options { cache: cache.into(), architecture: std::env::consts::ARCH.into(), progress: Arc::new(drop) };
    let result = bocage_image::resolve(&source, &options).await;
    let Ok(resolved) = result.inspect_err(|error| eprintln!("{error}")) else { return ExitCode::FAILURE };
    println!("{resolved:#?}");
    ExitCode::SUCCESS
}
