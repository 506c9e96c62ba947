//! `bocage node leave`: a node is emptied, writes down who holds what it held, and ends for good.
use std::fmt::Write as _;

use bocage_api::roll::{Party, Roll};
use bocage_client::{
    confirm::{self, Answer},
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    whose::Whose,
};
use bocage_node::control::drain::{self, Left};
use clap::Args;
use serde_json::json;

use super::{drain::How, farewell};
use crate::{
    roll::Elector,
    say::{self, Results as _},
    verb::charter::amend::offer_without,
};

#[derive(Debug, Args)]
pub(crate) struct Leave {
    #[command(flatten)]
    whose: Whose,
    #[command(flatten)]
    how: How,
    /// Only tell your customers that you are leaving, so that they can find another hoster
    #[arg(long, conflicts_with_all = ["deadline", "as_crash", "amend"])]
    announce: bool,
    /// If this is an elector's last node, also propose a charter without it
    #[arg(long)]
    amend: bool,
    /// Do not ask, even if you still have customers or the remaining electors may have no quorum
    #[arg(long, short)]
    yes: bool,
}

impl Leave {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let control = self.whose.control(at)?;
        let (node, customers) = (control.status().await?, farewell::customers(&control).await?);
        if self.announce {
            let apps = farewell::announce(&control, at, &customers).await?;
            let text = format!("You still bill {}. Repeat this to see who has moved.", say::counted(apps, "app"));
            at.say.done(&json!({ "apps_billed": apps }), format!("{text} {}", farewell::MONEY));
            return Ok(());
        }
        let is_last = node.peers.iter().all(|peer| peer.operator != node.operator);
        let lack_of_electors = quorum_warning(&control).await?;
        let abandoned = (is_last && !customers.is_empty()).then(|| {
            let customers = say::counted(customers.len(), "customer");
            format!(
                "this is your last running node, and it has {customers}. To give them time, run `bocage node leave \
                 --announce` first. {}",
                farewell::MONEY
            )
        });
        let warnings: Vec<_> = lack_of_electors.into_iter().chain(abandoned).collect();
        warnings.iter().for_each(say::warning);
        if !warnings.is_empty() && !self.yes && confirm::ask("Type leave to leave anyway: ", "leave")? == Answer::Other
        {
            return Err(Failure::new(Exit::Usage, "unconfirmed", "leaving was not confirmed; nothing was changed")
                .next("follow the warnings first, or add --yes"));
        }
        if is_last {
            self.hand_over_vote(&control, at, &node.operator_id).await?;
        } else if !customers.is_empty() {
            say::warning("your customer register and invoices are on this node: keep them with `bocage node backup`");
        }
        let drained = self.how.run(&control, at).await?;
        if is_last {
            farewell::announce(&control, at, &customers).await?;
        }
        if let Err(failure) = farewell::close_books(self.whose.control(at)?).await {
            say::warning(format!("not all statements are signed: {}", failure.what));
        }
        let left: drain::Left =
            control.put_once("/v1/leave", &drain::Leave { cells: drained.cells.into_iter().collect() }).await?;
        at.say.result(&left, shown);
        Ok(())
    }

    async fn hand_over_vote(&self, control: &Control, at: &Invocation, operator_id: &str) -> Result<(), Failure> {
        let roll = control.get::<Roll>("/v1/roll").await?;
        let has_others = roll.operators.iter().any(|it| it.operator_id != operator_id && it.excluded_ms.is_none());
        let own = roll.operators.iter().find(|it| it.operator_id == operator_id && it.elector);
        let Some(own) = own.filter(|_| has_others && roll.coming.is_none() && (self.amend || !self.yes)) else {
            return Ok(());
        };
        let elector = Elector { dir: self.whose.dir.clone(), operator_key: self.whose.operator_key.clone() };
        offer_without(elector, (operator_id, &own.name), self.amend, at).await
    }
}

/// Warns if this is an elector's last node, and the mesh may be unable to pass a proposal without it.
async fn quorum_warning(control: &Control) -> Result<Option<String>, Failure> {
    let (node, roll) = (control.status().await?, control.get::<Roll>("/v1/roll").await?);
    let Some(charter) = roll.coming.or(roll.charter) else { return Ok(None) };
    let stays = |elector: &&Party| node.peers.iter().any(|peer| peer.operator == elector.name);
    let loses_elector = charter.electorate.iter().any(|it| it.operator_id == node.operator_id && !stays(&it));
    let has_others = roll.operators.iter().any(|it| it.operator_id != node.operator_id && it.excluded_ms.is_none());
    let remaining = charter.electorate.iter().filter(stays).count();
    Ok((loses_elector && has_others && remaining < charter.needed).then(|| {
        format!(
            "you are an elector, and the mesh may be unable to invite operators or amend its charter without you: a \
             proposal needs {}, and this node is connected to {}.\nKeep your operator key, and hand over while a \
             node of yours runs: bocage charter amend --without {}",
            say::counted(charter.needed, "ballot"),
            say::counted(remaining, "other elector"),
            node.operator_id,
        )
    }))
}

fn shown(left: &Left) -> String {
    let mut text = say::table(
        ["APP", "EPOCH", "INDEX", "VOTERS", "INSTANCES", ""],
        left.handed_over.iter().map(|cell| {
            [
                cell.app.clone().unwrap_or_else(|| say::short(&cell.cell)),
                cell.line.to_string(),
                cell.applied.to_string(),
                cell.voters.iter().map(|node| say::short(node)).collect::<Vec<_>>().join(" "),
                cell.instances.len().to_string(),
                cell.problem.clone().unwrap_or_default(),
            ]
        }),
    );
    let _ = writeln!(
        text,
        "\nThe node has left the mesh and is stopping. The file {} in its directory prevents a restart.\n\
         To invoice or settle later, delete that file and start the node, which stays drained.",
        drain::LEFT
    );
    text
}
