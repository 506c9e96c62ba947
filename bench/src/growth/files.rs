//! A volume with many empty files, in directories of a thousand. The CPU time includes that of the commands.

use std::ops::Range;

use anyhow::ensure;

use super::{CONSTANT, Cost, LINEAR, subject::Subject};

/// The number of directories that an operation is averaged over.
const SAMPLE: u32 = 20;
const CREATE: &str = "seq 1000 | while read name; do : >$name; done";

pub(super) async fn measure(subject: &Subject) -> anyhow::Result<[Vec<Cost>; 2]> {
    let lines = format!("{}\nvolumes.data = {{ path = '/data', size = '5 GiB' }}", subject.container);
    let hosts = [subject.deploy("files", &lines)?];
    Ok([costs_at(subject, &hosts, 0..100).await?, costs_at(subject, &hosts, 100..1_000).await?])
}

async fn costs_at(subject: &Subject, hosts: &[String], added: Range<u32>) -> anyhow::Result<Vec<Cost>> {
    let further = added.end..added.end + SAMPLE;
    micros_per_file(subject, added, CREATE).await?;
    let mut costs = subject.idle().await.to_vec();
    let snapshot = async { subject.demo.run(&["volumes", "snapshot", "files"]).map(drop) };
    costs.extend([
        ("Creating a file, µs", CONSTANT, micros_per_file(subject, further.clone(), CREATE).await?),
        ("Deleting a file, µs", CONSTANT, micros_per_file(subject, further, "rm *").await?),
        ("A snapshot, s", LINEAR, subject.cpu_of(snapshot).await?),
        ("Restarting after a crash, s", LINEAR, subject.restart(&["node", "runner"], hosts).await?),
        ("An uncached stat, µs", CONSTANT, micros_per_file(subject, 0..SAMPLE, "stat -t $(seq 1000)").await?),
    ]);
    eprintln!("growth: files: {costs:.2?}");
    Ok(costs)
}

/// Runs a command in each directory.
async fn micros_per_file(subject: &Subject, directories: Range<u32>, command: &str) -> anyhow::Result<f64> {
    let (first, last) = (directories.start, directories.end - 1);
    let script = format!(
        "for it in $(seq {first} {last}); do mkdir -p /data/$it; cd /data/$it; {command}; done >/dev/null; echo $it"
    );
    let work = async {
        ensure!(subject.demo.run(&["exec", "files", "--", "sh", "-ec", &script])? == last, "`{command}` stopped early");
        Ok(())
    };
    Ok(subject.cpu_of(work).await? * 1e3 / f64::from(directories.end - first))
}
