//! A manifest's `[container]` as an app of one service.

use std::path::Path;

use bocage_image::{Build, Source};
use bocage_protocol::{
    manifest::{self, CommandLine, Container, HealthCheck},
    network::Network,
    time::millis,
};
use bocage_workload::{
    App, Healthcheck, Ingress, Limits, Mount, MountSource, Probe, ReleaseCommand, Service,
    internal::{BUILDPACK_LAUNCHER, as_script, written_command},
};

use super::{
    containers::{Draft, Origin},
    source::{
        self, Code,
        procfile::{self, Procfile},
    },
};
use crate::{
    failure::{Exit, Failure},
    project::manifest::Found,
    say,
};

pub(super) const SERVICE: &str = "app";
/// Of databases, caches and queues. An `EXPOSE` alone never publishes them.
const PRIVATE_PORTS: [u16; 12] = [1433, 2379, 3306, 5432, 5672, 5984, 6379, 8086, 8123, 9200, 11211, 27017];

fn invalid(what: String, next: &str) -> Failure {
    Failure::new(Exit::Usage, "container", what).next(next)
}

pub(super) fn draft(found: &Found, mut container: Container) -> Result<Draft, Failure> {
    let context = container.build.as_ref().map(|context| found.folder.join(context));
    let uses_builder =
        container.dockerfile.is_none() && context.as_ref().is_some_and(|context| !Code(context).has_dockerfile());
    if uses_builder {
        container.port.get_or_insert(source::PORT);
    }
    let source = match (&container.build, &found.manifest.source) {
        (None, manifest::Source::Container { image }) => {
            Source::Reference { text: image.clone(), base: found.folder.clone() }
        }
        (context, _) => Source::Build(Build {
            context: found.folder.join(context.as_deref().unwrap_or(".")),
            dockerfile: container.dockerfile.as_ref().map(Into::into),
            target: None,
            args: container.build_args.clone().into_iter().collect(),
        }),
    };
    let secrets = container.secret_files.iter().map(|(name, path)| (MountSource::Secret(name.clone()), path, true));
    let volumes = container.volumes.iter().map(|(name, path)| (MountSource::Volume(name.clone()), path, false));
    let resources = found.manifest.policy.instance;
    let mut service = Service {
        name: SERVICE.into(),
        entrypoint: container.entrypoint.as_ref().map(words).transpose()?,
        command: container.command.as_ref().map(words).transpose()?,
        user: container.user.clone(),
        limits: Limits { memory_bytes: resources.memory_bytes, cpu_millis: resources.cpu_millis, ..Limits::default() },
        mounts: volumes
            .chain(secrets)
            .map(|(source, path, read_only)| Mount { source, target: path.clone(), read_only })
            .collect(),
        ..Service::default()
    };
    if uses_builder {
        run_command_as_written(&mut service, source::builder());
    }
    let host = |text: &String| {
        let error = || invalid(format!("invalid host {text:?} in allowed_outbound_hosts"), "use HOST or HOST:PORT");
        bocage_workload::outbound_host(text).ok_or_else(error)
    };
    let release_command = match (&container.release_command, &context) {
        (Some(command), _) => Some(words(command)?).filter(|words| !words.is_empty()),
        (None, Some(context)) if uses_builder => Procfile::read(context)?.release().map(procfile_command),
        (None, Some(context)) => {
            warn_of_unused_release(context);
            None
        }
        (None, None) => None,
    };
    let app = App {
        services: vec![service],
        ingress: None,
        release_command: release_command.map(|command| ReleaseCommand { service: SERVICE.into(), command }),
        outbound: container.outbound.as_ref().map(|hosts| hosts.iter().map(host).collect()).transpose()?,
        scratch_bytes: resources.disk_bytes,
        start_timeout_ms: container.start_timeout.map_or(App::default().start_timeout_ms, millis),
    };
    Ok(Draft {
        options: bocage_workload::Options::default(),
        app,
        images: [(SERVICE.into(), source)].into(),
        platform: container.platform.clone(),
        origin: Origin::Manifest(container),
    })
}

/// The user did not choose the builder's entrypoint, so `command` replaces the server instead of being appended.
fn run_command_as_written(service: &mut Service, builder: Option<&str>) {
    let (None, Some(command)) = (&service.entrypoint, &mut service.command) else { return };
    let is_program = command.first().is_some_and(|word| !word.starts_with('-'));
    match builder.filter(|_| is_program) {
        Some("pack") => service.entrypoint = Some(BUILDPACK_LAUNCHER.map(Into::into).into()),
        Some(_) => *command = as_script(command),
        None => {}
    }
}

/// The last word is the script's `$0`. It prefixes bash's errors, and shows a later deploy where the command is from.
fn procfile_command(line: &str) -> Vec<String> {
    ["bash", "-c", line, procfile::FILE].map(Into::into).into()
}

pub(super) fn is_from_procfile(release: &ReleaseCommand) -> bool {
    let command = written_command(&release.command);
    command.get(2).is_some_and(|line| procfile_command(line) == command)
}

/// A Dockerfile's image may have no shell, and its project may keep the Procfile for another host.
fn warn_of_unused_release(context: &Path) {
    if Procfile::read(context).is_ok_and(|procfile| procfile.release().is_some()) {
        say::warning(
            "the Procfile's release line does not run in an image from a Dockerfile: copy it to release_command in \
             the manifest's [container], or set release_command = []",
        );
    }
}

/// Settles what depends on the image.
pub(super) fn finish(app: &mut App, container: &Container, network: &Network) -> Result<(), Failure> {
    let service = &mut app.services[0];
    let named: Vec<_> =
        network.tcp.iter().map(|it| it.to.port).chain(network.routes.iter().map(|it| it.to.port)).collect();
    // A port of `tcp` or `routes` does not also become the default one, which anyone can reach.
    let mut exposed = service.image.config.exposed_ports.clone();
    exposed.retain(|port| !named.contains(port));
    let needs_default = named.is_empty() || container.port.is_some() || !exposed.is_empty();
    let port = || match (container.port, &exposed[..]) {
        (Some(port), _) | (None, &[port]) => Ok(port),
        (None, ports) => {
            let found = if ports.is_empty() { "no port".into() } else { format!("several ports, {ports:?}") };
            let next = "name its HTTP port with `port` in [container] or --port, or set public = false if it has none";
            Err(invalid(format!("the image exposes {found}"), next))
        }
    };
    let is_database = container.port.is_none() && exposed.iter().any(|port| PRIVATE_PORTS.contains(port));
    if container.public && is_database {
        say::warning("the image exposes a database port, so it stays private: reach it with `bocage proxy`");
    } else if container.public && needs_default {
        app.ingress = Some(Ingress { service: SERVICE.into(), port: port()?, http2: container.http2 });
    }
    if let Some(HealthCheck { path, command, interval, timeout, grace_period, .. }) = &container.check {
        let probe = match command {
            Some(command) => Probe::Command(words(command)?),
            None => Probe::Http { port: port()?, path: path.clone().unwrap_or_default() },
        };
        let (interval_ms, timeout_ms, start_period_ms) = (millis(*interval), millis(*timeout), millis(*grace_period));
        service.healthcheck = Some(Healthcheck { probe, interval_ms, timeout_ms, start_period_ms, retries: 3 });
    }
    warn_of_bare_volumes(service);
    Ok(())
}

/// The same for a new image in a running app. A port that came from the previous image follows the new one.
pub(super) fn finish_kept(app: &mut App, port: Option<u16>, exposed_before: &[u16]) {
    let service = &mut app.services[0];
    let before = app.ingress.as_ref().map(|it| it.port);
    let followed = match (exposed_before, &service.image.config.exposed_ports[..]) {
        (&[old], &[new]) if before == Some(old) && !PRIVATE_PORTS.contains(&new) => Some(new),
        _ => None,
    };
    if let Some(port) = port.or(followed) {
        app.ingress.get_or_insert(Ingress { service: service.name.clone(), port, http2: false }).port = port;
        if let Some(Healthcheck { probe: Probe::Http { port: checked, .. }, .. }) = &mut service.healthcheck {
            *checked = port;
        }
    }
    warn_of_bare_volumes(service);
}

fn warn_of_bare_volumes(service: &Service) {
    for path in &service.image.config.volumes {
        if !service
            .mounts
            .iter()
            .any(|it| matches!(it.source, MountSource::Volume(_)) && Path::new(path).starts_with(&it.target))
        {
            say::warning(format!(
                "the image declares VOLUME {path}, but no volume is mounted there, so its data is lost at each deploy \
                 or failover: add [volumes.data] with path = {path:?}"
            ));
        }
    }
}

/// Text is split into words, or given to the image's shell if it needs one.
fn words(command: &CommandLine) -> Result<Vec<String>, Failure> {
    match command {
        CommandLine::Words(words) => Ok(words.clone()),
        CommandLine::Text(text) if text.contains(['$', '&', '|', ';', '<', '>', '*', '`', '\n']) => {
            Ok(vec!["/bin/sh".into(), "-c".into(), text.clone()])
        }
        CommandLine::Text(text) => {
            shlex::split(text).ok_or_else(|| invalid(format!("the command {text:?} has an unclosed quote"), "close it"))
        }
    }
}
