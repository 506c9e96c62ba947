//! Sweeps whose runs are computed elsewhere.
use std::{fs, num::NonZero, path::Path};

use bocage_simulator::{
    Experiment,
    results::{Job, ResultsError, Study, Swept},
};

fn lab(more: &str) -> Experiment {
    let mesh = "name = 'lab'\nduration_s = 2\nsettle_s = 5\npopulation = [{ jurisdiction = 'FR', operators = 3 }]";
    Experiment::parse(&format!("{mesh}\n{more}")).unwrap()
}

fn sweep(lab: &Experiment, shard: Option<&str>, out: &Path) -> Result<Swept, ResultsError> {
    let study = Study::open(lab, &lab.variants().unwrap(), 1..4, shard.map(|it| it.parse().unwrap()), out)?;
    study.run(NonZero::<usize>::MIN, &|_, _, _| {})?;
    study.finish()
}

#[test]
fn a_merge_rejects_foreign_and_damaged_runs_and_computes_missing_ones() {
    let directory = tempfile::tempdir().unwrap();
    let (out, ours) = (directory.path(), lab("expect = [{ measure = 'links_per_node', mean_at_most = 0 }]"));
    for (shard, runs) in [("1/4", 1), ("2/4", 1), ("4/4", 0)] {
        let swept = sweep(&ours, Some(shard), out).unwrap();
        assert!(swept.runs == runs && swept.variants.values().all(|of| of.missed.is_empty()), "{swept:?}");
    }
    assert!(matches!(sweep(&lab(""), None, out), Err(ResultsError::Differs { .. })));
    let cut_short = out.join("shards/2-of-4/runs/base/2.parquet");
    fs::write(&cut_short, "PAR1").unwrap();
    assert!(matches!(sweep(&ours, None, out), Err(ResultsError::Damaged { path, .. }) if path == cut_short));
    fs::remove_file(cut_short).unwrap();
    let merged = sweep(&ours, None, out).unwrap();
    assert_eq!((merged.runs, merged.found, merged.variants["base"].missed.len()), (3, 1, 1));
}

#[test]
fn a_job_runs_only_on_the_build_that_made_it() {
    let mut sent = serde_json::to_value(Job::new(&lab("").variants().unwrap()[0])).unwrap();
    let run = |sent| serde_json::from_value::<Job>(sent).unwrap().run(1);
    assert!(run(sent.clone()).unwrap().starts_with(b"PAR1"));
    sent["program"]["hash"] = "another".into();
    assert!(run(sent).unwrap_err().contains("same build"));
}
