//! The options for processes, memory and networks.

use crate::harness::*;

#[tokio::test]
async fn variables_hosts_and_limits_apply() {
    let runner = Runner::new().await;
    assert!(runner.client.features().await.unwrap().options);
    let own = json!({
        "extra_hosts": [["other.test", "192.0.2.7"]],
        "ulimits": { "nofile": [100, 200], "core": [9, 9], "memlock": [u64::MAX, u64::MAX] },
    });
    runner.start_with(web("p", SERVE), json!({ "omit_port": true, "services": { "web": own } })).await;
    let script = "echo [$PORT] $(ulimit -Sn; ulimit -Hn; ulimit -Hc; grep other /etc/hosts)";
    assert_eq!(runner.sh("p", script).await, "[] 200 200 0 192.0.2.7 other.test");
    assert_eq!(runner.sh("p", "echo $(grep files /proc/1/limits)").await, "Max open files 100 200 files");
    runner.expect_log("p", "ulimit core is capped").await;
}

#[tokio::test]
async fn sysctls_apply_to_their_service_only() {
    let runner = Runner::new().await;
    let options = |sysctls| json!({ "services": { "web": { "sysctls": sysctls } } });
    let sysctls = json!({ "net.ipv4.tcp_keepalive_time": "77", "kernel.msgmni": "78", "net.ipv4.tcp_wmem": "1 2 3" });
    runner.start_with(launch("p", [service("web", SERVE), service("db", IDLE)]), options(sysctls)).await;
    let read = "cat /proc/sys/net/ipv4/tcp_keepalive_time";
    assert_eq!([runner.sh("p", read).await, runner.sh("p/db", read).await], ["77", &host(read)]);
    runner.expect_log("p", "ignoring the sysctl net.ipv4.tcp_wmem").await;
    // Older kernels do not allow it.
    if runner.sh("p", "cat /proc/sys/kernel/msgmni").await != "78" {
        runner.expect_log("p", "ignoring the sysctl kernel.msgmni").await;
    }
    for (name, expected) in [("net.ipv4.ip_forward", "kernel rejects"), ("vm.no_such_key", "whole node")] {
        let error = runner.client.launch(spec(web("q", SERVE), options(json!({ name: "x" })))).await.unwrap_err();
        assert_has(&error.message, &["\"web\"", name, expected]);
    }
}

#[tokio::test]
async fn init_reaps_orphans_and_forwards_signals() {
    let runner = Runner::new().await;
    let app = Service { read_only: true, user: Some("app".into()), ..service("app", IDLE) };
    runner.start_with(launch("p", [app]), json!({ "services": { "app": { "init": true } } })).await;
    runner.sh("p", "usleep 100000 &").await;
    eventually("it is reaped", async || runner.sh("p", "ps -o ppid | grep -cx ' *1'").await == "1").await;
    runner.sh("p", "kill 1").await;
    runner.expect_log("p", "status 143").await;
    assert!(runner.client.report().await.unwrap()[0].without_init.is_empty());
}

#[tokio::test]
async fn a_missing_init_program_is_reported() {
    let runner = Runner::without("tini-static docker-init catatonit").await;
    runner.start_with(web("p", SERVE), json!({ "services": { "web": { "init": true } } })).await;
    assert_eq!(runner.client.report().await.unwrap()[0].without_init, ["web".to_owned()].into());
    assert!(runner.client.services("p").await.unwrap()[0].lacks_init);
}

#[tokio::test]
async fn a_service_joins_anothers_network() {
    let runner = Runner::new().await;
    let on_back = |name| Service { networks: vec!["back".into()], ..service(name, IDLE) };
    let launch = launch("p", [service("web", SERVE), on_back("vpn"), on_back("db")]);
    runner.start_with(launch, json!({ "services": { "web": { "network_of": "vpn" } } })).await;
    assert_eq!([runner.get("p").await, runner.sh("p/vpn", "wget -qO- localhost").await], ["hello"; 2]);
    assert_eq!(runner.sh("p/db", "httpd -h /www; wget -qO- vpn web").await, "hellohello");
    assert_eq!(runner.sh("p/web", "wget -qO- db").await, "hello");
}

#[tokio::test]
async fn each_service_may_use_the_whole_pool_but_not_all_at_once() {
    let runner = Runner::new().await;
    let mut launch = launch("p", [service("a", IDLE), service("b", IDLE), service("own", IDLE)]);
    for service in &mut launch.app.services {
        service.limits.memory_bytes = 32 << 20;
    }
    let pooled = json!({ "pools_memory": true });
    runner.start_with(launch, json!({ "services": { "a": pooled, "b": pooled } })).await;
    let hog = "dd if=/dev/zero of=/dev/null bs=40M count=1";
    assert_has(&runner.sh("p/a", hog).await, &["1+0 records out"]);
    assert_has(&runner.sh("p/b", "dd if=/dev/zero of=/dev/shm/held bs=1M count=36").await, &["36+0 records out"]);
    runner.sh("p/a", hog).await;
    runner.sh("p/own", hog).await;
    runner.expect_log("p", "64 MiB and was killed. Raise x-bocage.memory").await;
    runner.expect_log("p", "32 MiB and was killed. Raise its").await;
    let report = runner.client.report().await.unwrap().remove(0);
    assert_eq!(report.out_of_memory["a"].limit_bytes, 64 << 20);
    assert!(report.status.services[1].memory_bytes >= 36 << 20);

    let record = std::fs::read(runner.dir.join("runner/cgroups-v1.json")).unwrap();
    let record: serde_json::Value = serde_json::from_slice(&record).unwrap();
    let pool = |parent: &serde_json::Value| {
        format!("{}/{}0-pool", parent.as_str().unwrap(), record["prefix"].as_str().unwrap())
    };
    let exists = || record["parents"].as_array().unwrap().iter().any(|it| std::fs::exists(pool(it)).unwrap());
    assert!(exists());
    runner.client.stop("p").await.unwrap();
    assert!(!exists());
}

/// The kernel counts inotify instances and watches against the owner of the user namespace.
#[tokio::test]
async fn a_pod_has_its_own_inotify_limits() {
    const NS_GET_OWNER_UID: libc::Ioctl = 0xB704;
    let runner = Runner::new().await;
    runner.start(launch("p", [service("app", IDLE)])).await;
    let base = runner.sh("p", "awk '{print $2}' /proc/1/uid_map").await;
    let namespace = std::fs::File::open(format!("/proc/{}/ns/user", host(&format!("pgrep -o -u {base}")))).unwrap();
    let mut owner = 0_u32;
    // SAFETY: This request writes one `uid_t`.
    unsafe { libc::ioctl(std::os::fd::AsRawFd::as_raw_fd(&namespace), NS_GET_OWNER_UID, &raw mut owner) };
    if rustix::thread::capabilities(None).unwrap().effective.contains(rustix::thread::CapabilitySet::SYS_RESOURCE) {
        assert_eq!(owner.to_string(), base);
    } else {
        let quarters = host("awk '{print int($1 / 4)}' /proc/sys/fs/inotify/max_user_*");
        assert_eq!(runner.sh("p", "cat /proc/sys/user/max_inotify_*").await, quarters);
    }
}

#[tokio::test]
async fn errors_do_not_quote_resolved_secrets() {
    let runner = Runner::new().await;
    for command in [vec!["serve --password hun\"ter2".into()], sh("echo --password 'hun\"ter2'; exit 1")] {
        let app = Service { command: Some(command), restart: Restart::Never, ..service("web", "") };
        let mut spec = PodSpec::from(launch("p", [app]));
        spec.redacted = vec!["hun\"ter2".into()];
        let error = runner.client.launch(spec).await.unwrap_err().message;
        assert!(error.contains("--password ***") && !error.contains("ter2"), "{error}");
    }
}
