//! Lists with more values than their key takes. The TOML reader leaves the rest unread and says nothing: `nodes = [0, 1, 4]` would be two nodes.
use serde_json::Value;
use toml::{Spanned, de::DeValue};

use super::{ScenarioError, source::Source};

/// Holds what a file says under a key against what was read of it.
///
/// # Errors
/// At the first list that was not read to its end.
pub(super) fn refuse(
    source: &Source,
    key: &str,
    said: &Spanned<DeValue<'_>>,
    read: &Value,
) -> Result<(), ScenarioError> {
    match (said.get_ref(), read) {
        (DeValue::Table(table), _) => table.iter().try_for_each(|(key, said)| {
            let key = key.get_ref().as_ref();
            read.get(key).map_or(Ok(()), |read| refuse(source, key, said, read))
        }),
        (DeValue::Array(items), Value::Array(read)) if items.len() > read.len() => {
            let what = format!("{key} takes {} values, and has {}", read.len(), items.len());
            let range = "the first and the last of a range; nodes that lie apart need a table each";
            Err(source.mistake(said.span(), what, (key == "nodes").then(|| range.to_owned())))
        }
        (DeValue::Array(items), Value::Array(read)) => {
            items.iter().zip(read).try_for_each(|(said, read)| refuse(source, key, said, read))
        }
        _ => Ok(()),
    }
}
