//! A pod's calls to its own hostnames. The test takes the daemon's place.

use crate::harness::*;

async fn start(outbound: Option<Vec<String>>) -> Runner {
    let runner = Runner::new().await;
    crate::network::surroundings().await;
    let mut spec =
        PodSpec::from(launch("p", [service("web", SERVE), Service { internal: true, ..service("db", IDLE) }]));
    spec.hostnames = ["app.localhost", "printer.test", "cdn.test"].map(Into::into).into();
    (spec.launch.app.outbound, spec.edge_ports) = (outbound, [80, 12_345].into());
    runner.client.launch(spec).await.unwrap();
    let client = runner.client.clone();
    tokio::spawn(async move {
        while let Ok(Some(mut stream)) = client.accept_hairpin("p").await {
            stream.write_all(b"own ").await.unwrap();
        }
    });
    runner
}

#[tokio::test]
async fn own_hostnames_lead_to_the_daemon_unless_they_are_served_elsewhere() {
    let runner = start(None).await;
    let script = "nc app.localhost 80; nc 127.0.0.1 12345; nc printer.test 443; nc cdn.test 587";
    assert_eq!(runner.sh("p", script).await, "own own own reached");
    assert!(!runner.sh("p/db", script).await.contains("own "));
}

#[tokio::test]
async fn own_hostnames_need_no_outbound_access_and_can_change() {
    let runner = start(Some(Vec::new())).await;
    assert_has(&runner.sh("p", "nc cdn.test 443; nc added.test 80").await, &["own nc: bad address"]);
    runner.client.set_hostnames("p", vec!["added.test".into()]).await.unwrap();
    assert_has(&runner.sh("p", "nc added.test 80; nc cdn.test 443").await, &["own nc: bad address"]);
}
