use std::fs;

use crate::harness::*;
use crate::volumes::stateful;

fn broken() -> Launch {
    stateful(service("web", "touch /data/ran; exit 1"))
}

fn command(script: &str) -> Exec {
    Exec { command: sh(script), ..Exec::default() }
}

#[tokio::test]
async fn a_rescue_command_has_the_volumes_to_itself() {
    let runner = Runner::new().await;
    let mut session = runner.client.rescue(broken(), command("cat >/data/note; exit 4")).await.unwrap();
    assert_has(&runner.client.rescue(broken(), command("true")).await.unwrap_err().message, &["already has"]);
    Frame::Stdin(b"kept".into()).write(&mut session).await.unwrap();
    Frame::CloseStdin.write(&mut session).await.unwrap();
    assert_eq!(finish(&mut session).await.0, 4);
    assert_eq!(fs::read_to_string(runner.dir.join("volumes/key/events")).unwrap(), "seeded\ndetached\n");

    let exec = command("echo /data/* $(cat /data/note) $(stty size) $(id -un)");
    let exec = Exec { tty: Some((80, 24)), user: Some("app".into()), ..exec };
    let mut session = runner.client.rescue(broken(), exec).await.unwrap();
    assert_eq!(finish(&mut session).await.1, "/data/note kept 24 80 app\r\n");
}

#[tokio::test]
async fn a_rescue_pod_ends_with_its_session() {
    let runner = Runner::new().await;
    let missing = Exec { command: vec!["nope".into()], ..Exec::default() };
    assert_has(&runner.client.rescue(broken(), missing).await.unwrap_err().message, &["not in the image"]);
    drop(runner.client.rescue(broken(), command(IDLE)).await.unwrap());
    eventually("the pod is gone", async || runner.client.list().await.unwrap().is_empty()).await;

    let mut session = runner.client.rescue(broken(), command(IDLE)).await.unwrap();
    fs::write(runner.dir.join("volumes/key/fenced"), "").unwrap();
    assert!(Frame::read(&mut session).await.unwrap().is_none());
    assert!(runner.client.list().await.unwrap().is_empty());
}
