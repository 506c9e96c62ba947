//! Validation of options. Those of a mount or volume that the app lacks have no effect, and are allowed.

use std::collections::BTreeMap;

use super::{MountOptions, Options, ServiceOptions, ULIMITS, is_namespaced_sysctl};
use crate::{
    App, Invalid, MountSource,
    check::{ITEMS_MAX, ensure},
    is_name,
};

impl Options {
    pub fn check(&self, app: &App) -> Result<(), Invalid> {
        for name in self.seeds.keys().chain(&self.no_copy) {
            ensure(is_name(name), || format!("invalid volume {name:?}: use up to 63 letters, digits, _, . and -"))?;
        }
        ensure(self.seeds.len() <= ITEMS_MAX, || format!("too many seeded volumes: use at most {ITEMS_MAX}"))?;
        let find = |name: &str| {
            let unknown = || Invalid(format!("there is no service {name:?}: define it or correct the name"));
            app.service(name).ok_or_else(unknown)
        };
        let mut shared = BTreeMap::new();
        for (name, options) in &self.services {
            options.check().map_err(|error| Invalid(format!("service {name:?}: {error}")))?;
            let cycle = || Invalid(format!("service {name:?}: network_mode forms a cycle: remove one"));
            find(self.network_owner(name).ok_or_else(cycle)?)?;
            for mount in &find(name)?.mounts {
                let Some(MountOptions { share, subpath, .. }) = options.mounts.get(&mount.target) else { continue };
                let invalid = |why| format!("service {name:?}: the mount at {:?} {why}", mount.target);
                let has_paths = matches!(mount.source, MountSource::Files(_) | MountSource::Volume(_));
                ensure(has_paths || subpath.is_none(), || invalid("cannot have a subpath: use a volume"))?;
                if let (Some(key), MountSource::Files(layer)) = (share, &mount.source) {
                    let is_same = *shared.entry(key).or_insert(layer) == layer;
                    ensure(is_same, || invalid("is shared with one that has other files: deploy again"))?;
                }
            }
        }
        Ok(())
    }
}

impl ServiceOptions {
    fn check(&self) -> Result<(), Invalid> {
        let most = self.extra_hosts.len().max(self.sysctls.len());
        ensure(most <= ITEMS_MAX, || format!("use at most {ITEMS_MAX} each of extra_hosts and sysctls"))?;
        for (host, _) in &self.extra_hosts {
            let valid = host.len() <= 254 && host.trim_end_matches('.').split('.').all(is_name);
            ensure(valid, || format!("invalid name {host:?} in extra_hosts: use a hostname"))?;
        }
        for (name, (soft, hard)) in &self.ulimits {
            ensure(ULIMITS.contains(&&name[..]), || format!("unknown ulimit {name:?}: use {}", ULIMITS.join(", ")))?;
            ensure(soft <= hard, || format!("the soft ulimit {name} exceeds the hard one: lower it"))?;
        }
        for (name, value) in &self.sysctls {
            let valid = name.len() <= 255 && is_namespaced_sysctl(name);
            ensure(valid, || format!("the sysctl {name:?} would affect the whole node: remove it"))?;
            let valid = (1..=255).contains(&value.len()) && !value.contains(['\0', '\n']);
            ensure(valid, || format!("invalid value of the sysctl {name}: use one line of 1 to 255 bytes"))?;
        }
        self.mounts.iter().try_for_each(|(target, mount)| {
            mount.check().map_err(|error| Invalid(format!("the mount at {target:?}: {error}")))
        })
    }
}

impl MountOptions {
    fn check(&self) -> Result<(), Invalid> {
        ensure(self.mode <= Some(0o7777), || "invalid mode: use an octal one such as 0440".into())?;
        ensure(self.uid.max(self.gid) <= Some(65_535), || "invalid uid or gid: use ids below 65536".into())?;
        let Some(path) = &self.subpath else { return Ok(()) };
        let is_beneath = !path.starts_with('/') && path.split('/').all(|part| part != ".." && part.len() <= 255);
        ensure(is_beneath && path.len() <= 1_024 && !path.contains('\0'), || {
            format!("invalid subpath {path:?}: use a relative path without ..")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Mount, Service};

    #[test]
    fn options_cannot_reach_beyond_their_pod() {
        let mounts = vec![Mount { source: MountSource::Tmpfs, target: "/t".into(), read_only: false }];
        let app = App { services: vec![Service { name: "a".into(), mounts, ..Service::default() }], ..App::default() };
        let decode = |text| Options::decode(format!(r#"{{"services": {{"a": {{{text}}}}}}}"#).as_bytes(), &app);
        assert!(decode(r#""sysctls": {"net.core.somaxconn": "9"}, "mounts": {"/d": {"subpath": "a/b"}}"#).is_ok());
        for (text, expected) in [
            (r#""extra_hosts": [["a\nb", "192.0.2.1"]]"#, "extra_hosts"),
            (r#""ulimits": {"files": [1, 1]}"#, "unknown ulimit"),
            (r#""ulimits": {"nofile": [2, 1]}"#, "exceeds"),
            (r#""sysctls": {"vm.swappiness": "1"}"#, "whole node"),
            (r#""sysctls": {"net.a/../../vm": "1"}"#, "whole node"),
            (r#""network_of": "a""#, "cycle"),
            (r#""network_of": "b""#, "no service \"b\""),
            (r#""mounts": {"/d": {"subpath": "a/../.."}}"#, "invalid subpath"),
            (r#""mounts": {"/d": {"subpath": "/a"}}"#, "invalid subpath"),
            (r#""mounts": {"/t": {"subpath": "a"}}"#, "cannot have"),
            (r#""mounts": {"/d": {"gid": 65536}}"#, "below 65536"),
            (r#""mounts": {"/d": {"mode": 4096}}"#, "invalid mode"),
        ] {
            assert!(decode(text).unwrap_err().0.contains(expected), "{text}");
        }
    }
}
