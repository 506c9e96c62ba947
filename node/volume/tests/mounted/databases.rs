//! Real databases under write load while replicas are killed.
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Instant,
};

use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::{Cluster, MIB, shell, until};

/// A script that prints the number of each commit.
struct Load(Child, PathBuf);

impl Load {
    fn start(directory: &Path, name: &str, script: &str) -> Self {
        let log = directory.join(name);
        let child =
            Command::new("sh").args(["-c", script]).stdout(File::create(&log).unwrap()).stderr(Stdio::null()).spawn();
        Self(child.unwrap(), log)
    }

    fn acknowledged(&self) -> u64 {
        fs::read_to_string(&self.1).unwrap().lines().last().map_or(0, |line| line.parse().unwrap())
    }

    /// Waits for the script to fail.
    fn finish(mut self) -> u64 {
        until(|| self.0.try_wait().unwrap().is_some());
        self.acknowledged()
    }
}

fn sqlite_survives(fault: impl FnOnce(&mut Cluster)) {
    let mut cluster = Cluster::new(3, 256 * MIB);
    let (_old, data) = cluster.attach(0, 1);
    let loads = ["delete", "wal"].map(|mode| {
        let script = format!(
            r#"exec python3 -u - <<END
import itertools, sqlite3
db = sqlite3.connect("{}/{mode}", isolation_level=None)
db.executescript("pragma journal_mode={mode}; pragma synchronous=full; create table t(n integer primary key, b unique)")
for n in itertools.count(1):
    db.execute("insert into t values(?, randomblob(700))", (n,))
    print(n)
END"#,
            data.display()
        );
        (mode, Load::start(cluster.directory.path(), mode, &script))
    });
    until(|| loads.iter().all(|(_, load)| load.acknowledged() > 50));
    fault(&mut cluster);
    let (_new, data) = cluster.attach(1, 2);
    for (mode, load) in loads {
        let count = load.finish();
        let query = format!("select *, (select count(*) from t where n <= {count}) from pragma_integrity_check");
        let found = shell(
            &data,
            &format!(r#"python3 -c 'import sqlite3; print(*sqlite3.connect("{mode}").execute("{query}"))'"#),
        );
        assert_eq!(found, format!("('ok', {count})"));
    }
    cluster.settle();
}

#[test]
fn sqlite_survives_the_loss_of_the_writer_and_its_disk() {
    sqlite_survives(|cluster| {
        cluster.wipe(0);
        cluster.start(0);
    });
}

/// A private server of Debian's `postgresql` package, reachable only through a socket in its own directory.
pub(crate) struct Postgres {
    server: Child,
    pub sockets: tempfile::TempDir,
}

pub(crate) const AS_POSTGRES: &str =
    "setpriv --reuid postgres --regid postgres --clear-groups $(ls -d /usr/lib/postgresql/*/bin | tail -1)";

impl Postgres {
    pub(crate) fn create(data: &Path) {
        shell(data, &format!("chown postgres: .; {AS_POSTGRES}/initdb --data-checksums --no-locale -A trust -D ."));
    }

    pub(crate) fn start(data: &Path) -> Self {
        let sockets = tempfile::tempdir().unwrap();
        shell(sockets.path(), "chown postgres .");
        let script = format!("exec {AS_POSTGRES}/postgres -D . -h '' -k {}", sockets.path().display());
        let server = Command::new("sh").args(["-c", &script]).current_dir(data).stderr(Stdio::null()).spawn().unwrap();
        let postgres = Self { server, sockets };
        until(|| postgres.run("pg_isready || sleep 0.2").contains("accepting"));
        postgres
    }

    fn command(&self, program: &str) -> String {
        format!("PGHOST={} {AS_POSTGRES}/{program}", self.sockets.path().display())
    }

    pub(crate) fn run(&self, program: &str) -> String {
        shell(self.sockets.path(), &self.command(program))
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.server), Signal::QUIT);
        let _ = self.server.wait();
    }
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn sqlite_survives_a_crash_of_all_replicas() {
        sqlite_survives(|cluster| {
            (0..3).for_each(|index| cluster.isolate(index));
            (0..3).for_each(|index| cluster.kill(index));
            (0..3).for_each(|index| cluster.start(index));
        });
    }

    #[test]
    #[ignore = "slow"]
    fn postgresql_survives_the_loss_of_the_writer_and_its_disk() {
        let mut cluster = Cluster::new(3, 1024 * MIB);
        let ((_old, data), start) = (cluster.attach(0, 1), Instant::now());
        Postgres::create(&data);
        println!("initdb: {:.1?}", start.elapsed());
        let postgres = Postgres::start(&data);
        postgres.run("psql -c 'create table t(n int primary key, b text default md5(random()::text) unique)'");
        let script = format!(
            "seq -f 'insert into t values(%.0f) returning n;' 9999999 | {}",
            postgres.command("psql -qAt -v ON_ERROR_STOP=1")
        );
        let load = Load::start(cluster.directory.path(), "acknowledged", &script);
        until(|| load.acknowledged() > 200);
        postgres.run("psql -c checkpoint");
        until(|| load.acknowledged() > 600);

        let start = Instant::now();
        cluster.wipe(0);
        let count = load.finish();
        drop(postgres);
        let (_new, data) = cluster.attach(1, 2);
        println!("writer lost to mounted: {:.1?}", start.elapsed());
        let postgres = Postgres::start(&data);
        postgres.run("psql -c 'insert into t values(0)'");
        println!("writer lost to next commit: {:.1?}", start.elapsed());
        assert_eq!(
            postgres.run(&format!("psql -Atc 'select count(*) from t where n between 1 and {count}'")),
            count.to_string()
        );
        assert_eq!(postgres.run("pg_amcheck --install-missing --heapallindexed postgres"), "");
    }
}
