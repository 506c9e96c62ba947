//! pgbench on a volume, beside a primary that waits for one of two synchronous standbys over the same links.
use std::{fs::File, path::Path, process::Command};

use anyhow::{Context as _, ensure};

use super::{
    Options,
    network::{NODES, Network, Process},
    report::Report,
};
use crate::{machines::until, process::output};

/// As many branches as clients, because each transaction locks one until it commits.
const FILL: &str = "pgbench -i -s 8 && psql -c checkpoint";
const INIT: &str = "initdb --data-checksums --auth=trust --no-locale &&
    echo 'host all,replication all all trust' >$PGDATA/pg_hba.conf";
const SERVE: &str = "exec postgres -h '*' -k '' -c jit=off";
const SYNCHRONISE: &str =
    r#"psql -c "alter system set synchronous_standby_names = 'ANY 1 (*)'" -c 'select pg_reload_conf()'"#;
const STANDBYS: &str = "psql -Atc 'select sync_state from pg_stat_replication'";

pub(super) fn pgbench(network: &Network, options: &Options, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    network.deploy("db", "postgres", "volumes.data = { path = '/data', size = '2 GiB' }")?;
    let ours = |script: &str| network.machines.exec("db", &["sh", "-c", script]);
    until("the database starts", || ours("pg_isready").map(|_| true))?;
    ours(FILL)?;
    let home = tempfile::tempdir()?;
    let _servers = replicate(network, home.path())?;
    network.await_replicas("db")?;
    // The first round is a warm-up, in which most updates log a full page.
    for round in 0..=rounds {
        for (clients, noun, delays) in [(1, "client", &[][..]), (8, "clients", &options.commit_delay_us)] {
            let line = format!("pgbench -n -c {clients} -T {}", options.seconds);
            let peer = ("synchronous replication", rate(&output(&mut shell(network, home.path(), 0, &line))?)?);
            for delay in [0].iter().chain(delays) {
                let rate = rate(&ours(&format!("PGOPTIONS=--commit_delay={delay} {line}"))?)?;
                if round > 0 {
                    report.add(&format!("pgbench, {clients} {noun}, commit_delay {delay}"), "tps", rate, peer);
                }
            }
        }
    }
    Ok(())
}

/// Starts the primary on the first machine, and standbys on the others.
fn replicate(network: &Network, home: &Path) -> anyhow::Result<Vec<Process>> {
    output(Command::new("chown").arg("nobody").arg(home))?;
    let run = |node, script: &str| output(&mut shell(network, home, node, script));
    let serve = |node| {
        Process::start(shell(network, home, node, SERVE).stderr(File::create(home.join(format!("{node}.log")))?))
    };
    run(0, INIT)?;
    let mut servers = vec![serve(0)?];
    until("the primary starts", || run(0, "pg_isready").map(|_| true))?;
    run(0, FILL)?;
    for node in 1..NODES {
        run(node, &format!("pg_basebackup -R -c fast -D $PGDATA -h {}", network.address(0)))?;
        servers.push(serve(node)?);
    }
    run(0, SYNCHRONISE)?;
    until("both standbys are synchronous", || Ok(run(0, STANDBYS)? == "quorum\nquorum\n"))?;
    Ok(servers)
}

/// A script with the same server version as the image, which refuses to run as root.
fn shell(network: &Network, home: &Path, node: usize, script: &str) -> Command {
    let script = format!("PATH=$(ls -dv /usr/lib/postgresql/*/bin | tail -1):$PATH; {script}");
    let mut command = network.command(node, "setpriv");
    command.args(["--reuid=nobody", "--regid=nogroup", "--clear-groups", "--reset-env", "env"]);
    command
        .args(["PGHOST=127.0.0.1", "PGDATABASE=postgres", &format!("PGDATA={node}"), "sh", "-c", &script])
        .current_dir(home);
    command
}

fn rate(summary: &str) -> anyhow::Result<f64> {
    let field = |name| summary.split_once(name)?.1.split(' ').next();
    ensure!(field("failed transactions: ").is_none_or(|it| it == "0"), "transactions failed: {summary}");
    Ok(field("tps = ").with_context(|| format!("pgbench printed no rate: {summary}"))?.parse()?)
}
