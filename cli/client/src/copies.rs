//! Words the state of a copy of an app's data.

use std::time::Duration;

use bocage_api::{copies::DataCopy, time::wall, words::CopyState};

use crate::say;

/// For a table. `None` if the node has not reported.
pub fn state(copies: &[DataCopy], node: &str) -> Option<String> {
    let copy = copies.iter().rfind(|it| it.node_id == node)?;
    Some(say::printable(&match (copy.state(), &copy.problem) {
        (CopyState::Current, _) => "up to date".into(),
        (CopyState::Copying, _) if copy.copied_percent > 0 => format!("copying, {}% done", copy.copied_percent),
        (CopyState::Copying, _) if copy.position.is_none() => "no copy yet".into(),
        (CopyState::Behind | CopyState::Copying, _) => age(copy.complete_until_ms),
        (CopyState::Failed, Some(problem)) => format!("failed: {problem}"),
        (CopyState::Failed | CopyState::Full, _) => format!("disk {}", copy.state),
        (CopyState::Unavailable, _) => "volume service not answering".into(),
        _ => copy.state.clone(),
    }))
}

pub fn age(complete_until_ms: Option<u64>) -> String {
    complete_until_ms.map_or("possibly behind".into(), |ms| {
        let ago = say::duration(Duration::from_secs(wall().0.saturating_sub(ms).div_ceil(1_000)));
        format!("complete until {} ({ago} ago)", say::time(ms))
    })
}

/// For an app with volumes that has never started.
pub fn after_failed_first_start(app: &str) -> String {
    format!(
        "The volumes keep what the failed start wrote. A database that was only half set up may refuse to start, or \
         lack its users and tables.\nTo start afresh, deploy the fix first. Then run `bocage volumes empty {app}` \
         and `bocage restart {app}`."
    )
}
