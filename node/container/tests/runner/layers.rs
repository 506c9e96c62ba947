use std::io::Write;

use crate::harness::*;

#[tokio::test]
async fn layers_stack_as_the_image_specification_says() {
    let runner = Runner::new().await;
    let lower = Tar::new().file("t/gone", "").file("t/opaque/old", "").file("t/again/old", "").file("t/kept", "");
    let upper = Tar::new().file("t/.wh.gone", "").file("t/opaque/new", "").file("t/opaque/.wh..wh..opq", "");
    let mut upper = upper.file("t/.wh.again", "").file("/t/again/new", "");
    let bind_service = [&[1, 0, 0, 2, 0, 4][..], &[0; 14]].concat();
    upper.0.append_pax_extensions([("SCHILY.xattr.security.capability", &bind_service[..])]).unwrap();
    let upper = upper.entry(EntryType::Regular, "./own", 0o4750, 1_000, b"x").link(EntryType::Link, "hard", "/own");
    let (lower, mut upper) =
        (lower.finish().1, upper.entry(EntryType::Regular, "far", 0o644, 1 << 20, b"x").finish().1);
    // Without padding or trailer, as umoci writes it.
    upper.truncate(upper.len() - 1_024 - 511);
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&lower).unwrap();
    let mut app = service("web", SERVE);
    for (bytes, compression, length) in [
        (gzip.finish().unwrap(), Compression::Gzip, lower.len()),
        (zstd::encode_all(&upper[..], 1).unwrap(), Compression::Zstd, upper.len()),
    ] {
        let layer = describe(&bytes, compression, length);
        runner.client.import_layer(OWNER, &layer, &bytes[..]).await.unwrap();
        app.image.layers.push(layer);
    }
    let stored = host(&format!("find '{}' -name own", runner.dir.display()));
    assert_eq!(rustix::fs::getxattr(stored, "security.capability", &mut [0_u8; 24]), Ok(20));
    app.image.layers.push(BASE.0.clone());
    runner.start(launch("p", [app])).await;
    assert_eq!(runner.sh("p", "find t ! -type d | sort | xargs").await, "t/again/new t/kept t/opaque/new");
    assert_eq!(runner.sh("p", "stat -c '%u %a %h %Y' hard far").await, "1000 4750 2 1000\n65534 644 1 1000");
    assert_eq!(runner.sh("p", "rm -r t && mkdir t && ls -A t | wc -l").await, "0");
}

#[tokio::test]
async fn an_image_may_have_127_layers() {
    let (runner, mut app) = (Runner::new().await, service("web", SERVE));
    for number in 1..bocage_workload::LAYERS_MAX {
        let tar = Tar::new().file(&format!("n/{number}"), "").file("top", number.to_string());
        app.image.layers.push(runner.import(tar).await);
    }
    runner.start(launch("p", [app])).await;
    assert_eq!(runner.sh("p", "ls n | wc -l; cat top").await, "126\n126");
}

#[tokio::test]
async fn bad_layers_are_named_and_leave_nothing() {
    let (runner, outside) = (Runner::new().await, tempfile::tempdir().unwrap());
    let link = || Tar::new().link(EntryType::Symlink, "link", outside.path().to_str().unwrap());
    let (good, bytes) = Tar::new().file("big", [0; 9_000]).finish();
    let implied = (0..40).fold(Tar::new(), |tar, it| tar.file(&format!("{it}/{}f", "d/".repeat(40)), ""));
    for ((layer, bytes), expected) in [
        (Tar::new().file("a/../../out", "").finish(), "\"a/../../out\": it escapes"),
        (link().file("link/out", "").finish(), "\"link/out\": it escapes"),
        (link().link(EntryType::Link, "hard", "link/out").finish(), "\"hard\": it escapes"),
        (Tar::new().link(EntryType::Link, "hard", "../boot").finish(), "\"hard\": it escapes"),
        (Tar::new().entry(EntryType::GNULongName, "n", 0, 0, &vec![b'a'; 2 << 20]).finish(), "header exceeds"),
        (implied.finish(), "too many files"),
        ((Layer { unpacked_bytes: 2_000, ..good.clone() }, bytes.clone()), "more than its declared size"),
        ((Layer { unpacked_bytes: u64::MAX, ..good.clone() }, bytes.clone()), "MiB free"),
        ((good.clone(), vec![1; bytes.len()]), "has the digest"),
        ((good.clone(), bytes[..600].into()), "size is not"),
        ((good, vec![0; 4 << 20]), "size is not"),
    ] {
        let error = runner.client.import_layer(OWNER, &layer, &bytes[..]).await.unwrap_err();
        assert_has(&error.message, &[expected, layer.digest.hex()]);
        assert_eq!(runner.client.missing_layers(OWNER, &[layer]).await.unwrap().len(), 1);
    }
    assert_eq!(outside.path().read_dir().unwrap().chain(runner.dir.join("runner/tmp").read_dir().unwrap()).count(), 0);
}

#[tokio::test]
async fn the_cache_is_per_owner_and_keeps_what_is_listed_used_or_recent() {
    let runner = Runner::new().await;
    runner.start(web("p", SERVE)).await;
    let (listed, stale) = (runner.import(Tar::new().file("a", "")).await, runner.import(Tar::new()).await);
    host(&format!("touch -d yesterday '{}'/runner/layers-v1/*/*", runner.dir.display()));
    let all = [stale, listed, BASE.0.clone(), runner.import(Tar::new().file("recent", "")).await];
    runner.client.retain_layers(vec![(OWNER.into(), all[1].digest.clone())]).await.unwrap();
    assert_eq!(runner.client.missing_layers(OWNER, &all).await.unwrap(), [all[0].digest.clone()]);
    assert_eq!(runner.client.missing_layers("other", &all).await.unwrap().len(), 4);
    let foreign = runner.client.start(Launch { owner: "other".into(), ..web("q", SERVE) }).await;
    assert_has(&foreign.unwrap_err().message, &["not been imported"]);
}
