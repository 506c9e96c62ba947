//! `bocage secrets set`: the value comes from stdin or a prompt without echo; all secrets are sealed anew, under a new
//! data key, to the nodes that hold the app now.
use std::{
    fmt::Write as _,
    io::{BufRead as _, IsTerminal as _, Read as _},
};

use bocage_node::{control::api::Sealed, sealing};
use bocage_protocol::{
    cell::{Secrets, TenantAction, rollout::Intent},
    codec,
    id::{CellId, NodeId},
    identity::PublicKey,
};
use clap::Args;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::Updated;
use crate::{
    control::Control,
    failure::{Exit, Failure},
    group,
    invocation::Invocation,
    say,
    tenant::Tenant,
};

/// All secrets of an app have at most so many bytes.
const SECRET_BYTES_MAX: u64 = 64 << 10;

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
        let owned = group::secrets::holder(at, &self.app).await?;
        let value = value(&self.name)?;
        if let Some(reason) = why_binary(&value) {
            self.allow_binary(&owned.control.app_status(owned.cell).await?.kind, reason)?;
        }
        let mut dropped = Vec::new();
        let Updated { applied, holders, .. } = group::secrets::change(&owned, |before| {
            let mut values = if self.anew {
                dropped = super::discard(&owned.tenant, &self.app, before)?;
                dropped.retain(|name| *name != self.name);
                super::Values::new()
            } else {
                super::decrypt(&owned.tenant, &self.app, before)?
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
    fn allow_binary(&self, kind: &str, reason: &str) -> Result<(), Failure> {
        let Self { app, name, .. } = self;
        let what = format!("the value of {name} {reason}, so it cannot be an environment variable");
        if kind != "container" {
            let what = format!("{what}, and only containers have secret files; nothing was set");
            return Err(Failure::new(Exit::Usage, "not-text", what)
                .next(format!("encode binary data first: base64 -w0 FILE | bocage secrets set {app} {name}")));
        }
        say::warning(format!("{what}: {app} must mount it, with [container.secret_files] or a compose file's secrets"));
        Ok(())
    }
}

/// An app's secrets as they are now, and who holds them.
pub(crate) async fn sealed(control: &Control, cell: CellId) -> Result<Sealed, Failure> {
    control.get(&format!("/v1/cells/{cell}/secrets")).await
}

/// Replaces the secrets in `sealed` with these, under a new data key for the app's present nodes.
pub(crate) async fn seal(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    sealed: &Sealed,
    values: &[(String, Vec<u8>)],
    intent: Intent,
) -> Result<Updated, Failure> {
    let secrets = encrypt(tenant, sealed, values)?;
    let generation = secrets.key_generation;
    let applied = control.submit(cell, &tenant.change(Some(cell), TenantAction::Secrets(secrets), intent)).await?;
    Ok(Updated { applied, holders: holders(sealed).len(), generation })
}

pub(crate) fn encrypt(tenant: &Tenant, sealed: &Sealed, values: &[(String, Vec<u8>)]) -> Result<Secrets, Failure> {
    let holders = holders(sealed);
    if holders.is_empty() {
        let what = "this node has no encryption key for any of the app's nodes yet";
        return Err(Failure::new(Exit::Failed, "no-holders", what).next("retry in a few seconds"));
    }
    let generation = before(sealed)?.key_generation + 1;
    let secrets = sealing::seal_all(generation, &tenant.key.keys, &holders, values);
    let size: usize = secrets.values.iter().map(|(name, value)| name.len() + value.len()).sum();
    if size as u64 > SECRET_BYTES_MAX {
        let what = format!("the app's secrets would take {size} bytes encrypted, but the limit is {SECRET_BYTES_MAX}");
        return Err(Failure::new(Exit::Usage, "too-large", what)
            .next("shorten the values, or delete unused secrets: bocage secrets unset APP NAME"));
    }
    Ok(secrets)
}

pub(crate) fn before(sealed: &Sealed) -> Result<Secrets, Failure> {
    let unreadable =
        |why: String| Failure::new(Exit::Failed, "other-version", format!("cannot parse the node's response: {why}"));
    let bytes =
        data_encoding::BASE64.decode(sealed.secrets.as_bytes()).map_err(|error| unreadable(error.to_string()))?;
    codec::decode("secrets", &bytes).map_err(|error| unreadable(error.to_string()))
}

/// Nodes with the keys that secrets are sealed to: `node:key`, both in the alphabet of ids.
pub(crate) fn holders(sealed: &Sealed) -> Vec<(NodeId, PublicKey)> {
    let holder = |text: &String| {
        let (node, key) = text.split_once(':')?;
        Some((node.parse().ok()?, PublicKey(key.parse::<NodeId>().ok()?.0)))
    };
    sealed.holders.iter().filter_map(holder).collect()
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

/// While it lives, the terminal does not show what is typed.
pub(crate) struct Unseen(Option<rustix::termios::Termios>);

impl Unseen {
    pub(crate) fn new() -> Self {
        let before = tcgetattr(std::io::stdin()).ok();
        if let Some(mut quiet) = before.clone() {
            quiet.local_modes.remove(LocalModes::ECHO);
            let _ = tcsetattr(std::io::stdin(), OptionalActions::Now, &quiet);
        }
        Self(before)
    }
}

impl Drop for Unseen {
    fn drop(&mut self) {
        if let Some(before) = &self.0 {
            let _ = tcsetattr(std::io::stdin(), OptionalActions::Now, before);
        }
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

    #[test]
    fn holders_without_a_known_key_are_left_out() {
        let node = NodeId([1; 32]);
        let key = NodeId([2; 32]);
        let sealed = Sealed { secrets: String::new(), holders: vec![format!("{node}:{key}"), node.to_string()] };
        assert_eq!(holders(&sealed), [(node, PublicKey([2; 32]))]);
    }
}
