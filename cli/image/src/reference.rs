//! The names of images and architectures, in the forms that Docker and skopeo use.

use std::{path::PathBuf, str::FromStr};

use crate::Error;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reference {
    /// `[docker://][REGISTRY/]NAME[:TAG][@DIGEST]`.
    Registry(oci_client::Reference),
    /// `oci:`, `oci-archive:` or `docker-archive:`, then `PATH[:TAG][@DIGEST]`. The content decides the format.
    Local { path: PathBuf, selector: Selector },
    /// `docker-daemon:NAME`.
    Docker(String),
    /// `containers-storage:NAME`.
    Storage(String),
}

/// Chooses among the images of a layout or archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector {
    pub tag: Option<String>,
    pub digest: Option<String>,
}

impl FromStr for Reference {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        let invalid = |reason: &str| {
            let help = "Write [REGISTRY/]NAME[:TAG][@sha256:DIGEST] with a lowercase name, oci:PATH[:TAG], \
                oci-archive:PATH, docker-archive:PATH, docker-daemon:NAME or containers-storage:NAME.";
            Error::new("image-reference", reason, help)
        };
        match text.split_once(':') {
            Some((_, "")) => Err(invalid("nothing follows the colon")),
            Some(("oci" | "oci-archive" | "docker-archive", rest)) => {
                let (rest, hex) = split(rest, "@sha256:");
                let (path, tag) = split(rest, ":");
                let selector = Selector { tag: tag.map(Into::into), digest: hex.map(|hex| format!("sha256:{hex}")) };
                Ok(Self::Local { path: path.into(), selector })
            }
            Some((_, name)) if name.starts_with('-') => Err(invalid("a name or tag cannot start with -")),
            Some(("docker-daemon", name)) => Ok(Self::Docker(name.into())),
            Some(("containers-storage", name)) => Ok(Self::Storage(name.into())),
            _ => oci_client::Reference::try_from(text.strip_prefix("docker://").unwrap_or(text))
                .map(Self::Registry)
                .map_err(|error| invalid(&error.to_string())),
        }
    }
}

fn split<'a>(text: &'a str, separator: &str) -> (&'a str, Option<&'a str>) {
    text.split_once(separator).map_or((text, None), |(left, right)| (left, Some(right)))
}

/// The OCI architecture of `[linux/]ARCHITECTURE[/VARIANT]`, or `None` if that is not a Linux platform.
#[must_use]
pub fn architecture(platform: &str) -> Option<&'static str> {
    let platform = platform.trim().to_ascii_lowercase();
    match split(platform.strip_prefix("linux/").unwrap_or(&platform), "/").0 {
        "amd64" | "x86_64" | "x86-64" => Some("amd64"),
        "arm64" | "aarch64" => Some("arm64"),
        "arm" | "armhf" | "armv7l" => Some("arm"),
        "386" | "i386" | "x86" => Some("386"),
        other => ["riscv64", "ppc64le", "s390x", "loong64", "mips64le"].into_iter().find(|known| *known == other),
    }
}
