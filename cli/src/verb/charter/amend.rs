//! `bocage charter amend`: moves the next version, with the mover's own ballot. Without flags it only brings the electorate
//! up to date: every member that is not excluded, by his current key.
use std::{collections::BTreeSet, time::Duration};

use bocage_api::time::wall;
use bocage_client::{
    confirm::{self, Answer},
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::{
    charter::{Charter, Matter, Seat, Values},
    id::ContentHash,
};
use clap::Args;
use serde_json::json;

use super::overtaken;
use crate::{
    roll::{Elector, ballot, id_of, names, read, stands},
    say::{self, Results as _},
};

#[derive(Debug, Args)]
pub(crate) struct Amend {
    #[command(flatten)]
    elector: Elector,
    /// Remove this operator from the electorate but not from the mesh (repeatable)
    #[arg(long, value_name = "OPERATOR")]
    without: Vec<String>,
    /// Share of the electorate needed to pass a proposal, in thousandths
    #[arg(long, value_name = "PERMILLE")]
    quorum: Option<u32>,
    /// Maximum number of operators admitted in any 24 hours
    #[arg(long, value_name = "N")]
    admissions: Option<u32>,
    /// Maximum share of a jurisdiction's votes, leaders and instances per owner, in thousandths
    #[arg(long, value_name = "PERMILLE")]
    dominance: Option<u32>,
    /// Delay before a passed amendment takes effect, such as 24h
    #[arg(long, value_name = "TIME", value_parser = bocage_protocol::quantity::duration)]
    notice: Option<Duration>,
}

/// Proposes a charter without an elector that is going, if `is_wanted` or the person at the terminal says so.
pub(crate) async fn offer_without(
    elector: Elector,
    (operator_id, name): (&str, &str),
    is_wanted: bool,
    at: &Invocation,
) -> Result<(), Failure> {
    let question = format!("Type amend to vote for a charter without the elector {}: ", say::printable(name));
    if !is_wanted && confirm::ask(&question, "amend")? != Answer::Yes {
        say::warning(format!(
            "{} remains an elector, and counts towards the ballots that a proposal needs. To change that: bocage \
             charter amend --without {operator_id}",
            say::printable(name)
        ));
        return Ok(());
    }
    let without = vec![operator_id.to_owned()];
    let amend = Amend { elector, without, quorum: None, admissions: None, dominance: None, notice: None };
    at.say.step(amend.propose(at).await?.1);
    Ok(())
}

impl Amend {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (proposal, text) = self.propose(at).await?;
        at.say.done(&proposal, text);
        Ok(())
    }

    /// Returns the result for programs and for people.
    async fn propose(self, at: &Invocation) -> Result<(serde_json::Value, String), Failure> {
        let known = self.elector.known(at).await?;
        let key = self.elector.elector_key(&known)?;
        if let Some(coming) = &known.roll.coming {
            return Err(overtaken(coming.version)
                .next(format!("amend it after it takes effect at {}", say::time(coming.from_ms))));
        }
        let leave = self.without.iter().map(|name| Ok(known.find_operator(name)?.operator_id.clone()));
        let leave: BTreeSet<String> = leave.collect::<Result<_, Failure>>()?;
        let stay =
            known.roll.operators.iter().filter(|it| it.excluded_ms.is_none() && !leave.contains(&it.operator_id));
        let electorate: Vec<Seat> = stay.map(|operator| read(&operator.seat)).collect::<Result<_, Failure>>()?;
        let old = known.charter.values;
        let values = Values {
            quorum_permille: self.quorum.unwrap_or(old.quorum_permille),
            admissions_per_day: self.admissions.unwrap_or(old.admissions_per_day),
            dominance_permille: self.dominance.unwrap_or(old.dominance_permille),
            notice: self.notice.unwrap_or(old.notice),
        };
        let next = known.charter.next(electorate, values, wall());
        next.check().map_err(|error| Failure::new(Exit::Usage, "charter", error.to_string()))?;
        let seats = |charter: &Charter| charter.electorate.iter().map(Seat::id).collect::<BTreeSet<_>>();
        if seats(&next) == seats(&known.charter) && next.values == known.charter.values {
            return Err(Failure::new(Exit::Usage, "nothing-to-amend", "the amendment would not change the charter")
                .next("specify a change; see: bocage charter amend --help"));
        }
        let version = next.version;
        // A second proposal of the same charter would split the ballots.
        let is_same =
            |other: Charter| (other.version, seats(&other), other.values) == (version, seats(&next), next.values);
        let mut open = known.roll.motions.iter().filter(|it| it.effective_ms.is_none() && it.objection.is_none());
        let same = open.find(|it| it.charter.as_ref().is_some_and(|other| read(&other.document).is_ok_and(is_same)));
        let id = if let Some(same) = same {
            known.vote(&id_of(&same.id)?, &key, true).await?;
            same.id.clone()
        } else {
            let motion = known.motion(&key, Matter::Amend(Box::new(next)));
            let vote = ballot(&key, motion.hash(), true);
            known.bring(vec![motion.envelope().clone(), vote.envelope().clone()]).await?;
            ContentHash(motion.hash()).to_string()
        };
        let after = self.elector.known(at).await?;
        let motion = after.find_motion(&id)?;
        let silent = names(&motion.silent);
        let more = if motion.effective_ms.is_none() && !silent.is_empty() {
            format!(" Not voted yet: {silent}. To vote: bocage charter vote {}", say::short(&id))
        } else {
            format!(" It takes effect {} after passing.", say::duration(old.notice))
        };
        let proposal = json!({ "motion": id, "version": version, "yes": motion.yes.len(), "needed": motion.needed });
        Ok((proposal, format!("Version {version}: {}.{more}", stands(motion, wall().0))))
    }
}
