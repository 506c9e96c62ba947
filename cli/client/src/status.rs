//! Reads an app's status, even without a quorum, and says it in a line.

use std::{collections::BTreeSet, fmt::Write as _, time::Duration};

use bocage_api::{
    app::{AppStatus, Cell, Replica},
    health::room::INSTANCE_WAITS,
    rollout::FullStatus,
    words::{HealthState, InstanceState},
};
use bocage_protocol::id::CellId;

use crate::{control::Control, failure::Failure, say};

/// After this long without an answer, a single voter is asked.
pub const SLOW: Duration = Duration::from_secs(2);

/// The time that a node may spend on dead voters before it asks a live one.
const DEAD_VOTERS_MAX: Duration = Duration::from_secs(8);

/// Without a quorum this fails, after it has shown what one voter knows.
pub async fn current(control: &Control, cell: CellId, allow_stale: bool) -> Result<FullStatus, Failure> {
    let path = format!("/v1/cells/{cell}/last-status");
    let warn = async {
        let last = loop {
            tokio::time::sleep(SLOW).await;
            if let Some(last) = control.long_poll(&path, DEAD_VOTERS_MAX).await.ok().filter(lacks_quorum) {
                break last;
            }
        };
        if allow_stale {
            return Ok(last);
        }
        control.say.step(format!("{} Waiting for a quorum.", verdict(&last.status)));
        std::future::pending().await
    };
    let result = tokio::select! {
        result = control.full_status(cell) => result,
        stale = warn => stale,
    };
    let failure = match result {
        Err(failure) if failure.is_passing() => failure,
        result => return result,
    };
    let Some(last) = control.long_poll(&path, DEAD_VOTERS_MAX).await.ok().filter(lacks_quorum) else {
        return Err(failure);
    };
    control.say.step(format!(
        "\nAs one voter last saw it:\n{}\n\n{}",
        verdict(&last.status),
        shown(&last.status, true)
    ));
    let what = format!("{} ({})", verdict(&last.status), failure.what);
    Err(Failure { what, ..failure }
        .next(format!("wait for its nodes to return, or see what is left: bocage recover {} --look", last.status.app)))
}

pub fn lacks_quorum(FullStatus { status, .. }: &FullStatus) -> bool {
    status.health.state() == HealthState::Down && status.cells.iter().all(|cell| cell.leader.is_none())
}

pub fn verdict(AppStatus { app, health, .. }: &AppStatus) -> String {
    let state = say::printable(&health.state);
    let state = match &state[..] {
        "healthy" | "idle" => say::green(&state),
        "degraded" | "down" => say::red(&state),
        "unknown" => "of unknown health".into(),
        _ => state,
    };
    format!("{} is {state}. {}", say::bold(app), say::printable(&health.summary))
}

/// Which resource an instance is waiting for, and where, if the cell has recorded that.
pub fn shortage(status: &AppStatus) -> Option<&str> {
    let (_, rest) = status.health.summary.split_once(INSTANCE_WAITS)?;
    Some(rest.split_once(". ").map_or(rest, |(sentence, _)| sentence).trim_end_matches('.'))
}

pub fn newest_served(status: &AppStatus) -> Option<u64> {
    status.instances.iter().filter_map(|it| it.release).max()
}

fn moves(status: &AppStatus) -> Option<String> {
    let rows = status
        .moves
        .iter()
        .map(|it| [&it.placement, &it.operator, &it.site, &it.cause, &it.reason].map(|text| say::printable(text)));
    let table = say::table(["TO MOVE", "OPERATOR", "SITE", "CAUSE", "REASON"], rows);
    let hint = "A move that stays here means that no qualifying node has taken the work. See why: bocage plan";
    (!status.moves.is_empty()).then(|| format!("\n{table}{hint}\n"))
}

/// Without the verdict. Unless `is_verbose`, it leaves out what needs no attention.
pub fn shown(status: &AppStatus, is_verbose: bool) -> String {
    let mut text = say::bold(&status.app);
    let current = status.releases.iter().find(|release| release.current);
    if let Some(current) = current {
        let _ = write!(text, "  release {} (deployed {})", current.number, say::time(current.deployed_ms));
    }
    let _ = write!(text, ", {} to {} instances", status.scale_min, status.scale_max);
    if let Some(removed) = status.removed_ms {
        let _ = write!(text, "; {}", say::red(&format!("deleted {}", say::time(removed))));
    }
    text.push('\n');
    for cell in &status.cells {
        let is_sound =
            cell.leader.is_some() && cell.replicas.iter().all(|it| it.reachable != Some(false) && !it.misplaced);
        text.push_str(&if is_verbose || !is_sound { of_cell(cell) } else { places(cell) });
    }
    let rows = status.instances.iter().map(|instance| {
        let mut state = instance.state.clone();
        if let Some(release) = instance.release.filter(|serves| current.is_none_or(|it| it.number != *serves)) {
            let _ = write!(state, " release {release}");
        }
        if let Some(reason) = &instance.reason {
            let _ = write!(state, ": {reason}");
        }
        [
            instance.number.to_string(),
            state,
            instance.operator.clone(),
            instance.jurisdiction.clone(),
            instance.site.clone(),
            say::short(&instance.node_id),
            instance.generation.to_string(),
            instance.why.clone(),
        ]
    });
    text.push('\n');
    text.push_str(&if is_verbose {
        say::table(["INSTANCE", "STATE", "OPERATOR", "JURISDICTION", "SITE", "NODE", "GENERATION", "REASON"], rows)
    } else {
        let brief = |[number, state, operator, jurisdiction, site, ..]: [String; 8]| {
            [number, state, operator, jurisdiction, site]
        };
        say::table(["INSTANCE", "STATE", "OPERATOR", "JURISDICTION", "SITE"], rows.map(brief))
    });
    let (running, wanted) = (running_at_home(status), status.scale_min as usize);
    if let Some(misplaced) = misplaced(status) {
        let stays = "Each moves once a node has capacity for its replacement, within max_price and scale.max.";
        let _ = writeln!(text, "\n{}. {stays}", say::red(&misplaced));
    } else if running < wanted && status.removed_ms.is_none() {
        let few = format!("only {running} of {wanted} home instances are running");
        let _ = writeln!(text, "\n{}: {}", say::red(&few), why_too_few(status));
    }
    text.extend(moves(status));
    text.extend(load(status));
    text.extend(jobs(status));
    if is_verbose && !status.secrets.is_empty() {
        let _ = writeln!(text, "\nsecrets: {}", status.secrets.join(", "));
    }
    text
}

fn load(status: &AppStatus) -> Option<String> {
    let scaling = status.scaling.as_ref()?;
    if !status.instances.is_empty() && status.instances.iter().all(|it| it.state() == InstanceState::Parked) {
        return Some("\nidle: the next request starts an instance\n".into());
    }
    let mut text = format!(
        "\nload: about {} requests in flight, target {} per instance; {} needed\n",
        scaling.concurrency,
        scaling.target_concurrency,
        say::counted(scaling.needed as usize, "instance")
    );
    if let Some(limit) = &scaling.limited_by {
        let fix = match &limit[..] {
            "max" if !status.volumes.is_empty() => "an app with volumes runs one instance, so raise its resources",
            "max" => "raise scale.max",
            "max_price" => "raise place.max_price",
            "budget" => "raise the monthly budget",
            _ => "no other node in place.home has had room for an instance within max_price or the price ceiling",
        };
        let _ = writeln!(text, "{}: {fix}", say::red(&format!("growth is limited by {limit}")));
    }
    (scaling.needed > 0).then_some(text)
}

fn jobs(status: &AppStatus) -> Option<String> {
    let time = |ms: Option<u64>| ms.map_or_else(|| "never".to_owned(), say::time);
    let rows = status.cron.iter().map(|job| {
        [
            job.name.clone(),
            job.schedule.clone(),
            time(job.next_ms),
            time(job.last_ms),
            say::printable(job.result.as_deref().unwrap_or_default()),
        ]
    });
    (!status.cron.is_empty()).then(|| format!("\n{}", say::table(["JOB", "SCHEDULE", "NEXT", "LAST", "RESULT"], rows)))
}

/// How many instances serve that count towards `scale.min`.
pub fn running_at_home(status: &AppStatus) -> usize {
    status.instances.iter().filter(|it| it.state() == InstanceState::Running && !it.away && !it.misplaced).count()
}

/// Why an app has fewer instances than its tenant wants, as far as they show it.
pub fn why_too_few(status: &AppStatus) -> &str {
    let at_home = |state| status.instances.iter().find(|it| !it.away && it.state == state);
    let failed = at_home("failed").and_then(|it| it.reason.as_deref());
    let starts = at_home("starting").map(|_| "more are starting");
    let lost = at_home("unreachable").map(|_| "a node is not responding");
    failed
        .or(starts)
        .or_else(|| shortage(status))
        .or(lost)
        .unwrap_or("each needs a separate node with free capacity, within max_price or the price ceiling")
}

/// What stands where the current release has no place for it, if anything does.
fn misplaced(status: &AppStatus) -> Option<String> {
    let replicas = status.cells.iter().flat_map(|cell| &cell.replicas).filter(|it| it.misplaced);
    let replicas: Vec<&str> = replicas.map(|it| it.jurisdiction.as_str()).collect();
    let instances = status.instances.iter().filter(|it| it.misplaced);
    let instances: Vec<&str> = instances.map(|it| it.jurisdiction.as_str()).collect();
    let laws: BTreeSet<&str> = replicas.iter().chain(&instances).copied().collect();
    let counts =
        [(replicas.len(), "replica"), (instances.len(), "instance")].into_iter().filter(|(count, _)| *count > 0);
    let counts: Vec<String> = counts.map(|(count, noun)| say::counted(count, noun)).collect();
    let laws = laws.into_iter().collect::<Vec<_>>().join(", ");
    (!counts.is_empty()).then(|| format!("waiting to move out of {laws}: {}", counts.join(" and ")))
}

/// Tells who has just made a release current that it moves his app, if it does. It is current whether or not a node can say so now.
pub async fn tell_of_a_move(control: &Control, cell: CellId) {
    let Ok(status) = control.app_status(cell).await else { return };
    if let Some(misplaced) = misplaced(&status) {
        control.say.step(format!(
            "{misplaced}; each stays until it is replaced. Check progress: bocage status {}",
            status.app
        ));
    }
}

fn places(cell: &Cell) -> String {
    let place = |replica: &Replica| format!("{} ({})", replica.operator, replica.jurisdiction);
    let places: Vec<_> = cell.replicas.iter().map(place).collect();
    format!("replicas at {}; survives {}\n", places.join(", "), survives(&cell.grade))
}

fn of_cell(cell: &Cell) -> String {
    let mut text = format!(
        "\ncell {}  recovery epoch {}, writer {}, survives {}\n",
        say::short(&cell.cell),
        cell.line,
        cell.writer,
        survives(&cell.grade)
    );
    text.push_str(&say::table(
        ["REPLICA", "OPERATOR", "JURISDICTION", "SITE", "NODE", "APPLIED", "REASON"],
        cell.replicas.iter().map(|replica| {
            let leads = cell.leader.as_ref() == Some(&replica.node_id);
            let role = if leads { "leader" } else { &replica.role };
            [
                if replica.reachable == Some(false) { format!("{role} (unreachable)") } else { role.to_owned() },
                replica.operator.clone(),
                replica.jurisdiction.clone(),
                replica.site.clone(),
                say::short(&replica.node_id),
                replica.applied.map_or_else(|| "unknown".to_owned(), |applied| applied.to_string()),
                replica.why.clone(),
            ]
        }),
    ));
    text
}

/// What a grade promises, in a sentence's end.
pub fn survives(grade: &str) -> String {
    match grade {
        "nothing" => say::red("no failures"),
        "operator" => "the loss of any one operator".to_owned(),
        "site" => "the loss of any one operator or site".to_owned(),
        "jurisdiction" => "the loss of any one operator, site or jurisdiction".to_owned(),
        other => other.to_owned(),
    }
}
