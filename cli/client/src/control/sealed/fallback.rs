//! Whether a request may go unprotected. Only a relay says that a node is too old, so that is never done silently.

use std::{env, fs, path::PathBuf, sync::Once};

use bocage_protocol::cell::Token;

use super::{App, known, unprotected};
use crate::{
    failure::{Exit, Failure},
    folders, say,
};

const VARIABLE: &str = "BOCAGE_END_TO_END";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// Falls back with a warning, unless the app's nodes are known to be new enough.
    Auto,
    Require,
    Off,
}

impl Mode {
    pub(super) fn from_environment() -> Result<Self, Failure> {
        match &*env::var_os(VARIABLE).unwrap_or_default().to_string_lossy() {
            "" | "auto" => Ok(Self::Auto),
            "require" => Ok(Self::Require),
            "off" => Ok(Self::Off),
            other => Err(Failure::new(Exit::Usage, "end-to-end", format!("{VARIABLE} cannot be {other:?}"))
                .next("use auto, require or off")),
        }
    }

    pub(super) fn fall_back(self, app: &App<'_>, why: &str, is_excused: bool) -> Result<(), Failure> {
        static WARNING: Once = Once::new();
        // Only an upgraded cell accepts a token with a role.
        let token = app.control.signer.as_ref().and_then(|it| Token::open(it.delegation.as_ref()?));
        let is_upgraded = token.is_some_and(|it| it.role.is_some()) || marker(app).is_some_and(|it| it.exists());
        if self == Self::Require || (is_upgraded && !is_excused) {
            let doubt =
                if is_upgraded { ". The app's nodes are known to support it, so a relay may be lying" } else { "" };
            return Err(unprotected(format!("refusing to continue without end-to-end encryption: {why}{doubt}"))
                .next(format!("choose another node with --node, or trust this one with {VARIABLE}=off")));
        }
        WARNING.call_once(|| {
            say::warning(format!(
                "continuing without end-to-end encryption, so relays can read and alter the data: {why}"
            ));
        });
        Ok(())
    }
}

/// Best effort: without the record, a downgrade still causes a warning.
pub(super) fn remember(app: &App<'_>) {
    if let Some(path) = marker(app).filter(|it| !it.exists()) {
        let _ = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, ""));
    }
}

/// Named after what the user chose. A relay could make up another cell or mesh.
fn marker(app: &App<'_>) -> Option<PathBuf> {
    let name = known(app.cell, |it| it.name.clone())?;
    let key = blake3::hash(format!("{} {} {name}", app.tenant, app.control.target.to_argument()).as_bytes());
    Some(folders::projects().ok()?.with_file_name("end-to-end").join(key.to_hex().as_str()))
}
