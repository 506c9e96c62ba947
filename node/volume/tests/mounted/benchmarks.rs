//! Measurements. Run each on its own: `cargo test -p bocage-volume --test mounted NAME -- --ignored --nocapture`.
use std::{
    fs::{self, File},
    io::Write,
    os::unix::fs::FileExt,
    path::Path,
    time::{Duration, Instant},
};

use bocage_volume::{Replay, Source};
use tokio::net::{UnixListener, UnixStream};

use crate::{
    cluster::{Cluster, GROUP, MIB, noise, pipe, shell, until, write_synced},
    databases::Postgres,
    history::{HOUR, moment},
};

#[test]
#[ignore = "benchmark; needs 11 GiB of disk"]
fn memory_at_1_and_10_gib() {
    let mut cluster = Cluster::new(1, 11 << 30);
    let ((_old, data), piece, start) = (cluster.attach(0, 1), noise(1, MIB), Instant::now());
    for gib in 1..=10 {
        let mut file = File::create(data.join(gib.to_string())).unwrap();
        (0..1024).for_each(|_| file.write_all(&piece).unwrap());
        file.sync_all().unwrap();
        let memory = shell(&data, "grep -E 'VmHWM|RssAnon' /proc/$PPID/status | xargs");
        println!("{gib} GiB after {:.0?}: {memory}", start.elapsed());
    }
    assert_eq!(cluster.status(0).volumes[0].used, 10 << 30);
    cluster.kill(0);
    let start = Instant::now();
    cluster.start(0);
    let (_new, data) = cluster.attach(0, 1);
    write_synced(data.join("next"), b"commit").unwrap();
    println!("restart to next commit: {:.1?}", start.elapsed());
}

#[test]
#[ignore = "benchmark; needs 7 GiB of disk"]
fn history_and_streams_of_1_gib() {
    let cluster = Cluster::new(1, 2 << 30);
    let (client, (_writer, data), piece) = (cluster.client(0), cluster.attach(0, 1), noise(1, MIB));
    let measure = |what: &str, work: &dyn Fn()| {
        let start = Instant::now();
        work();
        println!("{what}: {:.1?}, {}", start.elapsed(), shell(Path::new("/"), "grep VmHWM /proc/$PPID/status | xargs"));
    };
    let write = || {
        let mut file = File::create(data.join("file")).unwrap();
        (0..1024).for_each(|_| file.write_all(&piece).unwrap());
        file.sync_all().unwrap();
    };
    measure("write", &write);
    write_synced(data.join("file"), b"").unwrap();
    cluster.keep_history(HOUR);
    measure("write with history", &write);
    let (scratch, base) = (cluster.directory.path(), cluster.directory.path().join("base"));
    measure("base", &|| {
        let mut stream =
            tokio::io::BufReader::with_capacity(1 << 20, cluster.run(client.base(GROUP, Source::Now)).unwrap().1);
        let mut file = tokio::fs::File::from_std(File::create(&base).unwrap());
        assert!(cluster.run(tokio::io::copy_buf(&mut stream, &mut file)).unwrap() > 1 << 30);
    });
    measure("extract", &|| {
        let replay = Replay::open(File::open(&base).unwrap(), None, scratch).unwrap();
        replay.extract("data", &[], &scratch.join("files")).unwrap();
    });
    shell(scratch, "rm base files/file");
    measure("restore to a time", &|| {
        cluster.runtime.block_on(client.restore_at(GROUP, moment(), None)).unwrap();
    });
}

#[test]
#[ignore = "benchmark"]
fn cached_reads_and_small_files_against_native() {
    let cluster = Cluster::new(3, 256 * MIB);
    let (_attachment, data) = cluster.attach(0, 1);
    for (name, root) in [("native", cluster.directory.path()), ("volume", &data)] {
        let (path, contents, mut page) = (root.join("file"), noise(1, 32 * MIB), [0; 8192]);
        write_synced(&path, &contents).unwrap();
        assert!(fs::read(&path).unwrap() == contents);
        let (file, start) = (File::open(path).unwrap(), Instant::now());
        (0..500_000).for_each(|index| file.read_exact_at(&mut page, index * 7919 % 4096 * 8192).unwrap());
        println!("{name}: {:.0} cached reads of 8 KiB per second", 500_000.0 / start.elapsed().as_secs_f64());
        let start = Instant::now();
        (0..3000).for_each(|index| fs::write(root.join(index.to_string()), &contents[..20_000]).unwrap());
        file.sync_all().unwrap();
        println!("{name}: 3,000 files of 20 kB in {:.1?}", start.elapsed());
    }
}

#[test]
#[ignore = "benchmark"]
fn pgbench_against_synchronous_replication() {
    // Timers round up to the next millisecond, so this gives a round trip of about 10 ms.
    const DELAY: Duration = Duration::from_millis(4);
    let prepare = |data: &Path| {
        Postgres::create(data);
        let postgres = Postgres::start(data);
        postgres.run("pgbench -i -s 8");
        postgres.run("psql -c checkpoint");
        postgres
    };
    let measure =
        |name: &str, postgres: &Postgres| println!("{name}: {}", postgres.run("pgbench -c 8 -T 10 | grep tps"));
    let cluster = Cluster::with_delay(3, 2 << 30, DELAY);
    let (_attachment, data) = cluster.attach(0, 1);
    measure("volume", &prepare(&data));

    let work = cluster.directory.path();
    shell(work, "install -d -o postgres -m 700 primary first second");
    let primary = prepare(&work.join("primary"));
    let (listener, target) = (
        cluster.run(async { UnixListener::bind(work.join(".s.PGSQL.5432")).unwrap() }),
        primary.sockets.path().join(".s.PGSQL.5432"),
    );
    shell(work, "chown postgres .s.PGSQL.5432");
    cluster.runtime.spawn(async move {
        while let Ok((standby, _)) = listener.accept().await
            && let Ok(primary) = UnixStream::connect(&target).await
        {
            tokio::spawn(pipe(standby, primary, DELAY, || false));
        }
    });
    let _standbys = ["first", "second"].map(|name| {
        primary.run(&format!("pg_basebackup -R -c fast -h {0} -D {0}/{name}", work.display()));
        Postgres::start(&work.join(name))
    });
    primary.run(r#"psql -c "alter system set synchronous_standby_names = 'ANY 1 (*)'" -c 'select pg_reload_conf()'"#);
    until(|| primary.run("psql -Atc 'select sync_state from pg_stat_replication'") == "quorum\nquorum");
    measure("synchronous replication", &primary);
}

#[test]
#[ignore = "benchmark"]
fn processor_time_of_an_idle_group() {
    let cluster = Cluster::new(3, MIB);
    let (attachment, _) = cluster.attach(0, 1);
    let used = || Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime)).unwrap();
    let before = used();
    std::thread::sleep(Duration::from_secs(8));
    println!("{:.1?} per replica and second", used().saturating_sub(before) / 24);
    assert!(attachment.is_leased());
}

#[test]
#[ignore = "benchmark"]
fn commit_latency_in_log_versions_3_and_4() {
    for (delay, bytes, rounds) in [(0, 4096, 4000), (0, 256 << 10, 500), (5, 4096, 500)] {
        // Each group needs a thread of its own for its mount namespace. They take turns, so both meet the same load.
        let turn = std::sync::Barrier::new(2);
        let measure = |is_guarded: bool| {
            let cluster = Cluster::with_delay(3, 64 * MIB, Duration::from_millis(delay));
            let cluster = if is_guarded { cluster.guarded() } else { cluster };
            let ((_writer, data), block, mut times) = (cluster.attach(0, 1), noise(1, bytes), Vec::new());
            let file = File::create(data.join("file")).unwrap();
            for round in 0..2 * rounds {
                turn.wait();
                if (round / 10 % 2 == 0) == is_guarded {
                    let start = Instant::now();
                    file.write_all_at(&block, 0).and_then(|()| file.sync_data()).unwrap();
                    times.push(start.elapsed());
                }
            }
            times.sort_unstable();
            (cluster.condition(0).log_version, times[rounds / 2], times[rounds * 99 / 100])
        };
        let both = std::thread::scope(|scope| {
            [false, true].map(|it| scope.spawn(move || measure(it))).map(|it| it.join().unwrap())
        });
        assert_eq!(both.map(|it| it.0), [3, 4]);
        println!("{bytes} bytes at {delay} ms each way: version, median and 99th percentile: {both:.3?}");
    }
}
