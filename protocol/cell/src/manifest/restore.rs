//! `[restore]`.

use std::{collections::BTreeMap, time::Duration};

use serde::Deserialize;

use super::{
    Check, ManifestError,
    document::{Document, Period},
};

/// In the release's environment: `restore.window` in seconds.
pub const RESTORE_WINDOW_VARIABLE: &str = "BOCAGE_RESTORE_WINDOW";
/// How far back a volume can be restored to any second.
const WINDOW_MAX: Duration = Duration::from_hours(35 * 24);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Section {
    window: Option<Period>,
}

impl Check<'_> {
    pub(super) fn restore(&self, document: &Document, env: &mut Vec<(String, String)>) -> Result<(), ManifestError> {
        let Some(written) = document.restore.as_ref().and_then(|it| it.window.as_ref()) else { return Ok(()) };
        let (window, has_volumes) = (written.get_ref().0, !document.volumes.as_ref().is_none_or(BTreeMap::is_empty));
        let message = || "only volumes can be restored to a point in time".into();
        self.ensure(has_volumes, written.span(), message, "remove it, or add a volume")?;
        let fits = window.is_zero() || (Duration::from_mins(1)..=WINDOW_MAX).contains(&window);
        self.ensure(fits, written.span(), || "the window is out of range".into(), "use 1m to 35d, or 0s for none")?;
        env.retain(|(name, _)| name != RESTORE_WINDOW_VARIABLE);
        env.push((RESTORE_WINDOW_VARIABLE.into(), window.as_secs().to_string()));
        env.sort();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::manifest::Manifest;

    #[test]
    fn the_window_needs_a_volume_and_travels_in_the_environment() {
        let parse = |window: &str, rest: &str| {
            let manifest =
                Manifest::parse(&format!("app = 'a'\ncontainer.image = 'b'\nrestore.window = '{window}'\n{rest}"));
            manifest.ok().map(|it| it.env[0].1.clone())
        };
        for (window, seconds) in [("2 days", Some("172800")), ("0s", Some("0")), ("5s", None), ("36d", None)] {
            assert_eq!(parse(window, "volumes.data.path = '/data'").as_deref(), seconds, "{window}");
        }
        assert_eq!(parse("1h", ""), None);
    }
}
