//! The pilot's short run, on the `bocage` binary that the workspace's tests build. `.ci/full pilot` has the long ones.
use std::process::Command;

/// With this seed each operation runs once. A neighbour's p95 and a flood need a release binary on an idle machine.
const RUN: &str = "pilot --seed 1 --steps 8 --nodes 4 \
    --operations redeploy,kill-deploy,kill-node,await-repair,return-node,freeze-runner,kill-volumes,fill-bucket";
/// The binary is not optimised. One write a second for each app fills two cores, and leaves none for a repair.
const LIGHT_LOAD: &str = "--write-interval-ms 2500 --slack 2";

#[test]
fn a_fixed_seed_of_the_pilot_passes() {
    let mut pilot = Command::new(env!("CARGO_BIN_EXE_bocage-bench"));
    pilot.args(RUN.split_whitespace()).args(LIGHT_LOAD.split_whitespace());
    let output = pilot.args(["--logs", env!("CARGO_TARGET_TMPDIR")]).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{}\n{report}", String::from_utf8_lossy(&output.stderr));
    assert!(report.contains("passed 8 steps"), "{report}");
}
