//! The content and owners of mounts.

use crate::harness::*;
use crate::volumes::stateful;

fn as_app(name: &str, mounts: impl Into<Vec<Mount>>) -> Service {
    Service { user: Some("app".into()), mounts: mounts.into(), ..service(name, IDLE) }
}

fn volume(target: &str) -> Mount {
    mount(MountSource::Volume("data".into()), target)
}

#[tokio::test]
async fn a_seed_fills_a_volume_once_and_keeps_its_owners_only_for_root() {
    let runner = Runner::new().await;
    let seed = Tar::new().entry(EntryType::Directory, "data", 0o700, 999, b"");
    let seed = runner.import(seed.entry(EntryType::Regular, "data/row", 0o600, 999, b"seed")).await;
    for (user, expected) in [("app", "1000 700 1000 600 seed"), ("root", "999 700 999 600 seed")] {
        let app = Service { user: Some(user.into()), ..service("web", SERVE) };
        let launch = Launch { volumes: Some(user.into()), ..stateful(app) };
        runner.start_with(launch.clone(), json!({ "seeds": { "data": seed } })).await;
        assert_eq!(runner.sh("p", "cd /data; echo $(stat -c '%u %a' . row; cat row); echo mine >row").await, expected);
        runner.client.stop("p").await.unwrap();
        runner.start_with(launch, json!({ "seeds": { "data": seed } })).await;
        assert_eq!(runner.sh("p", "cat /data/row").await, "mine");
        runner.client.stop("p").await.unwrap();
    }
    let link = runner.import(Tar::new().file("real/a", "").link(EntryType::Symlink, "data", "real")).await;
    let started =
        runner.client.launch(spec(stateful(service("web", SERVE)), json!({ "seeds": { "data": link } }))).await;
    assert_has(&started.unwrap_err().message, &["seed is not a directory"]);
}

#[tokio::test]
async fn a_rootless_runner_seeds_volumes() {
    for subids in ["nobody:200000:65536\n", ""] {
        let runner = Runner::with("", Some(subids)).await;
        let seed = runner.import(Tar::new().entry(EntryType::Regular, "data/a/row", 0o600, 999, b"seed")).await;
        let own = json!({ "init": true, "mounts": { "/data": { "subpath": "a" }, "/new": { "subpath": "b" } } });
        let options = json!({ "seeds": { "data": seed }, "services": { "app": own } });
        runner.start_with(stateful(as_app("app", [volume("/new")])), options).await;
        assert_eq!(runner.sh("p", "mv /data/row /new; cat /new/row").await, "seed");
    }
}

#[tokio::test]
async fn a_volume_without_the_images_files_is_writable_after_root_drops_privileges() {
    let (runner, mut app) = (Runner::new().await, service("web", SERVE));
    app.image.layers.push(runner.import(Tar::new().file("data/image", "")).await);
    runner.start_with(stateful(app), json!({ "no_copy": ["data"] })).await;
    assert_eq!(runner.sh("p", "su app -c 'touch /data/mine'; ls /data").await, "mine");
}

#[tokio::test]
async fn a_shared_volume_belongs_to_its_writer() {
    let runner = Runner::new().await;
    let mut launch = stateful(as_app("writer", []));
    let mounts = vec![Mount { read_only: true, ..volume("/www") }];
    launch.app.services.insert(0, Service { mounts, healthcheck: Some(http("/")), ..service("reader", SERVE) });
    runner.start(launch).await;
    assert_eq!(runner.sh("p/writer", "touch /data/new; echo ! >>/data/index.html").await, "");
    assert_eq!(runner.sh("p/reader", "cat /www/index.html").await, "hello!");
}

#[tokio::test]
async fn a_subpath_stays_within_its_volume() {
    let runner = Runner::new().await;
    let launch = stateful(as_app("app", [volume("/part")]));
    let at =
        |path| spec(launch.clone(), json!({ "services": { "app": { "mounts": { "/part": { "subpath": path } } } } }));
    runner.client.launch(at("./a/b/")).await.unwrap();
    let script = format!("echo x >/part/f; cd /data; ln -s a/b in; ln -s .. up; ln -s '{}' out", runner.dir.display());
    assert_eq!(runner.sh("p", &script).await, "");
    runner.client.stop("p").await.unwrap();
    for path in ["up", "out/new", "a/b/f/new"] {
        assert_has(&runner.client.launch(at(path)).await.unwrap_err().message, &[path, "within its source"]);
    }
    assert!(!runner.dir.join("new").exists());
    let repair = Exec { command: sh("rm /data/up"), ..Exec::default() };
    assert_eq!(finish(&mut runner.client.launch_rescue(at("up"), repair).await.unwrap()).await.0, 0);
    runner.client.launch(at("in/f")).await.unwrap();
    assert_eq!(runner.sh("p", "echo y >>/part; cat /data/a/b/f").await, "x\ny");
}

#[tokio::test]
async fn writable_files_belong_to_their_user_and_can_be_shared() {
    for subids in [None, Some("nobody:200000:65536\n")] {
        let runner = Runner::with("", subids).await;
        let tree = MountSource::Files(runner.import(Tar::new().file("data/sub/a", "1")).await);
        let file = MountSource::Files(runner.import(Tar::new().file("data", "1")).await);
        let mounts = vec![Mount { read_only: true, ..mount(tree.clone(), "/sub") }, mount(tree.clone(), "/own")];
        let services =
            [Service { mounts, ..service("web", SERVE) }, as_app("app", [mount(tree, "/src"), mount(file, "/one")])];
        let options = json!({ "services": {
            "web": { "mounts": { "/sub": { "share": "src", "subpath": "sub" } } },
            "app": { "mounts": { "/src": { "share": "src" } } },
        } });
        runner.start_with(launch("p", services), options).await;
        assert_eq!(runner.sh("p/app", "echo 2 | tee -a /src/sub/a /src/sub/b /one").await, "2");
        assert_eq!(runner.sh("p/web", "cat /sub/* /own/sub/*").await, "12\n2\n1");
    }
}

#[tokio::test]
async fn secrets_and_files_get_their_modes_and_owners() {
    let runner = Runner::new().await;
    let file = MountSource::Files(runner.import(Tar::new().file("data", "")).await);
    let secret = |target| mount(MountSource::Secret("KEY".into()), target);
    let app = as_app("app", [secret("/a"), secret("/b"), secret("/c"), Mount { read_only: true, ..mount(file, "/d") }]);
    let mounts = json!({ "/b": { "mode": 0o400 }, "/c": { "uid": 5 }, "/d": { "mode": 0o440, "gid": 7 } });
    let launch = Launch { secrets: vec![("KEY".into(), Vec::new())], ..launch("p", [app]) };
    runner.start_with(launch, json!({ "services": { "app": { "mounts": mounts } } })).await;
    assert_eq!(runner.sh("p", "stat -c %u:%g:%a /? | xargs").await, "0:0:644 1000:1000:400 5:0:644 0:7:440");
}

#[tokio::test]
async fn the_user_of_an_s6_overlay_image_owns_run() {
    let runner = Runner::new().await;
    let s6 = runner.import(Tar::new().file("package/admin/s6-overlay/a", "").file("run/a", "")).await;
    let mut services = [as_app("plain", []), as_app("tmpfs", [mount(MountSource::Tmpfs, "/run")])];
    for service in &mut services {
        service.image.layers.push(s6.clone());
    }
    runner.start(launch("p", services)).await;
    for target in ["p/plain", "p/tmpfs"] {
        assert_eq!(runner.sh(target, "mkdir /run/s6; stat -c %u /run").await, "1000");
    }
}

#[tokio::test]
async fn much_data_outside_volumes_is_reported_with_its_directory() {
    let runner = Runner::new().await;
    let files = MountSource::Files(runner.import(Tar::new().file("data/a", "")).await);
    let mut launch = stateful(service("kept", IDLE));
    launch.app.services.extend([service("db", IDLE), as_app("app", [mount(files, "/src")])]);
    runner.start(launch).await;
    for (name, paths) in [("kept", "/data /tmp /var/log"), ("db", "/var/db/a /var/db/b"), ("app", "/src/uploads")] {
        let script = format!("for path in {paths}; do mkdir -p $path; fallocate -l {} $path/f; done", 33 << 20);
        assert_eq!(runner.sh(&format!("p/{name}"), &script).await, "");
    }
    eventually("it is measured", async || {
        let all = runner.client.services("p").await.unwrap().into_iter();
        let seen = all.filter_map(|it| it.outside_volumes).map(|it| (it.bytes >> 20, it.directory.unwrap()));
        seen.eq([(66, "/var/db".into()), (33, "/src".into())])
    })
    .await;
}
