use std::fs;
use std::path::Path;

use futures::StreamExt;

use crate::harness::*;

/// What a runner with pods has on the host.
struct Footprint {
    processes: Vec<String>,
    cgroups: String,
    dir: String,
}

fn descendants(pid: &str) -> Vec<String> {
    let children = host(&format!("cat /proc/{pid}/task/*/children 2>/dev/null || true"));
    children.split_whitespace().flat_map(|child| [descendants(child), vec![child.into()]].concat()).collect()
}

impl Footprint {
    fn of(runner: &Runner) -> Self {
        let record = fs::read(runner.dir.join("runner/cgroups-v1.json")).unwrap();
        let prefix = &serde_json::from_slice::<serde_json::Value>(&record).unwrap()["prefix"];
        let footprint = Self {
            processes: descendants(&runner.process.id().to_string()),
            cgroups: host(&format!("find /sys/fs/cgroup -name {prefix}'*' 2>/dev/null || true")),
            dir: runner.dir.parent().unwrap().display().to_string(),
        };
        assert_eq!(footprint.left(), ["process", "cgroup", "loop device"]);
        footprint
    }

    fn left(&self) -> Vec<&str> {
        let runs = |pid| fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|it| !it.is_empty());
        let kinds = [
            ("process", self.processes.iter().any(runs)),
            ("cgroup", self.cgroups.lines().any(|path| Path::new(path).exists())),
            ("loop device", host("cat /sys/block/loop*/loop/backing_file 2>/dev/null || true").contains(&self.dir)),
            ("mount", host("cat /proc/self/mountinfo").contains(&self.dir)),
        ];
        kinds.into_iter().filter(|it| it.1).map(|it| it.0).collect()
    }
}

#[tokio::test]
async fn sigterm_stops_pods_gracefully_and_leaves_nothing() {
    let mut runner = Runner::new().await;
    runner.start(launch("p", [graceful("web", "TERM", "0")])).await;
    let (footprint, lines) = (Footprint::of(&runner), runner.client.logs("p").await.unwrap());
    assert!(runner.signal(Signal::SIGTERM));
    assert!(lines.any(async |line| line.text == "web stopped").await);
    eventually("nothing is left", async || footprint.left().is_empty()).await;
    assert!(runner.client.info().await.unwrap_err().is_unreachable());
}

#[tokio::test]
async fn containers_die_with_a_killed_runner_and_flushed_layers_survive() {
    let mut runner = Runner::new().await;
    runner.start(web("p", SERVE)).await;
    let footprint = Footprint::of(&runner);
    let unflushed = runner.import(Tar::new()).await;
    runner.signal(Signal::SIGKILL);
    eventually("only cgroups are left", async || footprint.left() == ["cgroup"]).await;
    bocage_container::clean(runner.dir.join("runner")).unwrap();
    assert!(footprint.left().is_empty());

    // As after a power failure.
    let (dir, flushed) = (runner.dir.display(), BASE.0.digest.hex());
    host(&format!("cd '{dir}'/runner/layers-v1/*; echo earlier | tee */boot; touch {flushed}/synced"));
    runner.process = runner.spawn("");
    eventually("the runner is back", async || runner.client.list().await == Ok(Vec::new())).await;
    assert_eq!(runner.client.missing_layers(OWNER, &[unflushed]).await.unwrap().len(), 1);
    runner.start(web("p", SERVE)).await;
}

#[tokio::test]
async fn it_runs_rootless_with_or_without_subordinate_ids() {
    for (subids, uid) in [("nobody:1800000000:65536\n", "1000"), ("", "0")] {
        let mut runner = Runner::with("", Some(subids)).await;
        crate::network::surroundings().await;
        let info = runner.client.info().await.unwrap();
        assert!(info.rootless && info.warnings[0].contains("no memory"));
        let mut app = service("web", &format!("chown -R app /www && su app -c 'id -u >/www/index.html; {SERVE}'"));
        let private = Tar::new().entry(EntryType::Directory, "data", 0o700, 1_000, b"").file("data/a", "seeded ");
        app.image.layers.push(runner.import(private.file("bin/.wh.vi", "")).await);
        runner.start(crate::volumes::stateful(app)).await;
        assert_eq!(runner.get("p").await, uid);
        assert_eq!(runner.sh("p", "cat /data/a; nc api.test 80").await, "seeded reached");
        assert_has(&finish(&mut session(&runner, "tty", Some((80, 24))).await).await.1, &["/dev/pts/0"]);
        runner.signal(Signal::SIGKILL);
        assert!(runner.spawn("clean").wait().unwrap().success());
        assert_eq!(runner.dir.join("runner").read_dir().unwrap().count(), 0);
    }
}
