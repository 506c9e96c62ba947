//! Flags for a copy that the mesh cannot place as the original was. Without them, the owner's rules still hold.

use bocage_protocol::placement::Policy;
use clap::Args;

use crate::{failure::Failure, project::manifest};

pub(super) const ADVICE: &str =
    "ask for more quota, or relax its placement: --allow-degraded, --home or --any-operator";

#[derive(Debug, Default, Args)]
#[group(args = ["allow_degraded", "home", "any_operator", "without_jobs", "without_bucket"], multiple = true)]
pub struct Placement {
    /// Let the new app have fewer voters, or share sites or operators, if necessary
    #[arg(long)]
    allow_degraded: bool,
    /// Put the new app only in these jurisdictions, such as FR,DE,BE or EU [default: as before]
    #[arg(long, value_name = "CODES", value_delimiter = ',')]
    home: Vec<String>,
    /// Drop the new app's requirements of operators, and its maximum price
    #[arg(long)]
    any_operator: bool,
    #[command(flatten)]
    pub(super) sharing: super::shared::Sharing,
}

impl Placement {
    pub(super) fn apply(&self, policy: &mut Policy) -> Result<(), Failure> {
        policy.allow_degraded |= self.allow_degraded;
        if !self.home.is_empty() {
            (policy.home, policy.away) = (manifest::home_flag(&self.home)?, Vec::new());
            policy.cut.home_cut.take_if(|side| !policy.home.contains(side));
        }
        if self.any_operator {
            (policy.requires, policy.max_price) = (None, None);
        }
        Ok(())
    }
}
