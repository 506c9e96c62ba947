//! The flags that limit a new key.

use bocage_client::failure::{Exit, Failure};
use bocage_formats::rights::{Right, Rights};
use clap::{
    Args,
    builder::{NonEmptyStringValueParser, PossibleValuesParser},
};

use crate::say;

#[derive(Debug, Args)]
pub(super) struct Access {
    /// Deny all writes
    #[arg(long)]
    pub(super) read_only: bool,
    /// Give the key only these rights, such as put for backups
    #[arg(long, value_name = "RIGHTS", value_delimiter = ',', conflicts_with_all = ["tenant", "read_only"],
        value_parser = PossibleValuesParser::new(Right::ALL.iter().map(|it| it.name())))]
    allow: Vec<String>,
    /// Limit the key to objects whose names start with this; repeatable; the default rights are get,list,put,delete
    #[arg(long, conflicts_with = "tenant", value_parser = NonEmptyStringValueParser::new())]
    prefix: Vec<String>,
}

impl Access {
    /// `None` for an unrestricted key.
    pub(super) fn rights(&self) -> Result<Option<Rights>, Failure> {
        let named: Vec<_> = Right::ALL.iter().copied().filter(|it| self.allow.contains(&it.name().into())).collect();
        let allowed = match &named[..] {
            [] if self.prefix.is_empty() => return Ok(None),
            [] if self.read_only => &[Right::Get, Right::List][..],
            [] => &[Right::Get, Right::List, Right::Put, Right::Delete],
            named => named,
        };
        if allowed.contains(&Right::Configure) && !self.prefix.is_empty() {
            return Err(Failure::new(Exit::Usage, "prefix", "the right to configure applies to the whole bucket")
                .next("omit it or --prefix"));
        }
        Ok(Some(Rights::new(allowed, self.prefix.clone())))
    }
}

/// Whether the key may upload but not delete. Without versioning, it can still destroy an object by overwriting it.
pub(super) fn only_adds(rights: &Rights) -> bool {
    let has = |right: Right| rights.allowed.contains(right.name());
    has(Right::Put) && !has(Right::Delete)
}

pub(super) fn describe(Rights { allowed, prefixes, .. }: &Rights) -> String {
    let allowed = allowed.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    say::printable(&if prefixes.is_empty() { allowed } else { format!("{allowed} in {}", prefixes.join(", ")) })
}
