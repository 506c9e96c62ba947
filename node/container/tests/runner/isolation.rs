use crate::harness::*;

/// Reads a limit from inside, on either version of cgroups.
fn limit(v1: &str, v2: &str) -> String {
    format!("cat /sys/fs/cgroup/{v1} /sys/fs/cgroup/{v2} 2>/dev/null")
}

#[tokio::test]
async fn a_container_is_unprivileged_and_sees_nothing_else() {
    let runner = Runner::new().await;
    tokio::join!(runner.start(web("p", SERVE)), runner.start(web("q", SERVE)));
    let base = async |pod| runner.sh(pod, "awk '{print $2}' /proc/1/uid_map").await.parse::<u32>().unwrap();
    let (p, q) = (base("p").await, base("q").await);
    assert!(p.min(q) > 65_536 && p.abs_diff(q) >= 65_536);
    for process in ["1", "self"] {
        let status = runner.sh("p", &format!("cat /proc/{process}/status")).await;
        assert_has(&status, &["NoNewPrivs:\t1", "Seccomp:\t2", "CapEff:\t00000000a80425fb"]);
    }
    assert_has(&runner.sh("p", "unshare -U true").await, &["not permitted"]);
    assert_has(&runner.sh("p", &format!("ls '{}'", runner.dir.display())).await, &["No such file"]);
    assert_has(&runner.sh("p", "cat /proc/mounts").await, &["/proc/sys proc ro", "/sys sysfs ro", "/sys/firmware"]);
    assert_eq!(runner.sh("p", "ls /proc/self/fd | xargs; ps | grep -c 'bocag[e]'").await, "0 1 2 3\n0");
}

#[tokio::test]
async fn greedy_services_hurt_only_themselves() {
    let runner = Runner::new().await;
    runner.start(web("neighbour", SERVE)).await;
    let mut greedy = web("p", SERVE);
    greedy.app.scratch_bytes = 8 << 20;
    let limits = &mut greedy.app.services[0].limits;
    (limits.memory_bytes, limits.pids, limits.cpu_millis_max) = (32 << 20, 32, Some(900));
    runner.start(greedy.clone()).await;
    assert!(runner.sh("p", &limit("cpu/cpu.cfs_quota_us", "cpu.max")).await.starts_with("90000"));

    assert!(runner.sh("p", "echo $(($(stat -fc %b*%S /)))").await.parse::<u64>().unwrap() <= 8 << 20);
    assert_has(&runner.sh("p", "dd if=/dev/zero of=/big bs=1M count=16; rm /big").await, &["No space left"]);
    assert_has(&runner.sh("p", "for i in $(seq 2000); do : >/tmp/$i; done").await, &["No space left"]);
    let device = runner.sh("p", "grep -om1 'loop[0-9]*' /proc/mounts").await;
    let queue = format!("cd /sys/block/{device}/queue; echo $(cat nr_requests max_sectors_kb)");
    eventually("the scratch space has a short queue", async || host(&queue).trim() == "4 64").await;

    let in_force = format!("[ $({}) = {} ]", limit("memory/memory.limit_in_bytes", "memory.max"), 32 << 20);
    let hog = format!("{in_force} && dd if=/dev/zero of=/dev/null bs=64M count=1");
    runner.sh("p", &hog).await;
    runner.expect_log("p", "a process ran out of memory").await;

    assert_eq!(runner.sh("p", &limit("pids/pids.max", "pids.max")).await, "32");
    assert_has(&runner.sh("p", "for i in $(seq 64); do sleep 60 & done").await, &["can't fork"]);

    greedy.app.services[0].command = Some(sh(&hog));
    let error = runner.client.start(Launch { pod: "hog".into(), ..greedy }).await.unwrap_err();
    assert_has(&error.message, &["out of memory", "32 MiB", "Raise"]);

    runner.sh("neighbour", "echo unharmed >/www/index.html").await;
    assert_eq!(runner.get("neighbour").await, "unharmed");
}

/// On cgroup v2 this stalls unless the loop device uses direct I/O.
#[tokio::test]
#[ignore = "writes 256 MiB"]
async fn a_service_can_write_more_than_its_memory() {
    let (runner, mut app) = (Runner::new().await, service("web", SERVE));
    app.limits.memory_bytes = 32 << 20;
    runner.start(launch("p", [app])).await;
    assert_has(&runner.sh("p", "dd if=/dev/zero of=/big bs=1M count=256").await, &["256+0 records out"]);
}
