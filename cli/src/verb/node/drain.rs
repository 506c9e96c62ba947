//! `bocage node drain`: a node is emptied; others take over its votes and instances, then it may be stopped.
use std::{collections::BTreeSet, fmt::Write as _};

use bocage_client::{
    changes::Changes,
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    whose::Whose,
};
use bocage_node::control::drain::{self, Held, NewDrain};
use clap::Args;

use crate::{
    quantity::Time,
    say::{self, Results as _},
};

/// Cells that are remembered of a drain: as many as a node that leaves says it was in.
const CELLS_MAX: usize = 16_384;
/// Apps named when a drain is refused.
const NAMED_MAX: usize = 8;

#[derive(Debug, Args)]
pub(crate) struct Drain {
    #[command(flatten)]
    whose: Whose,
    #[command(flatten)]
    how: How,
    /// Cancel the drain and restore the node's offer
    #[arg(long, conflicts_with_all = ["deadline", "as_crash"])]
    undo: bool,
}

/// Drain options.
#[derive(Debug, Args)]
pub(crate) struct How {
    /// Time allowed for other nodes to take over
    #[arg(long, value_name = "TIME", default_value = "10m")]
    deadline: Time,
    /// After the deadline, treat the node as crashed, even if some apps could not survive another failure
    #[arg(long)]
    as_crash: bool,
}

/// A drain that ended well.
pub(crate) struct Drained {
    pub(crate) last: drain::Drain,
    /// Every cell of which something was here.
    pub(crate) cells: BTreeSet<String>,
}

impl Drain {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let control = self.whose.control(at)?;
        if self.undo {
            control.put_json("/v1/drain", &None::<NewDrain>).await?;
            at.say.done(
                &control.get::<drain::Drain>("/v1/drain").await?,
                "Drain cancelled. The node accepts voters and leases again. Moved workloads do not move back.",
            );
            return Ok(());
        }
        let drained = self.how.run(&control, at).await?;
        at.say.done(&drained.last, ended(&drained.last));
        Ok(())
    }
}

fn ended(last: &drain::Drain) -> String {
    match last.stage.as_str() {
        "empty" => "The node is drained and safe to stop. To undo: bocage node drain --undo".to_owned(),
        "spared" => {
            "Deadline passed. The node is safe to stop: its apps can survive losing it and one more node.".to_owned()
        }
        _ => "Deadline passed. You can stop the node, which has the same effect as a crash.".to_owned(),
    }
}

impl How {
    /// Orders it, and watches until the node may be stopped.
    pub(crate) async fn run(&self, control: &Control, at: &Invocation) -> Result<Drained, Failure> {
        let within_ms = u64::try_from(self.deadline.0.as_millis()).unwrap_or(u64::MAX);
        control.put_json("/v1/drain", &Some(NewDrain { within_ms, as_crash: self.as_crash })).await?;
        super::hosted::warn_of_deleted(control).await;
        let (mut cells, mut told, mut changes) = (BTreeSet::new(), None, Changes::of_node());
        loop {
            let now = control.get::<drain::Drain>("/v1/drain").await?;
            cells.extend(now.held.iter().map(|held| held.cell.clone()).take(CELLS_MAX));
            let line = progress(&now.held);
            if told.as_ref() != Some(&line) {
                at.say.step(&line);
                told = Some(line);
            }
            match now.stage.as_str() {
                "draining" => changes.wait_for_effect(control).await,
                "refused" => {
                    if at.say.is_json() {
                        say::json(&now);
                    }
                    return Err(refused(&now.held));
                }
                "not" => {
                    let what = "the drain was cancelled by another request";
                    return Err(Failure::new(Exit::Conflict, "undone", what).next("start it again: bocage node drain"));
                }
                _ => return Ok(Drained { last: now, cells }),
            }
        }
    }
}

/// What is left, in a line.
fn progress(held: &[Held]) -> String {
    let count = |what: &dyn Fn(&Held) -> bool| held.iter().filter(|held| what(held)).count();
    let votes = count(&|held| held.replica.as_deref() == Some("voter"));
    let shards = count(&|held| held.replica.as_deref() == Some("shards"));
    let (others, led) = (count(&|held| held.replica.is_some()) - votes - shards, count(&|held| held.leads));
    let instances: usize = held.iter().map(|held| held.instances).sum();
    let old = count(&|held| held.rules < 3);
    let mut text = format!(
        "remaining: {} ({} leading), {}, {}",
        say::counted(votes, "voter"),
        led,
        say::counted(others, "other replica"),
        say::counted(instances, "instance")
    );
    if shards > 0 {
        let _ = write!(text, ", shards of {}", say::counted(shards, "bucket"));
    }
    if old > 0 {
        let _ = write!(text, "; {} whose members have not all reported support for draining", say::counted(old, "app"));
    }
    text
}

fn refused(held: &[Held]) -> Failure {
    let apps: Vec<&str> = held.iter().filter(|held| !held.survives).map(|held| held.app.as_str()).collect();
    let more = apps.len().saturating_sub(NAMED_MAX);
    let mut named = apps.iter().take(NAMED_MAX).copied().collect::<Vec<_>>().join(", ");
    if more > 0 {
        let _ = write!(named, " and {more} more");
    }
    let what = format!(
        "the deadline passed, and without this node these apps would be unavailable or unable to survive another \
         failure: {named}. The node is still running and draining"
    );
    Failure::new(Exit::Partial, "not-drained", what).next(
        "if no other node has room for them, ask another operator to raise their offer; then run `bocage node drain` \
         with --deadline 1h to wait longer, --as-crash to accept the risk, or --undo to cancel",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held(replica: Option<&str>, leads: bool, instances: usize, survives: bool) -> Held {
        let replica = replica.map(str::to_owned);
        Held { cell: "c".into(), app: "guestbook".into(), replica, leads, instances, rules: 3, survives }
    }

    #[test]
    fn what_is_left_is_said_in_a_line_and_what_is_in_the_way_by_name() {
        let all = [held(Some("voter"), true, 1, false), held(Some("past"), false, 0, true), held(None, false, 2, true)];
        assert_eq!(progress(&all), "remaining: 1 voter (1 leading), 1 other replica, 3 instances");
        assert!(refused(&all).what.contains("another failure: guestbook."));
    }
}
