//! The checks on a launch that need no resources.

use std::collections::BTreeSet;

use bocage_workload::{MountSource, Service};

use crate::host::probe::architecture;
use crate::{Error, Launch, PodSpec, Result};

const NAME_BYTES_MAX: usize = 100;
/// The kernel's limit on one `NAME=value`.
const VARIABLE_BYTES_MAX: usize = (128 << 10) - 1;

/// Checks a launch, and appends to its variables the secrets that no service mounts.
pub(crate) fn admit(mut spec: PodSpec) -> Result<PodSpec> {
    let launch = &mut spec.launch;
    let (name, allowed) = (&launch.pod, |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(allowed) {
        return Err(Error::app(format!("invalid pod name {name:?}: use 1 to {NAME_BYTES_MAX} of a-z, 0-9 and -")));
    }
    launch.app.check().and_then(|()| spec.options.check(&launch.app)).map_err(|invalid| Error::app(invalid.0))?;
    let mut mounted = BTreeSet::new();
    for service in &launch.app.services {
        check_service(launch, service, &mut mounted).map_err(|error| error.in_service(&service.name))?;
    }
    if let Some((name, _)) = launch.env.iter().find(|(name, value)| !is_variable(name, value)) {
        return Err(Error::app(format!("invalid variable {name:?}\nUse no = in names, no NUL, and under 128 KiB.")));
    }
    for (name, value) in launch.secrets.iter().filter(|secret| !mounted.contains(&secret.0)) {
        let text = str::from_utf8(value).ok().filter(|text| is_variable(name, text)).ok_or_else(|| {
            Error::app(format!("the secret {name:?} is binary or too long for a variable\nMount it as a file."))
        })?;
        launch.env.push((name.clone(), text.into()));
    }
    Ok(spec)
}

fn is_variable(name: &str, value: &str) -> bool {
    let fits = name.len() + value.len() < VARIABLE_BYTES_MAX;
    fits && !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0')
}

fn check_service(launch: &Launch, service: &Service, mounted: &mut BTreeSet<String>) -> Result<()> {
    let (built, own) = (&service.image.architecture, architecture());
    if !built.is_empty() && built != own {
        return Err(Error::app(format!(
            "its image is for the {built} architecture, but the node is {own}\nBuild it with --platform linux/{own}."
        )));
    }
    for mount in &service.mounts {
        match &mount.source {
            MountSource::Secret(name) if !launch.secrets.iter().any(|secret| secret.0 == *name) => {
                return Err(Error::app(format!("the secret {name:?} is not set\nSet it with `bocage secrets set`.")));
            }
            MountSource::Secret(name) => _ = mounted.insert(name.clone()),
            MountSource::Volume(name) if launch.volumes.is_none() => return Err(undeclared_volume(name)),
            MountSource::Volume(_) | MountSource::Files(_) | MountSource::Scratch | MountSource::Tmpfs => {}
        }
    }
    service.stop_signal_number().map(drop).map_err(|invalid| Error::app(invalid.0))
}

pub(super) fn undeclared_volume(name: &str) -> Error {
    Error::app(format!("the app has no volume {name:?}\nDeclare it, or remove the mount."))
}
