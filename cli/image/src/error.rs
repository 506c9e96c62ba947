//! Failures, each with its cause and fix.

use std::{fmt::Display, io, path::Path};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}\n{help}")]
pub struct Error {
    /// One of `image-reference`, `image-not-found`, `image-architecture`, `image-digest`, `image-invalid`,
    /// `image-unsafe`, `image-too-large`, `image-io`, `registry-auth`, `registry-rate-limit`, `registry-unreachable`,
    /// `no-builder` and `build-failed`.
    pub code: &'static str,
    pub message: String,
    pub help: String,
    /// With `image_architecture`: the Linux architectures that the image has.
    pub architectures: Vec<String>,
}

impl Error {
    pub(crate) fn new(code: &'static str, message: impl Display, help: impl Display) -> Self {
        // Messages quote registries and archives, which must not control the terminal.
        let printable =
            |text: String| text.chars().take(2_000).map(|it| if it.is_control() { ' ' } else { it }).collect();
        Self {
            code,
            message: printable(message.to_string()),
            help: printable(help.to_string()),
            architectures: Vec::new(),
        }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new("image-invalid", message, "Build or export the image again, as an OCI or Docker image.")
    }

    pub(crate) fn too_large(message: impl Display) -> Self {
        Self::new("image-too-large", message, "Remove the oversized content, and keep bulk data in a volume.")
    }

    pub(crate) fn digest(expected: impl Display, actual: impl Display) -> Self {
        Self::corrupt(format!("expected {expected}, found {actual}"))
    }

    pub(crate) fn corrupt(detail: impl Display) -> Self {
        let help = "The content is corrupt or was changed. Export or push the image again.";
        Self::new("image-digest", format!("digest mismatch: {detail}"), help)
    }

    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |error| {
            let help = "Check the path, its permissions and the free disk space.";
            Self::new("image-io", format!("cannot access {}: {error}", path.display()), help)
        }
    }

    /// Recovers an error that one of our readers passed through the tar parser.
    pub(crate) fn tar(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(|error| Self::invalid(format!("not a valid tar archive: {error}")))
    }

    pub(crate) fn within(mut self, subject: impl Display) -> Self {
        self.message = format!("{subject}: {}", self.message);
        self
    }
}
