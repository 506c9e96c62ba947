use std::fs;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::timeout;

use crate::harness::*;

pub(crate) fn stateful(mut service: Service) -> Launch {
    service.mounts.push(mount(MountSource::Volume("data".into()), "/data"));
    Launch { volumes: Some("key".into()), ..launch("p", [service]) }
}

#[tokio::test]
async fn a_new_volume_is_seeded_once() {
    let (runner, mut app) = (Runner::new().await, service("web", SERVE));
    let dir = runner.dir.join("volumes/key");
    fs::create_dir_all(dir.join("data/interrupted")).unwrap();
    let files = Tar::new().entry(EntryType::Directory, "real", 0o700, 1_000, b"").file("real/sub/a", "image");
    let files = files.link(EntryType::Link, "real/b", "real/sub/a").link(EntryType::Symlink, "real/c", "b");
    app.image.layers.push(runner.import(files.link(EntryType::Symlink, "data", "/real")).await);
    runner.start(stateful(app.clone())).await;
    let seen = runner.sh("p", "cd /data; echo * $(stat -c '%u %a' .) $(stat -c %h b) $(cat c); echo mine >b").await;
    assert_eq!(seen, "b c sub 1000 700 2 image");
    runner.client.stop("p").await.unwrap();
    assert_eq!(fs::read_to_string(dir.join("events")).unwrap(), "seeded\ndetached\n");
    runner.start(stateful(app)).await;
    assert_eq!([runner.sh("p", "cat /data/c").await, runner.get("p").await], ["mine", "hello"]);
    runner.client.kill("p").await.unwrap();
    assert!(fs::read_to_string(dir.join("events")).unwrap().ends_with("aborted\ndetached\n"));
}

#[tokio::test]
async fn traffic_passes_only_under_the_lease_and_fencing_removes_the_pod() {
    let runner = Runner::new().await;
    let (outbound, dir) = (crate::network::surroundings().await, runner.dir.join("volumes/key"));
    let script = "nc -ll -p 80 -e cat & until [ -e /data/go ]; do sleep 0.1; done; nc 11.1.0.1 80; echo; wait";
    let healthcheck = Some(Healthcheck { retries: 2, ..check(Probe::Command(sh("[ ! -e /data/sick ]"))) });
    runner.start(stateful(Service { healthcheck, ..service("web", script) })).await;
    let mut echo = runner.client.connect("p", None, 80).await.unwrap();
    echo.write_u8(1).await.unwrap();
    assert_eq!(echo.read_u8().await.unwrap(), 1);

    for file in ["unleased", "data/go", "data/sick"] {
        fs::write(dir.join(file), "").unwrap();
    }
    echo.write_u8(2).await.unwrap();
    let pause = Duration::from_secs(2);
    let held = tokio::join!(timeout(pause, echo.read_u8()), timeout(pause, runner.client.connect("p", None, 80)));
    assert!(held.0.is_err() && held.1.is_err());
    assert_eq!(outbound.load(Ordering::Relaxed), 0);

    for file in ["data/sick", "unleased"] {
        fs::remove_file(dir.join(file)).unwrap();
    }
    assert_eq!(echo.read_u8().await.unwrap(), 2);
    runner.expect_log("p", "reached").await;
    assert_eq!(runner.client.list().await.unwrap()[0].services[0].restarts, 0);

    fs::write(dir.join("fenced"), "").unwrap();
    assert!(echo.read_u8().await.is_err());
    eventually("the pod is gone", async || runner.client.list().await.unwrap().is_empty()).await;
    assert_has(&fs::read_to_string(dir.join("events")).unwrap(), &["aborted\ndetached"]);
}

#[tokio::test]
async fn a_direct_connection_obeys_the_lease_even_if_the_runner_hangs() {
    let mut runner = Runner::new().await;
    let (dir, pause) = (runner.dir.join("volumes/key"), Duration::from_secs(1));
    runner.start(stateful(service("web", "exec nc -ll -p 80 -e cat"))).await;
    let mut echo = bocage_container::Direct::new(runner.client.clone(), "p".into()).connect(None, 80).await.unwrap();

    echo.write_u8(1).await.unwrap();
    fs::write(dir.join("unleased"), "").unwrap();
    tokio::time::sleep(pause).await;
    assert!(timeout(pause, echo.read_u8()).await.is_err());
    fs::remove_file(dir.join("unleased")).unwrap();
    assert_eq!(echo.read_u8().await.unwrap(), 1);

    runner.send(Signal::SIGSTOP);
    tokio::time::sleep(pause).await;
    let written = timeout(pause, echo.write_u8(2)).await;
    runner.send(Signal::SIGCONT);
    assert!(written.is_err());
    echo.write_u8(3).await.unwrap();
    assert_eq!(echo.read_u8().await.unwrap(), 3);

    echo.write_u8(4).await.unwrap();
    fs::write(dir.join("fenced"), "").unwrap();
    eventually("the pod is gone", async || runner.client.list().await.unwrap().is_empty()).await;
    assert!(echo.read_u8().await.is_err());
}

#[tokio::test]
async fn closing_ends_direct_reads_and_connects_without_the_runner() {
    let mut runner = Runner::new().await;
    runner.start(stateful(service("web", "exec nc -ll -p 80 -e cat"))).await;
    let direct = bocage_container::Direct::new(runner.client.clone(), "p".into());
    let mut echo = direct.connect(None, 80).await.unwrap();
    let read = tokio::spawn(async move { echo.read_u8().await });
    tokio::task::yield_now().await;

    runner.send(Signal::SIGSTOP);
    let (connected, ()) = tokio::join!(biased; direct.connect(None, 80), async { direct.close() });
    let read = read.await.unwrap();
    runner.send(Signal::SIGCONT);
    assert!(connected.is_err());
    assert_eq!(read.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
}
