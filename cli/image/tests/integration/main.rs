//! Needs skopeo, umoci, docker-registry, openssl and busybox-static. `build` also needs buildah and root.

mod layers;
mod local;
mod pack;
mod registry;
mod build;

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    process::Command,
    sync::{Arc, Mutex},
};

use bocage_image::{Error, Event, Options, Resolved, Source};
use bocage_workload::Digest;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// A user's machine: a home directory that also holds the project, the cache and all tools' state.
struct Home {
    directory: tempfile::TempDir,
    environment: BTreeMap<String, String>,
    architecture: &'static str,
    events: Arc<Mutex<Vec<Event>>>,
}

impl Home {
    fn new() -> Self {
        let directory = tempfile::Builder::new().prefix("image").tempdir().unwrap();
        let root = directory.path().display();
        let environment = [
            ("PATH", std::env::var("PATH").unwrap()),
            ("HOME", root.to_string()),
            ("XDG_RUNTIME_DIR", root.to_string()),
            ("DOCKER_HOST", format!("unix://{root}/no-engine.sock")),
        ];
        let environment = environment.map(|(name, value)| (name.to_owned(), value)).into();
        Self { directory, environment, architecture: "amd64", events: Arc::default() }
    }

    /// With the two-layer image `oci:shop:v1`.
    fn with_image() -> Self {
        let home = Self::new();
        home.sh("umoci init --layout shop; umoci new --image shop:v1
            head -c 300000 /bin/busybox > program; tar cf base.tar program; umoci raw add-layer --image shop:v1 base.tar
            echo hello > page; umoci insert --rootless --image shop:v1 page /www/index.html
            umoci config --image shop:v1 --architecture amd64 --config.cmd httpd --config.env A=b=c --config.user 7 \
                --config.exposedports 8080/tcp --config.exposedports 53/udp --config.volume /data");
        home
    }

    /// Replaces the layout's tags with `multi`, an index of an attestation, arm64 and amd64.
    fn make_index(&self) {
        self.sh("for it in arm64 unknown; do umoci config --image shop:v1 --tag $it --architecture $it; done");
        let mut index: Value = serde_json::from_str(&self.sh("cat shop/index.json")).unwrap();
        let entries = index["manifests"].as_array_mut().unwrap();
        for (entry, (os, architecture)) in
            entries.iter_mut().zip([("linux", "amd64"), ("linux", "arm64"), ("unknown", "unknown")])
        {
            entry["platform"] = json!({"os": os, "architecture": architecture});
        }
        entries.reverse();
        index["mediaType"] = "application/vnd.oci.image.index.v1+json".into();
        let text = index.to_string();
        self.write(&format!("shop/blobs/sha256/{}", sha256(&text).hex()), &text);
        index["manifests"] = json!([{"mediaType": index["mediaType"], "digest": sha256(&text), "size": text.len(),
            "annotations": {"org.opencontainers.image.ref.name": "multi"}}]);
        self.write("shop/index.json", index.to_string());
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    fn set(&mut self, name: &str, value: &str) {
        self.environment.insert(name.into(), value.into());
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.directory).env_clear().envs(&self.environment);
        command
    }

    fn sh(&self, script: &str) -> String {
        let output = self.command("sh").args(["-ec", script]).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn pull(&self, text: &str) -> Result<Resolved, Error> {
        self.resolve(Source::Reference { text: text.into(), base: self.path("") })
    }

    fn resolve(&self, source: Source) -> Result<Resolved, Error> {
        let (events, environment) = (self.events.clone(), self.environment.clone());
        let progress = Arc::new(move |event| events.lock().unwrap().push(event));
        let options = Options { cache: self.path("cache"), architecture: self.architecture.into(), progress };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let task = runtime.spawn(async move { bocage_image::resolve_in(&source, &options, &environment).await });
        let resolved = runtime.block_on(task).unwrap()?;
        let on_disk = resolved.files.iter().map(|path| sha256(fs::read(path).unwrap()));
        assert!(on_disk.eq(resolved.image.layers.iter().map(|layer| layer.digest.clone())));
        Ok(resolved)
    }
}

fn sha256(bytes: impl AsRef<[u8]>) -> Digest {
    Sha256::digest(bytes).0.into()
}

/// Flips a bit, and keeps the size and time.
fn corrupt(path: &std::path::Path) {
    let (mut bytes, modified) = (fs::read(path).unwrap(), path.metadata().unwrap().modified().unwrap());
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).unwrap();
    fs::File::open(path).unwrap().set_modified(modified).unwrap();
}

#[track_caller]
fn fails<T: std::fmt::Debug>(result: Result<T, Error>, code: &str, text: &str) -> Error {
    let error = result.unwrap_err();
    assert!(error.code == code && error.to_string().contains(text), "{error:?}");
    error
}
