//! `[container]`, `[[checks]]` and `[volumes]`.

use std::{collections::BTreeMap, time::Duration};

use bocage_scheduling::placement::{Policy, Volume};
use serde::Deserialize;
use toml::Spanned;

use super::{
    Check, ManifestError,
    document::{Document, Period},
    quantity::{Bytes, Written},
};
use crate::cell::state::{VOLUMES_MAX, is_volume_name};

/// Daily snapshots that a volume may keep.
const SNAPSHOTS_MAX: u32 = 60;

/// How to run a manifest's container. Where a field is `None`, the image or the runner has a default.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Container {
    /// The build context. Without it, [`super::Source::Container`] names the image.
    pub build: Option<String>,
    pub dockerfile: Option<String>,
    pub build_args: BTreeMap<String, String>,
    pub platform: Option<String>,
    pub port: Option<u16>,
    pub public: bool,
    pub http2: bool,
    pub entrypoint: Option<CommandLine>,
    pub command: Option<CommandLine>,
    pub release_command: Option<CommandLine>,
    pub user: Option<String>,
    pub outbound: Option<Vec<String>>,
    pub start_timeout: Option<Duration>,
    pub check: Option<HealthCheck>,
    /// Paths, by the secret's name.
    pub secret_files: BTreeMap<String, String>,
    /// Paths, by the volume's name.
    pub volumes: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged, expecting = "expected a command: a string, or a list of strings")]
pub enum CommandLine {
    Text(String),
    Words(Vec<String>),
}

/// Has either `path` or `command`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthCheck {
    pub path: Option<String>,
    pub command: Option<CommandLine>,
    pub interval: Duration,
    pub timeout: Duration,
    pub grace_period: Duration,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Section {
    pub(super) image: Option<Spanned<String>>,
    pub(super) build: Option<Spanned<String>>,
    dockerfile: Option<String>,
    build_args: BTreeMap<String, String>,
    platform: Option<String>,
    #[serde(alias = "internal_port")]
    port: Option<Spanned<Written<u32>>>,
    pub(super) public: Option<bool>,
    http2: bool,
    entrypoint: Option<CommandLine>,
    command: Option<CommandLine>,
    release_command: Option<CommandLine>,
    user: Option<String>,
    allowed_outbound_hosts: Option<Vec<String>>,
    start_timeout: Option<Period>,
    secret_files: BTreeMap<String, String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CheckSection {
    path: Option<String>,
    command: Option<CommandLine>,
    interval: Option<Period>,
    timeout: Option<Period>,
    grace_period: Option<Period>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct VolumeSection {
    path: Spanned<String>,
    size: Option<Spanned<Written<Bytes>>>,
    snapshots: Option<Spanned<Written<u32>>>,
}

impl Check<'_> {
    pub(super) fn container(&self, document: &Document) -> Result<Option<Container>, ManifestError> {
        let volumes = || document.volumes.iter().flatten();
        let Some(written) = &document.container else {
            let disk = document.resources.iter().flat_map(|it| &it.disk).map(Spanned::span);
            let checks = document.checks.iter().flatten().map(Spanned::span);
            let stray = volumes().map(|(_, it)| it.span()).chain(checks).chain(disk).next();
            let error = |span| self.wrong(span, "only containers have this setting", "remove it, or use [container]");
            return stray.map_or(Ok(None), |span| Err(error(span)));
        };
        let section = written.get_ref();
        let help = "set either image = \"nginx\" or build = \".\"";
        let message = || "[container] needs exactly one of image and build".into();
        self.ensure(section.image.is_some() != section.build.is_some(), written.span(), message, help)?;
        let builds = section.build.is_some() || (section.dockerfile.is_none() && section.build_args.is_empty());
        self.ensure(builds, written.span(), || "dockerfile and build_args need build".into(), help)?;
        let port = |port: &Spanned<Written<u32>>| {
            let valid = u16::try_from(port.get_ref().0).ok().filter(|port| *port > 0);
            valid.ok_or_else(|| self.wrong(port.span(), "invalid port", "use 1 to 65535"))
        };
        Ok(Some(Container {
            build: section.build.clone().map(Spanned::into_inner),
            dockerfile: section.dockerfile.clone(),
            build_args: section.build_args.clone(),
            platform: section.platform.clone(),
            port: section.port.as_ref().map(port).transpose()?,
            public: section.public.unwrap_or(true),
            http2: section.http2,
            entrypoint: section.entrypoint.clone(),
            command: section.command.clone(),
            release_command: section.release_command.clone(),
            user: section.user.clone(),
            outbound: section.allowed_outbound_hosts.clone(),
            start_timeout: section
                .start_timeout
                .as_ref()
                .map(|it| self.duration(it, Duration::from_secs(1)))
                .transpose()?,
            check: self.health_check(document.checks.as_deref().unwrap_or_default())?,
            secret_files: section.secret_files.clone(),
            volumes: volumes().map(|(name, it)| (name.clone(), it.get_ref().path.get_ref().clone())).collect(),
        }))
    }

    fn health_check(&self, checks: &[Spanned<CheckSection>]) -> Result<Option<HealthCheck>, ManifestError> {
        let (check, span) = match checks {
            [] => return Ok(None),
            [check] => (check.get_ref(), check.span()),
            [_, second, ..] => {
                return Err(self.wrong(second.span(), "a container has one health check", "remove this one"));
            }
        };
        let message = || "a check needs exactly one of path and command".into();
        self.ensure(
            check.path.is_some() != check.command.is_some(),
            span,
            message,
            "for example, path = \"/healthz\"",
        )?;
        let period = |written: Option<&Period>, default, min| {
            written.map_or(Ok(Duration::from_secs(default)), |it| self.duration(it, Duration::from_millis(min)))
        };
        Ok(Some(HealthCheck {
            path: check.path.clone(),
            command: check.command.clone(),
            interval: period(check.interval.as_ref(), 10, 100)?,
            timeout: period(check.timeout.as_ref(), 5, 100)?,
            grace_period: period(check.grace_period.as_ref(), 10, 0)?,
        }))
    }

    pub(super) fn volumes(&self, document: &Document, policy: &mut Policy) -> Result<(), ManifestError> {
        for (name, written) in document.volumes.iter().flatten() {
            let (VolumeSection { path, size, snapshots }, span) = (written.get_ref(), || written.span());
            let help = "use up to 63 letters, digits, _, . and -";
            self.ensure(is_volume_name(name), span(), || format!("invalid volume name {name:?}"), help)?;
            let help = format!("use at most {VOLUMES_MAX}");
            self.ensure(policy.volumes.len() < VOLUMES_MAX, span(), || "too many volumes".into(), &help)?;
            let message = || "an app with volumes runs one instance, in its home".into();
            self.ensure(policy.scale.max <= 1 && policy.away.is_empty(), span(), message, "remove `scale` and `away`")?;
            let help = "name a directory in the container, such as \"/data\"";
            self.ensure(path.get_ref().starts_with('/'), path.span(), || "the path is not absolute".into(), help)?;
            let mut volume = Volume { name: name.clone(), size_bytes: 1 << 30, snapshots: 7 };
            if let Some(size) = size {
                volume.size_bytes = size.get_ref().0.0;
                let help = "use at least \"1 MiB\"";
                self.ensure(volume.size_bytes >= 1 << 20, size.span(), || "the volume is too small".into(), help)?;
            }
            if let Some(kept) = snapshots {
                volume.snapshots = kept.get_ref().0;
                let help = format!("keep 0 to {SNAPSHOTS_MAX}");
                self.ensure(volume.snapshots <= SNAPSHOTS_MAX, kept.span(), || "too many snapshots".into(), &help)?;
            }
            policy.set_volume(volume);
        }
        Ok(())
    }
}
