//! `volumes` and `tmpfs`. Each mount whose writes will not last gets a warning or an error.

use std::{collections::BTreeMap, path::Path};

use bocage_workload::{Mount, MountSource, Service};

use crate::{
    Content, Shipped,
    error::Result,
    keys, known,
    network::is_external,
    node::Node,
    translate::{Translator, valid_name},
};

/// Short-syntax options besides `ro`. None matters here.
const OPTIONS: &str = "rw z Z U cached delegated consistent nocopy shared rshared slave rslave private rprivate";
/// Files that only keep an empty directory in version control.
const PLACEHOLDERS: [&str; 4] = [".gitkeep", ".keep", ".gitignore", ".DS_Store"];

enum Kind<'a> {
    Bind(&'a str),
    Named(&'a str),
    Anonymous,
    Tmpfs,
}

struct Spec<'a> {
    kind: Kind<'a>,
    target: String,
    read_only: bool,
    node: &'a Node,
}

impl Translator<'_> {
    pub(crate) fn mounts(&mut self, service: &mut Service, node: &Node) -> Result {
        // The last mount of a target wins, which is how an override replaces one.
        let mut specs = BTreeMap::new();
        for node in node.list("volumes") {
            self.attempt(|it| {
                let spec = if node.is_map() { it.long_mount(node) } else { short_mount(node) }?;
                specs.insert(spec.target.clone(), spec);
                Ok(())
            });
        }
        for spec in specs.into_values() {
            self.attempt(|it| it.mount(service, spec));
        }
        for node in node.list("tmpfs") {
            let (path, options) = node.text()?.split_once(':').unwrap_or((node.text()?, ""));
            if !matches!(options, "" | "ro" | "rw") {
                self.ignored.insert("tmpfs options".into());
            }
            let target = target(path, node)?;
            service.mounts.retain(|it| it.target != target || it.source != MountSource::Tmpfs);
            self.mount(
                service,
                Spec { kind: Kind::Tmpfs, target, read_only: options.split(',').any(|it| it == "ro"), node },
            )?;
        }
        Ok(())
    }

    fn long_mount<'n>(&mut self, node: &'n Node) -> Result<Spec<'n>> {
        self.check_keys(node, &keys::MOUNT)?;
        node.optional("volume", |it| self.check_keys(it, &keys::MOUNT_VOLUME))?;
        let kind = match node.required("type")?.text()? {
            "bind" => Kind::Bind(node.required("source")?.text()?),
            "volume" => node.optional("source", Node::text)?.map_or(Kind::Anonymous, Kind::Named),
            "tmpfs" => Kind::Tmpfs,
            _ => return Err(node.required("type")?.expected("a supported mount type", "volume, bind or tmpfs")),
        };
        if matches!(kind, Kind::Bind("")) {
            return Err(node.required("source")?.expected("a path", "one such as ./conf, and set any variable in it"));
        }
        Ok(Spec {
            kind,
            target: target(node.required("target")?.text()?, node)?,
            read_only: node.flag("read_only")?,
            node,
        })
    }

    fn mount(&mut self, service: &mut Service, spec: Spec<'_>) -> Result {
        let (name, target) = (&service.name, &spec.target);
        let source = match spec.kind {
            Kind::Tmpfs | Kind::Bind("/dev/shm") if target == "/dev/shm" => {
                self.warn(format!("Service {name} has its own /dev/shm. Set its size with shm_size."));
                return Ok(());
            }
            Kind::Bind(source @ ("/etc/localtime" | "/etc/timezone")) => {
                self.warn(format!("The host's {source} is not mounted. Set TZ for another time zone than UTC."));
                return Ok(());
            }
            Kind::Bind(source) => return self.bind(name, source, spec),
            Kind::Named(volume) => self.volume(volume, spec.node)?,
            Kind::Anonymous => {
                self.warn(format!(
                    "Service {name}: writes to the anonymous volume {target} are not kept. \
                     To keep them, use a named volume."
                ));
                MountSource::Scratch
            }
            Kind::Tmpfs => MountSource::Tmpfs,
        };
        service.mounts.push(Mount { source, target: spec.target, read_only: spec.read_only });
        Ok(())
    }

    fn volume(&mut self, name: &str, user: &Node) -> Result<MountSource> {
        if name.contains('/') {
            return Err(user.error(format!("`{name}` is not a volume name"), format!("For a path, write ./{name}.")));
        }
        let volume = self.declared("volumes", name, user)?;
        self.check_keys(volume, &keys::VOLUME)?;
        if let Some(driver) = volume.get("driver").filter(|it| it.as_text() != Some("local")) {
            return Err(
                driver.error("volume drivers are unsupported", "Remove `driver`. Bocage replicates the volume itself.")
            );
        }
        if is_external(volume)? {
            self.warn(format!(
                "Volume {name} is external, but its data is not copied. Load it with `bocage volumes restore`."
            ));
        }
        let size = volume.optional("x-bocage", |it| {
            self.check_keys(it, &keys::VOLUME_EXTENSION)?;
            it.optional("size", Node::string)
        })?;
        let at = volume.get("x-bocage").and_then(|it| it.get("size")).unwrap_or(volume).at.clone();
        self.project.setting_locations.insert(format!("volumes.{name}"), at);
        self.project.volumes.insert(valid_name(name, volume)?, size.flatten());
        Ok(MountSource::Volume(name.into()))
    }

    fn bind(&mut self, service: &str, source: &str, Spec { target, read_only, node, .. }: Spec<'_>) -> Result {
        let named = format!("use a named volume: write `data:{target}`, and add `data:` under the top-level `volumes`");
        let path = node.resolve(source);
        let path = path.canonicalize().unwrap_or(path);
        if source.ends_with("docker.sock") || (path.exists() && !path.is_file() && !path.is_dir()) {
            return Err(keys::host_access(&format!("mounting {source}"), node));
        }
        // `${PWD}/conf` is absolute, but names the project's files.
        let project = self.root.at.directory();
        let in_project = path.starts_with(&project) && project.parent().is_some();
        if source.starts_with('~') || has_drive(source) || (source.starts_with(['/', '\\']) && !in_project) {
            let message = format!("mounting {source} is unsupported, because it needs access to the host");
            return Err(node.error(message, format!("To ship files, use a relative path. To keep data, {named}.")));
        }
        if !path.exists() {
            return Err(
                node.error(format!("{source} does not exist"), format!("Correct the path. To keep data, {named}."))
            );
        }
        if !read_only {
            if is_empty(&path) || known::is_data(&path, &target) {
                let message = format!("{source} looks like a place for data, and writes to a bind mount are not kept");
                return Err(node.error(message, format!("To keep them, {named}. To only ship the files, add `:ro`.")));
            }
            self.warn(format!(
                "Service {service}: {source} ships with the release, and writes to {target} are not kept. \
                 Add `:ro`, or use a named volume."
            ));
        }
        if path.join(".env").is_file() {
            self.warn(format!("{source} contains .env, which ships with the release unencrypted."));
        }
        self.project.files.push(Shipped { service: service.into(), target, read_only, source: Content::Path(path) });
        Ok(())
    }
}

fn short_mount(node: &Node) -> Result<Spec<'_>> {
    let text = node.text()?;
    let Some((colon, _)) = text.match_indices(':').nth(has_drive(text).into()) else {
        return Ok(Spec { kind: Kind::Anonymous, target: target(text, node)?, read_only: false, node });
    };
    let (source, rest) = (&text[..colon], &text[colon + 1..]);
    let (path, options) = rest.split_once(':').unwrap_or((rest, "rw"));
    if source.is_empty()
        || !options.split(',').all(|option| option == "ro" || OPTIONS.split(' ').any(|it| it == option))
    {
        return Err(node.expected("a mount", "SOURCE:TARGET or SOURCE:TARGET:ro, and set any variable in it"));
    }
    let kind = if source.starts_with(['.', '/', '~', '\\']) || source.contains(':') {
        Kind::Bind(source)
    } else {
        Kind::Named(source)
    };
    Ok(Spec { kind, target: target(path, node)?, read_only: options.split(',').any(|it| it == "ro"), node })
}

/// `C:\data` or `C:/data`, but not a volume named `v` in `v:/data`.
fn has_drive(text: &str) -> bool {
    matches!(text.as_bytes(), [b'a'..=b'z' | b'A'..=b'Z', b':', b'\\', ..] | [b'A'..=b'Z', b':', b'/', ..])
}

pub(crate) fn target(path: &str, node: &Node) -> Result<String> {
    if !path.starts_with('/') {
        return Err(node.error(format!("the mount target {path:?} is not absolute"), "Start it with /."));
    }
    Ok(format!("/{}", path.split('/').filter(|part| !matches!(*part, "" | ".")).collect::<Vec<_>>().join("/")))
}

fn is_empty(path: &Path) -> bool {
    path.read_dir()
        .is_ok_and(|entries| entries.flatten().all(|entry| PLACEHOLDERS.iter().any(|it| entry.file_name() == *it)))
}
