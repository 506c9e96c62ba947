use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

pub(crate) use bocage_container::exec::Frame;
pub(crate) use bocage_container::{Client, ErrorKind, Exec, Launch, PodSpec, ServiceState};
pub(crate) use bocage_workload::{
    App, Compression, Condition, Dependency, Healthcheck, Ingress, Layer, Mount, MountSource, Probe, Restart, Service,
};
use futures::StreamExt;
use nix::sched::{CloneFlags, unshare};
pub(crate) use nix::sys::signal::Signal;
pub(crate) use serde_json::json;
use sha2::{Digest, Sha256};
pub(crate) use tar::EntryType;
pub(crate) use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

pub(crate) const OWNER: &str = "tenant";
pub(crate) const SERVE: &str = "exec httpd -f -vv -p 80 -h /www";
pub(crate) const IDLE: &str = "exec sleep 600";
pub(crate) const PATIENCE: Duration = Duration::from_mins(1);
const PROGRAM: &str = env!("CARGO_BIN_EXE_bocage-test-runner");

pub(crate) static BASE: LazyLock<(Layer, Vec<u8>)> = LazyLock::new(|| {
    let mut tar = Tar::new().file("bin/busybox", fs::read("/bin/busybox").expect("busybox-static is installed"));
    for applet in host("/bin/busybox --list").lines().filter(|it| *it != "busybox") {
        tar = tar.link(EntryType::Symlink, &format!("bin/{applet}"), "busybox");
    }
    tar.file("etc/passwd", "root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home:/bin/sh\n")
        .file("etc/group", "root:x:0:\napp:x:1000:\nextra:x:7:app\n")
        .file("www/index.html", "hello")
        .entry(EntryType::Directory, "tmp", 0o1777, 0, b"")
        .finish()
});

/// Writes names unchecked, unlike `tar::Builder`.
pub(crate) struct Tar(pub(crate) tar::Builder<Vec<u8>>);

impl Tar {
    pub(crate) fn new() -> Self {
        Self(tar::Builder::new(Vec::new()))
    }

    pub(crate) fn entry(mut self, kind: EntryType, path: &str, mode: u32, owner: u64, mut data: &[u8]) -> Self {
        let mut header = tar::Header::new_ustar();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        if kind.is_symlink() || kind.is_hard_link() {
            header.set_link_name_literal(std::mem::take(&mut data)).unwrap();
        }
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(owner);
        header.set_gid(owner);
        header.set_mtime(1_000);
        header.set_size(data.len() as u64);
        header.set_cksum();
        self.0.append(&header, data).unwrap();
        self
    }

    pub(crate) fn file(self, path: &str, data: impl AsRef<[u8]>) -> Self {
        self.entry(EntryType::Regular, path, 0o755, 0, data.as_ref())
    }

    pub(crate) fn link(self, kind: EntryType, path: &str, target: &str) -> Self {
        self.entry(kind, path, 0o777, 0, target.as_bytes())
    }

    pub(crate) fn finish(self) -> (Layer, Vec<u8>) {
        let bytes = self.0.into_inner().unwrap();
        (describe(&bytes, Compression::None, bytes.len()), bytes)
    }
}

pub(crate) fn describe(bytes: &[u8], compression: Compression, unpacked_bytes: usize) -> Layer {
    let digest = <[u8; 32]>::from(Sha256::digest(bytes)).into();
    Layer { digest, size_bytes: bytes.len() as u64, compression, unpacked_bytes: unpacked_bytes as u64 }
}

pub(crate) struct Runner {
    pub(crate) client: Client,
    pub(crate) dir: PathBuf,
    pub(crate) process: Child,
    launcher: String,
    _temporary: tempfile::TempDir,
}

impl Runner {
    pub(crate) async fn new() -> Self {
        Self::with("", None).await
    }

    /// With `subids` it runs as `nobody`, and sees that text as `/etc/subuid` and `/etc/subgid`.
    pub(crate) async fn with(option: &str, subids: Option<&str>) -> Self {
        Self::launched(r#"exec "$0" "$@""#.into(), option, subids).await
    }

    /// These programs are hidden in its mount namespace.
    pub(crate) async fn without(programs: &str) -> Self {
        let launcher = format!(
            r#"for file in $(PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin which -a {programs}); do
                mount --bind /dev/null "$file"
            done
            exec "$0" "$@""#
        );
        Self::launched(launcher, "", None).await
    }

    async fn launched(mut launcher: String, option: &str, subids: Option<&str>) -> Self {
        unshare(CloneFlags::CLONE_NEWNET).expect("these tests need root");
        host("ip link set lo up");
        let temporary = tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o700)).tempdir().unwrap();
        let dir = temporary.path().join("deep, and: odd ".repeat(8));
        fs::create_dir(&dir).unwrap();
        if let Some(subids) = subids {
            fs::write(dir.join("subids"), subids).unwrap();
            for path in [temporary.path(), &dir] {
                chown(path, Some(65_534), None).unwrap();
            }
            launcher = r#"for file in subuid subgid; do mount --bind "$1/subids" /etc/$file; done
                touch "$1/program"; mount --bind "$0" "$1/program"
                exec setpriv --reuid 65534 --regid 65534 --clear-groups "$1/program" "$@""#
                .into();
        }
        let (process, client) = (spawn(&launcher, &dir, option), Client::new(dir.join("runner.sock")));
        let runner = Self { client, dir, process, launcher, _temporary: temporary };
        eventually("the runner listens", async || runner.client.list().await.is_ok()).await;
        runner.client.import_layer(OWNER, &BASE.0, &BASE.1[..]).await.unwrap();
        runner
    }

    pub(crate) fn spawn(&self, option: &str) -> Child {
        spawn(&self.launcher, &self.dir, option)
    }

    pub(crate) fn send(&mut self, signal: Signal) {
        if self.process.try_wait().unwrap().is_none() {
            nix::sys::signal::kill(nix::unistd::Pid::from_raw(self.process.id().cast_signed()), signal).unwrap();
        }
    }

    /// Whether it then exits successfully.
    pub(crate) fn signal(&mut self, signal: Signal) -> bool {
        self.send(signal);
        self.process.wait().unwrap().success()
    }

    pub(crate) async fn import(&self, tar: Tar) -> Layer {
        let (layer, bytes) = tar.finish();
        self.client.import_layer(OWNER, &layer, &bytes[..]).await.unwrap();
        layer
    }

    pub(crate) async fn start(&self, launch: Launch) {
        self.client.start(launch).await.unwrap();
    }

    pub(crate) async fn start_with(&self, launch: Launch, options: serde_json::Value) {
        self.client.launch(spec(launch, options)).await.unwrap();
    }

    pub(crate) async fn get(&self, pod: &str) -> String {
        let (mut stream, mut response) = (self.client.connect(pod, None, 80).await.unwrap(), String::new());
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
        stream.read_to_string(&mut response).await.unwrap();
        response.split_once("\r\n\r\n").unwrap().1.trim().into()
    }

    /// The output of a script in `POD` or `POD/SERVICE`.
    pub(crate) async fn sh(&self, target: &str, script: &str) -> String {
        let (pod, service) = target.split_once('/').map_or((target, None), |it| (it.0, Some(it.1.into())));
        let exec = Exec { service, command: sh(&format!("exec 2>&1 </dev/null; {script}")), ..Exec::default() };
        finish(&mut self.client.exec(pod, exec).await.unwrap()).await.1.trim().into()
    }

    pub(crate) async fn expect_log(&self, pod: &str, text: &str) {
        let (mut lines, mut seen) = (self.client.logs(pod).await.unwrap(), Vec::new());
        while let Ok(Some(line)) = tokio::time::timeout(PATIENCE, lines.next()).await {
            if line.text.contains(text) {
                return;
            }
            seen.push(line.text);
        }
        panic!("no {text:?} in {seen:#?}");
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.signal(Signal::SIGTERM);
    }
}

fn spawn(launcher: &str, dir: &Path, option: &str) -> Child {
    Command::new("unshare").args(["--mount", "sh", "-ec", launcher, PROGRAM]).arg(dir).arg(option).spawn().unwrap()
}

/// The exit status, standard output and standard error of a session.
pub(crate) async fn finish(session: &mut (impl tokio::io::AsyncRead + Unpin)) -> (i32, String, String) {
    let (mut stdout, mut stderr) = (String::new(), String::new());
    loop {
        match tokio::time::timeout(PATIENCE, Frame::read(session)).await.unwrap().unwrap() {
            Some(Frame::Stdout(data)) => stdout += &String::from_utf8_lossy(&data),
            Some(Frame::Stderr(data)) => stderr += &String::from_utf8_lossy(&data),
            Some(Frame::Exit(status)) => return (status, stdout, stderr),
            other => panic!("unexpected {other:?}"),
        }
    }
}

pub(crate) async fn session(runner: &Runner, script: &str, tty: Option<(u16, u16)>) -> UnixStream {
    runner.client.exec("p", Exec { command: sh(script), tty, ..Exec::default() }).await.unwrap()
}

pub(crate) fn host(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().into()
}

pub(crate) async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !condition().await {
        assert!(started.elapsed() < PATIENCE, "timed out until {what}");
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
}

#[track_caller]
pub(crate) fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

pub(crate) fn sh(script: &str) -> Vec<String> {
    vec!["sh".into(), "-c".into(), script.into()]
}

pub(crate) fn service(name: &str, script: &str) -> Service {
    let mut service =
        Service { name: name.into(), command: Some(sh(script)), stop_grace_ms: Some(0), ..Service::default() };
    service.image.layers.push(BASE.0.clone());
    service
}

/// A service that says when it gets `signal`, and exits.
pub(crate) fn graceful(name: &str, signal: &str, delay: &str) -> Service {
    let script = format!("trap 'sleep {delay}; echo {name} stopped; exit' {signal}; httpd -h /www; sleep 600 & wait");
    let mut service = Service { stop_grace_ms: Some(60_000), healthcheck: Some(http("/")), ..service(name, &script) };
    service.image.config.stop_signal = Some(signal.into());
    service
}

pub(crate) fn http(path: &str) -> Healthcheck {
    check(Probe::Http { port: 80, path: path.into() })
}

pub(crate) fn check(probe: Probe) -> Healthcheck {
    Healthcheck { probe, interval_ms: 500, retries: 1, ..Healthcheck::default() }
}

pub(crate) fn mount(source: MountSource, target: &str) -> Mount {
    Mount { source, target: target.into(), read_only: false }
}

pub(crate) fn after(service: &str, condition: Condition) -> Vec<Dependency> {
    vec![Dependency { service: service.into(), condition }]
}

/// A service named `web` is the ingress, on port 80.
pub(crate) fn launch(pod: &str, services: impl Into<Vec<Service>>) -> Launch {
    let mut app = App { services: services.into(), start_timeout_ms: 60_000, ..App::default() };
    app.ingress = app.service("web").map(|_| Ingress { service: "web".into(), port: 80, http2: false });
    Launch { pod: pod.into(), label: "label".into(), owner: OWNER.into(), app, ..Launch::default() }
}

pub(crate) fn web(pod: &str, script: &str) -> Launch {
    launch(pod, [service("web", script)])
}

pub(crate) fn spec(launch: Launch, options: serde_json::Value) -> PodSpec {
    let mut spec = PodSpec::from(launch);
    spec.options = serde_json::from_value(options).unwrap();
    spec
}
