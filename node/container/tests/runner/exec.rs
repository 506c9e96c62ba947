use crate::harness::*;

#[tokio::test]
async fn a_session_carries_input_output_and_status() {
    let runner = Runner::new().await;
    runner.start(launch("p", [service("worker", IDLE)])).await;
    let exec = Exec { command: sh("cat; id -un >/dev/stderr; exit 5"), user: Some("app".into()), ..Exec::default() };
    let (mut reader, mut writer) = runner.client.exec("p", exec).await.unwrap().into_split();
    let (result, ()) = tokio::join!(finish(&mut reader), async {
        Frame::Stdin(vec![b'x'; 3 << 20]).write(&mut writer).await.unwrap();
        Frame::CloseStdin.write(&mut writer).await.unwrap();
    });
    assert_eq!((result.0, result.1.len(), &*result.2), (5, 3 << 20, "app\n"));
    assert_eq!(runner.sh("p", "sleep 600 & echo detached").await, "detached");
    for (service, command, expected) in [
        (None, vec!["nope".into()], "not in the image"),
        (None, vec![], "no valid program"),
        (Some("db".into()), sh("true"), "Choose one of: worker"),
    ] {
        let error = runner.client.exec("p", Exec { service, command, ..Exec::default() }).await.unwrap_err();
        assert_has(&error.message, &[expected]);
    }
}

#[tokio::test]
async fn a_terminal_has_a_size_and_can_be_resized() {
    let runner = Runner::new().await;
    runner.start(web("p", SERVE)).await;
    assert_eq!(finish(&mut session(&runner, "stty size", Some((80, 24))).await).await.1, "24 80\r\n");
    let mut shell = session(&runner, "read line; stty size; seq 20000", Some((80, 24))).await;
    Frame::Resize(100, 30).write(&mut shell).await.unwrap();
    Frame::Stdin(b"\n".into()).write(&mut shell).await.unwrap();
    assert_has(&finish(&mut shell).await.1, &["30 100", "\n20000"]);
}

#[tokio::test]
async fn leaving_or_an_oversized_frame_kills_the_command() {
    let runner = Runner::new().await;
    runner.start(web("p", SERVE)).await;
    let (mut left, mut broken) = (session(&runner, IDLE, None).await, session(&runner, IDLE, None).await);
    eventually("both run", async || runner.sh("p", "ps | grep -c 'slee[p]'").await == "2").await;
    // More than the pipe holds.
    Frame::Stdin(vec![0; 100_000]).write(&mut left).await.unwrap();
    drop(left);
    broken.write_all(&[0, 255, 255, 255, 255]).await.unwrap();
    eventually("both are gone", async || runner.sh("p", "ps | grep -c 'slee[p]'").await == "0").await;
}
