//! `bocage node pause`: waits for the node's turn to stop, moves its instances away, and keeps its copies.

use std::{fmt::Write as _, time::Duration};

use bocage_client::{
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    whose::Whose,
};
use bocage_node::internal::{NewPause, Pause as State, PauseState, Remark};
use bocage_protocol::internal::pause::PAUSE_MAX;
use clap::Args;
use tokio::time::{Instant, sleep};

use crate::{
    quantity::Time,
    say::{self, Results as _},
};

const PATH: &str = "/v1/node/pause";
const POLL_EVERY: Duration = Duration::from_millis(500);
/// A shorter pause could end before the machine has begun to shut down.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// Apps that one reason names. The others are counted.
const NAMED_MAX: usize = 5;

#[derive(Debug, Args)]
#[command(after_help = "The node resumes when its daemon starts again, or when the time has passed.

Example:
  sudo bocage node pause --for 20m && sudo reboot")]
pub(crate) struct Pause {
    #[command(flatten)]
    whose: Whose,
    /// How long the node may stay down before its copies are replaced, at most 1h
    #[arg(long = "for", value_name = "TIME", default_value = "15m")]
    absence: Time,
    /// Give up with status 7 if the node is not paused by then [default: no limit]
    #[arg(long, value_name = "TIME")]
    wait: Option<Time>,
    /// Only say whether the node may stop now, and exit with status 7 if not
    #[arg(long, conflicts_with_all = ["absence", "wait", "undo"])]
    check: bool,
    /// Resume without a restart, and move the instances back
    #[arg(long, conflicts_with_all = ["absence", "wait"])]
    undo: bool,
}

impl Pause {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let control = self.whose.control(at)?;
        if self.check {
            return check(&control, at).await;
        }
        if self.undo {
            let was_running = read(&control).await?.state == PauseState::Running;
            let state = resume(&control, at).await?;
            at.say.done(&state, if was_running { "The node was not paused." } else { "The node has resumed." });
            return Ok(());
        }
        let state = pause(&control, at, self.absence.0, self.wait.map(|wait| wait.0)).await?;
        at.say.done(&state, verdict(&state));
        Ok(())
    }
}

/// Returns when the node is paused. If this is interrupted, the node drops the order by itself.
pub(crate) async fn pause(
    control: &Control,
    at: &Invocation,
    absence: Duration,
    wait: Option<Duration>,
) -> Result<State, Failure> {
    if !(PAUSE_MIN..=PAUSE_MAX).contains(&absence) {
        let what = format!("--for must be from {} to {}", say::duration(PAUSE_MIN), say::duration(PAUSE_MAX));
        let advice = if absence < PAUSE_MIN { "use --for 15m" } else { "for a longer stop, run: bocage node drain" };
        return Err(Failure::new(Exit::Usage, "pause", what).next(advice));
    }
    warn_of_unprotected(&read(control).await?);
    let order = Some(NewPause::new(absence));
    let (began, mut told, mut was_paused) = (Instant::now(), String::new(), false);
    loop {
        control.put_json(PATH, &order).await?;
        let state = read(control).await?;
        let is_paused = state.state == PauseState::Paused && state.may_stop;
        // Only an order that reaches a paused node outlasts this command.
        match (std::mem::replace(&mut was_paused, is_paused), is_paused) {
            (true, true) => return Ok(state),
            (false, true) => continue,
            (_, false) => {}
        }
        if let Some(wait) = wait.filter(|wait| began.elapsed() >= *wait) {
            let what = format!("the node is not paused after {}: {}", say::duration(wait), progress(&state));
            return Err(Failure::new(Exit::Partial, "not-paused", what)
                .next("the node takes work again by itself; repeat the command with a longer --wait"));
        }
        tell(at, &mut told, progress(&state));
        sleep(POLL_EVERY).await;
    }
}

/// Returns when the node's copies are current and its instances are back.
pub(crate) async fn resume(control: &Control, at: &Invocation) -> Result<State, Failure> {
    read(control).await?;
    control.put_json(PATH, &None::<NewPause>).await?;
    let mut told = String::new();
    loop {
        let state = read(control).await?;
        if state.state != PauseState::Resuming {
            return Ok(state);
        }
        tell(at, &mut told, progress(&state));
        sleep(POLL_EVERY).await;
    }
}

/// A line for `node status` and `node apps`. Empty if the node is running as usual, or cannot say.
pub(super) async fn notice(control: &Control) -> String {
    let Some(state) = read(control).await.ok().filter(|state| state.state != PauseState::Running) else {
        return String::new();
    };
    match state.until_ms.filter(|_| state.state == PauseState::Paused).map(say::time_with_zone) {
        Some(until) => format!("paused until {until}, and taking no new work. To resume: bocage node pause --undo\n"),
        None => format!("pause: {}\n", progress(&state)),
    }
}

async fn check(control: &Control, at: &Invocation) -> Result<(), Failure> {
    let state = read(control).await?;
    warn_of_unprotected(&state);
    at.say.result(&state, |state| {
        state.obstacles.iter().fold(format!("{}\n", verdict(state)), |mut text, obstacle| {
            let _ = writeln!(text, "  {}", remark(obstacle));
            text
        })
    });
    if state.may_stop {
        return Ok(());
    }
    Err(Failure::explained(Exit::Partial, "must-not-stop", "the node must not stop now")
        .next("to wait until it may: bocage node pause"))
}

async fn read(control: &Control) -> Result<State, Failure> {
    control.get(PATH).await.map_err(|failure| match failure.exit {
        Exit::NotFound => Failure::new(Exit::Failed, "unsupported", "the running node is too old to pause")
            .next("restart it to finish its upgrade: sudo systemctl restart bocage"),
        _ => failure,
    })
}

fn tell(at: &Invocation, told: &mut String, line: String) {
    if *told != line {
        at.say.step(&line);
        *told = line;
    }
}

fn warn_of_unprotected(state: &State) {
    for unprotected in &state.unprotected {
        say::warning(remark(unprotected));
    }
}

fn verdict(state: &State) -> String {
    match (state.may_stop, state.until_ms) {
        (true, Some(until_ms)) => {
            format!("The node is paused, and may stop now. Start it again before {}.", say::time_with_zone(until_ms))
        }
        (true, None) => format!(
            "The node may stop now. Pause it first, to move its {} and keep its copies: bocage node pause",
            say::counted(state.remaining, "instance")
        ),
        (false, _) if state.obstacles.is_empty() => format!("Do not stop the node yet: {}.", progress(state)),
        (false, _) => "Do not stop the node now:".into(),
    }
}

fn progress(state: &State) -> String {
    match state.state {
        PauseState::Moving if state.remaining > 0 => {
            format!("moving {} away", say::counted(state.remaining, "instance"))
        }
        PauseState::Resuming if state.remaining == 0 => "resuming".into(),
        PauseState::Resuming => {
            format!("catching up and moving instances back, for {}", say::counted(state.remaining, "app"))
        }
        _ if state.obstacles.is_empty() => "claiming the turn to pause".into(),
        _ => format!("waiting: {}", state.obstacles.iter().map(remark).collect::<Vec<_>>().join("; ")),
    }
}

fn remark(Remark { reason, apps, .. }: &Remark) -> String {
    let mut named = apps.iter().take(NAMED_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    if apps.len() > NAMED_MAX {
        let _ = write!(named, " and {} more", apps.len() - NAMED_MAX);
    }
    say::printable(&format!("{reason} ({named})"))
}
