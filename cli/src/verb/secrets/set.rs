//! `bocage secrets set`: the value comes from stdin or a prompt without echo; all secrets are sealed anew, under a new
//! data key, to the nodes that hold the app now.
use std::{
    fmt::Write as _,
    io::{BufRead as _, IsTerminal as _, Read as _},
};

use bocage_api::words::AppKind;
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
    regroup,
    secrets::{Updated, encryption::SECRET_BYTES_MAX},
};
use clap::Args;

use crate::{
    say::{self, Results as _},
    terminal::Unseen,
};

#[derive(Debug, Args)]
pub(crate) struct Set {
    /// App name
    app: String,
    /// Name of the secret, and of its environment variable unless a container mounts it as a file
    name: String,
    /// Delete all of the app's other secrets, even if they can no longer be decrypted
    #[arg(long)]
    anew: bool,
}

impl Set {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        if self.name.is_empty() || self.name.contains(['=', '\0']) {
            return Err(Failure::new(Exit::Usage, "name", format!("invalid secret name {:?}", self.name))
                .next("use an environment variable name, such as API_TOKEN"));
        }
        let owned = regroup::secrets::holder(at, &self.app).await?;
        let value = value(&self.name)?;
        if let Some(reason) = why_binary(&value) {
            self.allow_binary(owned.control.app_status(owned.cell).await?.kind(), reason)?;
        }
        let mut dropped = Vec::new();
        let Updated { applied, holders, .. } = regroup::secrets::change(&owned, |before| {
            let mut values = if self.anew {
                dropped = bocage_client::secrets::discard(&owned.tenant, &self.app, before)?;
                dropped.retain(|name| *name != self.name);
                bocage_client::secrets::Values::new()
            } else {
                bocage_client::secrets::decrypt(&owned.tenant, &self.app, before)?
            };
            values.insert(self.name.clone(), value.clone());
            Ok(values)
        })
        .await?;
        let mut done = format!("Set {}, encrypted for {}.", self.name, say::counted(holders, "node"));
        if !dropped.is_empty() {
            let _ = write!(done, " Deleted secrets: {}.", dropped.join(", "));
        }
        at.say.done(&applied, done);
        Ok(())
    }

    /// A binary value cannot be an environment variable, and only containers have secret files.
    fn allow_binary(&self, kind: AppKind, reason: &str) -> Result<(), Failure> {
        let Self { app, name, .. } = self;
        let what = format!("the value of {name} {reason}, so it cannot be an environment variable");
        if kind != AppKind::Container {
            let what = format!("{what}, and only containers have secret files; nothing was set");
            return Err(Failure::new(Exit::Usage, "not-text", what)
                .next(format!("encode binary data first: base64 -w0 FILE | bocage secrets set {app} {name}")));
        }
        say::warning(format!("{what}: {app} must mount it, with [container.secret_files] or a compose file's secrets"));
        Ok(())
    }
}

/// The value: a line typed unseen, or all of stdin. Text loses its last line end, and binary input is unchanged.
fn value(name: &str) -> Result<Vec<u8>, Failure> {
    let no = |error: std::io::Error| Failure::io("cannot read the value", &error);
    let stdin = std::io::stdin();
    let mut value = Vec::new();
    if stdin.is_terminal() {
        say::to_stderr(&format!("Value of {name} (not shown): "));
        let _unseen = Unseen::new();
        stdin.lock().take(SECRET_BYTES_MAX + 1).read_until(b'\n', &mut value).map_err(no)?;
        say::to_stderr("\n");
    } else {
        stdin.lock().take(SECRET_BYTES_MAX + 1).read_to_end(&mut value).map_err(no)?;
    }
    if value.last() == Some(&b'\n') && (stdin.is_terminal() || why_binary(&value).is_none()) {
        value.pop();
    }
    if value.is_empty() {
        return Err(Failure::new(Exit::Usage, "empty", "the value is empty; nothing was set")
            .next(format!("pass it on stdin: bocage secrets set APP {name} < FILE")));
    }
    if value.len() as u64 > SECRET_BYTES_MAX {
        let what = format!("an app's secrets are limited to {SECRET_BYTES_MAX} bytes in total");
        return Err(Failure::new(Exit::Usage, "too-large", what));
    }
    Ok(value)
}

fn why_binary(value: &[u8]) -> Option<&'static str> {
    match str::from_utf8(value) {
        Err(_) => Some("is not valid UTF-8"),
        Ok(text) => text.contains('\0').then_some("contains a NUL character"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_binary_if_no_variable_can_hold_it() {
        assert_eq!(why_binary("é\t\x01\r\n".as_bytes()), None);
        assert_eq!(why_binary(b"\xff\n"), Some("is not valid UTF-8"));
        assert_eq!(why_binary(b"a\0b"), Some("contains a NUL character"));
    }
}
