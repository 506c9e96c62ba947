//! What is left of an app, and what a recovery would lose.

use std::{fmt::Write as _, time::Duration};

use bocage_api::recover::{FullSurvey, Loss};
use bocage_client::copies;
use bocage_protocol::time::Timestamp;

use crate::say;

/// What is left, for people.
pub(super) fn shown(FullSurvey { survey, copies, lost_volume_epoch, .. }: &FullSurvey) -> String {
    let mut text = format!(
        "{}  recovery epoch {}, {} of {} voters reachable\n",
        say::bold(&survey.app),
        survey.line,
        survey.voters_there,
        survey.voters
    );
    let rows = survey.survivors.iter().map(|held| {
        [
            say::short(&held.node_id),
            held.role.clone(),
            format!("epoch {}", held.line),
            held.index.to_string(),
            say::time(held.newest_ms),
            match (&held.stopped, held.alone_for_ms) {
                (Some(why), _) if copies.iter().any(|it| it.node_id == held.node_id) => format!("unusable: {why}"),
                (Some(why), _) => format!("stopped: {why}"),
                (None, _) if let Some(state) = copies::state(copies, &held.node_id) => format!("data: {state}"),
                (None, Some(ms)) => format!("isolated for {}", spoken(ms)),
                (None, None) => "isolated since startup".to_owned(),
            },
        ]
    });
    text.push_str(&say::table(["SURVIVOR", "ROLE", "EPOCH", "INDEX", "NEWEST", ""], rows));
    for missing in &survey.missing {
        let why = missing.why.as_deref().unwrap_or("unreachable");
        let _ = writeln!(
            text,
            "missing: {} {} in {}: {why}",
            missing.role,
            say::short(&missing.node_id),
            missing.jurisdiction
        );
    }
    for kept in &survey.kept {
        let node = say::short(&kept.node_id);
        let _ = writeln!(
            text,
            "recovery epoch {} is retained on {node} up to index {}: bocage export {} --line {}",
            kept.line, kept.index, survey.app, kept.line
        );
    }
    let has_base = survey.survivors.first().is_some_and(|it| it.stopped.is_none());
    if survey.majority && lost_volume_epoch.is_some() {
        text.push_str("The app has a quorum, but its volumes have none.\n");
        text.extend(has_base.then(|| worst(&survey.loss, Timestamp(survey.at_ms))));
        return text;
    }
    if survey.majority {
        text.push_str("No recovery is needed: a quorum is reachable.\n");
    } else if has_base {
        text.push_str(&worst(&survey.loss, Timestamp(survey.at_ms)));
    }
    for law in &survey.cut_off {
        let _ = writeln!(
            text,
            "No node in home jurisdiction {law} is reachable. The app may still be running there, \
             so recovering now risks a split brain."
        );
    }
    if survey.threshold > 0 {
        let all = survey.operators.len();
        let _ = writeln!(
            text,
            "Recovery requires signatures from you and {} of {}.",
            survey.threshold,
            say::counted(all, "operator")
        );
    }
    text
}

/// What a recovery would lose at worst.
fn worst(loss: &Loss, now: Timestamp) -> String {
    let window = loss.window_ms.unwrap_or_else(|| now.0.saturating_sub(loss.newest_ms));
    let known = match loss.entries_known {
        0 => "no reachable node knows of a missing write".to_owned(),
        known => {
            format!("{} known to be missing", say::counted(usize::try_from(known).unwrap_or(usize::MAX), "write"))
        }
    };
    format!(
        "worst case: writes acknowledged in the last {} (since {}) are lost; {known}\n",
        spoken(window),
        say::time(now.0.saturating_sub(window))
    )
}

fn spoken(ms: u64) -> String {
    say::duration(Duration::from_secs(ms.div_ceil(1_000)))
}
