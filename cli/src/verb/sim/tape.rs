//! `bocage sim tape`: what a real node did, done again.
use std::{path::PathBuf, process::ExitCode};

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_simulator::tape::{Difference, STEPS_SHOWN_MAX, TapeFault, Unplayed, play};
use clap::Args;

use crate::say::Results as _;

/// Feeds the inputs recorded by `bocage node run --tape` to a fresh node and compares each output with the recording.
/// If the recorded process was killed, replay ends at the last complete step.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage sim tape tape-1
  bocage sim tape tape-1 --from 4800 --until 4811    show these steps

Exit codes: 0 identical outputs, 1 a step differs, 2 the recording is missing, corrupt or in an unsupported format.")]
pub(crate) struct Tape {
    /// Recording directory
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Stop after this step (numbered from 1)
    #[arg(long, value_name = "STEP")]
    until: Option<u64>,
    /// Show up to 1,000 steps, starting at this one
    #[arg(long, value_name = "STEP", value_parser = clap::value_parser!(u64).range(1..))]
    from: Option<u64>,
}

impl Tape {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        if let Some((from, until)) = self.from.zip(self.until).filter(|(from, until)| from > until) {
            return Err(Failure::new(Exit::Usage, "usage", format!("--from {from} is after --until {until}")));
        }
        let played = play(&self.folder, self.until, self.from).map_err(|error| self.unplayed(&error))?;
        if !played.same_program {
            let this = bocage_simulator::tape::program();
            at.say.step(format!(
                "warning: recorded by version {}, commit {}; this is version {}, commit {}, so outputs may differ",
                played.program.version, played.program.commit, this.version, this.commit
            ));
        }
        if let Some(step) = self.until.or(self.from).filter(|step| played.is_same() && played.steps < *step) {
            at.say.step(format!("step {step} does not exist: the recording ends at step {}", played.steps));
        }
        if played.shown.len() == STEPS_SHOWN_MAX {
            at.say.step(format!("only {STEPS_SHOWN_MAX} steps are shown; select others with --from and --until"));
        }
        at.say.result(&played, bocage_simulator::tape::Played::to_text);
        if let (Some(Difference { step, .. }), None) = (&played.differs, self.from) {
            let first = step.saturating_sub(5).max(1);
            let folder = self.folder.display();
            at.say.step(format!("show the preceding steps: bocage sim tape {folder} --from {first} --until {step}"));
        }
        super::require(played.is_same(), "diverged", "the replay differs from the recording")
    }

    fn unplayed(&self, Unplayed { fault, whole }: &Unplayed) -> Failure {
        let failure = Failure::new(Exit::Usage, "tape", fault.to_string());
        match (fault, whole) {
            (TapeFault::NoTape { .. }, _) => {
                failure.next("use the directory that was passed to `bocage node run --tape`")
            }
            (_, Some(step)) if *step > 0 => failure.next(format!(
                "the recording is intact and matches up to step {step}: bocage sim tape {} --until {step}",
                self.folder.display()
            )),
            _ => failure,
        }
    }
}
