//! `bocage charter vote`: an elector's ballot on a motion.
use bocage_api::time::wall;
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use clap::Args;

use super::overtaken;
use crate::{
    roll::{Elector, names, stands, tally},
    say::Results as _,
};

#[derive(Debug, Args)]
pub(crate) struct Vote {
    /// Proposal ID or ID prefix
    motion: String,
    /// Vote no
    #[arg(long)]
    no: bool,
    #[command(flatten)]
    elector: Elector,
}

impl Vote {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let known = self.elector.known(at).await?;
        let motion = known.find_motion(&self.motion)?;
        if let Some(moved) = motion.charter.as_ref().filter(|_| motion.overtaken) {
            return Err(overtaken(moved.version).next("see the version that passed: bocage charter show"));
        }
        if let Some(objection) = motion.objection.as_ref().filter(|_| !self.no) {
            let what = format!("cannot approve this amendment: according to your node, {objection}");
            return Err(Failure::new(Exit::Conflict, "objection", what).next(
                "retry if that operator has just joined or rotated their key; otherwise vote --no and propose your \
                 own: bocage charter amend",
            ));
        }
        let motion = self.elector.cast(at, &known, &motion.id, !self.no).await?;
        let silent = names(&motion.silent);
        let silent = if silent.is_empty() { "nobody" } else { &silent };
        let stands = stands(&motion, wall().0);
        at.say.done(&tally(&motion), format!("{}: {stands}. Not voted yet: {silent}.", motion.matter));
        Ok(())
    }
}
