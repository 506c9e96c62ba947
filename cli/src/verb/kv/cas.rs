//! `bocage kv cas`: compare and swap: write a key only if it still is what was read.
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::cell::Write;
use clap::Args;

use super::{Place, value};
use crate::say::Results as _;

#[derive(Debug, Args)]
pub(crate) struct Cas {
    #[command(flatten)]
    place: Place,
    /// Key name
    key: String,
    /// Expected version, from `kv get --output json`; 0 means that the key must not exist
    #[arg(long, value_name = "VERSION")]
    expect: u64,
    /// Value to write, or - to read it from stdin
    #[arg(allow_hyphen_values = true)]
    value: String,
}

impl Cas {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let opened = self.place.open(at).await?;
        let value = Some(value(self.value)?);
        let (store, expected) = (self.place.store, self.expect);
        let applied = opened.write(Write::Swap { store, key: self.key.clone(), expected, value }).await?;
        if applied.outcome == "conflict" {
            let found = match applied.number {
                0 => "it does not exist".to_owned(),
                version => format!("its version is {version}"),
            };
            let what = format!("{} was expected at version {expected}, but {found}; nothing was written", self.key);
            return Err(Failure::new(Exit::Conflict, "conflict", what)
                .next(format!("read it again: bocage kv get {} {} --output json", self.place.app, self.key)));
        }
        at.say.done(&applied, format!("Wrote {} (version {}).", self.key, applied.number));
        Ok(())
    }
}
