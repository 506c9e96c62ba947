//! `bocage node leave`: a node is emptied, writes down who holds what it held, and ends for good.
use std::fmt::Write as _;

use bocage_node::control::{
    drain::{self, Left},
    roll::{Party, Roll},
};
use clap::Args;

use super::drain::How;
use crate::{
    confirm::{self, Answer},
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    say,
    verb::offer::Whose,
};

#[derive(Debug, Args)]
pub(crate) struct Leave {
    #[command(flatten)]
    whose: Whose,
    #[command(flatten)]
    how: How,
    /// Do not ask, even if the remaining electors may have no quorum
    #[arg(long, short)]
    yes: bool,
}

impl Leave {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let control = self.whose.control(at)?;
        if let Some(warning) = quorum_warning(&control).await? {
            say::warning(warning);
            if !self.yes && confirm::ask("Type leave to leave anyway: ", "leave")? == Answer::Other {
                return Err(Failure::new(Exit::Usage, "unconfirmed", "leaving was not confirmed; nothing was changed")
                    .next("hand over to other electors first, or add --yes"));
            }
        }
        let drained = self.how.run(&control, at).await?;
        let left = control.leave(&drain::Leave { cells: drained.cells.into_iter().collect() }).await?;
        at.say.result(&left, shown);
        Ok(())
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
        "\nThe node has left the mesh and is stopping. The file {} in its directory prevents a restart.",
        drain::LEFT
    );
    text
}
