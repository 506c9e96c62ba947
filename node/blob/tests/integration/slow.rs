//! Full sizes and real timeouts.

use std::io::Read;
use std::time::{Duration, Instant};

use bocage_blob::{Builder, Error, Tree, pull, serve};
use tokio::io::{self, AsyncReadExt};

use crate::common::{MIB, OWNER, assert_intact, copy, endless_noise, import, store};

fn report(what: &str, started: Instant) {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find(|line| line.starts_with("VmHWM")).unwrap_or_default();
    println!("{what} after {:.1?}, {peak}", started.elapsed());
}

#[tokio::test]
#[ignore = "writes 4 GiB"]
async fn two_gibibytes_move() {
    let ((_from, from), (_to, to), started) = (store(), store(), Instant::now());
    copy(&from, &to, import(&from, &[(1, 1)]), u64::MAX).await.1.unwrap();
    report("warmed up", started);
    let mut writer = from.writer(OWNER);
    writer.add("layer", endless_noise(1).take(2 << 30)).unwrap();
    let tree = writer.finish().unwrap();
    report("written", started);
    assert!(matches!(copy(&from, &to, tree.root(), tree.size_bytes()).await, (Ok(()), Ok(()))));
    report("copied", started);
    assert_eq!(std::io::copy(&mut to.reader(&tree, "layer").unwrap(), &mut std::io::sink()).unwrap(), 2 << 30);
}

#[test]
#[ignore = "builds a 32 MiB manifest"]
fn a_manifest_holds_200_000_files_and_then_reports_its_limit() {
    let mut builder = Builder::new(OWNER);
    let error = (0..300_000).find_map(|number| builder.add_bytes(&format!("{number:0125}"), "x".into()).err());
    assert!(error.unwrap().to_string().contains("fewer"));
    assert!(Tree::decode(&builder.finish().tree().encode()).unwrap().files().len() >= 200_000);
}

#[tokio::test]
#[ignore = "takes 40 s"]
async fn silence_times_out_but_a_slow_path_does_not() {
    let ((_from, from), (_to, to)) = (store(), store());
    let root = import(&from, &[(1, 40_000)]);
    let [(mute_puller, _a), (mute_server, _b), (near, relay_near), (far, relay_far)] = [MIB; 4].map(io::duplex);
    let ((mut replies, mut to_server), (mut requests, mut to_puller)) = (io::split(relay_near), io::split(relay_far));
    tokio::spawn(async move { io::copy(&mut requests, &mut to_server).await });
    tokio::spawn(async move {
        while io::copy(&mut (&mut replies).take(1000), &mut to_puller).await.is_ok_and(|count| count > 0) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    let results = tokio::join!(
        serve(&from, root, mute_puller, |_| ()),
        pull(&to, root, u64::MAX, mute_server),
        serve(&from, root, near, |_| ()),
        pull(&to, root, u64::MAX, far),
    );
    assert!(matches!(results, (Err(Error::Stalled), Err(Error::Stalled), Ok(()), Ok(()))), "{results:?}");
    assert_intact(&to, root);
}
