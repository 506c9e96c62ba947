//! Against real services. `garage`, `weed` and `python3` must be on `PATH`.
use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
};

use futures::{StreamExt, stream};
use tokio::io::AsyncRead;

use super::*;

const MIB: usize = 1 << 20;

struct Server {
    script: Child,
    variables: String,
    home: TempDir,
}

impl Server {
    fn start(name: &str) -> Self {
        let home = TempDir::new().unwrap();
        let mut command = Command::new(format!("{}/tests/{name}", env!("CARGO_MANIFEST_DIR")));
        let mut script = command.arg(home.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(script.stdout.take().unwrap()).lines().map(Result::unwrap);
        let variables = lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join(" ");
        assert!(!variables.is_empty(), "{name} did not start");
        Self { script, variables, home }
    }

    fn connect(&self, url: &str, variables: &str) -> Repository {
        connect(url, &format!("{} {variables}", self.variables))
    }

    fn administer(&self, command: &str) {
        let output = Command::new("sh").args(["-c", command]).current_dir(&self.home).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Backs up, prunes, damages and restores.
    async fn exercise(&self) -> Reader {
        let repository = self.connect("s3://vault/a b+é%", "");
        assert!(matches!(repository.open(&[TENANT], verify).await, Err(Error::NoRepository { .. })));
        let (reader, store) = (init(&repository).await.unwrap(), &repository.store);
        let nested = init(&self.connect("s3://vault/a b+é%/packs", "")).await.unwrap();
        write(&nested.writer(self.home.path()), Kind::Backup, SERIES, 1, b"nested").await.unwrap();
        let (writer, now) = (reader.writer(self.home.path()), store.now_ms());
        writer.probe().await.unwrap();
        assert_eq!(crate::internal::hazards(&reader).await, []);
        for (time, seed, length) in [(now - 3, 1, MIB), (now - 2, 2, 20 * MIB), (now - 1, 2, 21 * MIB)] {
            write(&writer, Kind::Backup, SERIES, time, &noise(seed, length)).await.unwrap();
        }
        write(&writer, Kind::Journal, SERIES, now, &noise(3, 9 * MIB)).await.unwrap();
        let small = stream::iter(0..1020).map(|time| write(&writer, Kind::Journal, SERIES, time, b"entry"));
        assert!(small.buffered(8).all(async |result| result.is_ok()).await);
        assert_eq!(reader.list(Kind::Journal, 5..1015).await.unwrap().entries.len(), 1010);
        let pruned = writer.prune(&retention(0, 0), now, false).await.unwrap();
        assert_eq!((pruned.backups.len(), pruned.journals, pruned.packs), (2, 1020, 1));
        assert_eq!(restore_all(&nested, Kind::Backup).await.unwrap().len(), 1);
        let entries =
            [restore_all(&reader, Kind::Backup).await.unwrap(), restore_all(&reader, Kind::Journal).await.unwrap()]
                .concat();
        assert!(entries[0].sent_bytes < 4 << 20);

        let packs = store.list::<crate::name::PackName>("packs").await.unwrap();
        for (length, pack) in packs.keys().enumerate() {
            store.delete(&pack.to_string()).await.unwrap();
            store.delete(&pack.to_string()).await.unwrap();
            if length < 3 {
                store.put(&pack.to_string(), vec![0; length].into()).await.unwrap();
                assert!(store.read(&pack.to_string(), 5..9, 9).await.unwrap_err().is_unreadable());
            }
        }
        assert_eq!(reader.verify(&entries).await.unwrap().concat().len(), packs.len());

        for variables in ["AWS_SECRET_ACCESS_KEY=wrong", "AWS_ACCESS_KEY_ID=wrong"] {
            let result = init(&self.connect("s3://vault", variables)).await;
            assert!(matches!(result, Err(Error::Denied { .. })), "{result:?}");
        }
        let result = self.connect("s3://absent", "").open(&[TENANT], verify).await;
        assert!(matches!(result, Err(Error::NoBucket { .. })), "{result:?}");
        reader
    }

    async fn check_full(&self, reader: &Reader, expected: &str) {
        for kind in [Kind::Backup, Kind::Journal] {
            let result = write(&reader.writer(self.home.path()), kind, SERIES, 1, &noise(9, 7 * MIB)).await;
            assert!(result.as_ref().is_err_and(|error| error.to_string().contains(expected)), "{result:?}");
            assert_eq!(reader.times(kind).await.unwrap().len(), 1);
        }
    }
}

impl Drop for Server {
    /// Waiting closes the script's input, which stops it.
    fn drop(&mut self) {
        let _ = self.script.wait();
    }
}

#[tokio::test]
#[ignore = "needs Garage"]
async fn garage() {
    let server = Server::start("garage");
    let reader = server.exercise().await;
    let result = init(&server.connect("s3://vault", "AWS_REGION=other")).await;
    assert!(
        matches!(&result, Err(Error::WrongRegion { expected: Some(region), .. }) if region == "garage"),
        "{result:?}"
    );
    let port = server.variables.split_whitespace().next().unwrap().rsplit(':').next().unwrap();
    for endpoint in [format!("127.0.0.1:{port}/vault"), format!("vault.s3.localhost:{port}")] {
        let typed = target("s3://vault/a b+é%", &format!("{} AWS_ENDPOINT_URL=http://{endpoint}", server.variables));
        let located = crate::internal::locate(typed.unwrap(), &http_client()).await.unwrap();
        let same = Repository::new(&located, http_client()).unwrap().open(&[TENANT], verify).await.unwrap();
        let entry = write(&same.writer(server.home.path()), Kind::Journal, SERIES, 1, b"entry").await.unwrap();
        assert_eq!(read(&reader, &entry, "data").await.unwrap(), b"entry");
        same.store().delete(&entry.name.to_string()).await.unwrap();
    }
    server.administer("garage -c garage.toml bucket set-quotas vault --max-size 4MiB");
    server.check_full(&reader, "is full").await;

    server.administer("garage -c garage.toml bucket deny --read vault --key vault");
    let (writer, data) = (reader.writer(server.home.path()), noise(4, MIB));
    write(&writer, Kind::Backup, SERIES, 1, &data).await.unwrap();
    assert!(write(&writer, Kind::Backup, SERIES, 2, &data).await.unwrap().sent_bytes < 4096);
    server.administer("garage -c garage.toml bucket deny --write vault --key vault");
    let result = write(&writer, Kind::Journal, SERIES, 1, &noise(5, 7 * MIB)).await;
    assert!(matches!(result, Err(Error::Denied { .. })), "{result:?}");
}

#[tokio::test]
#[ignore = "needs SeaweedFS"]
async fn seaweedfs() {
    let server = Server::start("seaweedfs");
    let reader = server.exercise().await;
    let commands = r"s3.bucket.quota -name vault -op set -sizeMB 1\ns3.bucket.quota.enforce -apply\n";
    // Sizes reach the master with a delay.
    for _ in 0..30 {
        if reader.writer(server.home.path()).probe().await.is_err() {
            break;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        server.administer(&format!("printf '{commands}' | weed shell -master $(cat master)"));
    }
    server.check_full(&reader, "may be full").await;
}

#[tokio::test]
#[ignore = "waits for a timeout"]
async fn a_silent_service_is_unreachable() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let repository = connect("s3://vault", &format!("AWS_ENDPOINT=http://{}", listener.local_addr().unwrap()));
    assert!(
        matches!(init(&repository).await, Err(Error::Unreachable { reason, .. }) if reason == "no answer for 13 s")
    );
}

#[tokio::test]
#[ignore = "waits for a timeout"]
async fn a_stall_of_a_working_service_is_retried() {
    let answers = [(200, ""), (service::STALL, ""), (200, "")];
    let (result, requests) = service::puts(2, &answers).await;
    assert_eq!((result, requests.len()), (Ok(()), 3));
}

fn source(mebibytes: u64) -> impl AsyncRead + Send + Unpin {
    let parts = stream::iter(0..mebibytes).map(|part| std::io::Result::Ok(bytes::Bytes::from(noise(part, MIB))));
    tokio_util::io::StreamReader::new(parts)
}

/// `BOCAGE_BACKUP_MIB` sets the size, for measuring speed and memory.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Garage"]
async fn an_append_of_one_per_cent_sends_under_two() {
    let size = std::env::var("BOCAGE_BACKUP_MIB").map_or(300, |size| size.parse().unwrap());
    let (server, grown) = (Server::start("garage"), size + size / 100);
    let reader = init(&server.connect("s3://vault", "")).await.unwrap();
    let began = std::time::Instant::now();
    let report = |step: &str| {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        println!(
            "{step} after {:.1?}, {}",
            began.elapsed(),
            status.lines().find(|line| line.starts_with("VmHWM")).unwrap_or("")
        );
    };
    let backup = async |mebibytes| {
        let mut upload = reader.writer(server.home.path()).begin(Kind::Backup, SERIES).await.unwrap();
        upload.add("data", source(mebibytes)).await.unwrap();
        let entry = upload.commit(mebibytes, vec![]).await.unwrap();
        report(&format!("sent {} bytes", entry.sent_bytes));
        entry
    };
    let (first, second) = (backup(size).await, backup(grown).await);
    assert!(second.sent_bytes < first.size_bytes / 50);
    let (mut restored, mut buffer) = (reader.read(&second, "data").await.unwrap(), vec![0; MIB]);
    for part in 0..grown {
        restored.read_exact(&mut buffer).await.unwrap();
        assert!(buffer == noise(part, MIB), "part {part} differs");
    }
    report("restored");
}
