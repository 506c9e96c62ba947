//! The export format: JSON in which each statement appears both readable and as signed.

use bocage_protocol::{codec, text};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{Entry, Error, Ledger};

const FORMAT: &str = "bocage-statements";
const VERSION: u32 = 1;
/// A statement file: more than a month of 1,000 apps.
pub const STATEMENT_FILE_BYTES_MAX: u64 = 1 << 30;

#[derive(Serialize, Deserialize)]
struct File<T> {
    format: String,
    version: u32,
    statements: T,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Exported {
    statement: Value,
    signed: String,
}

#[must_use]
pub fn export(ledger: &Ledger) -> String {
    let exported =
        |it: &Entry| Exported { statement: json!(it.statement), signed: BASE64.encode(&codec::encode(&it.signed)) };
    let file = File {
        format: FORMAT.into(),
        version: VERSION,
        statements: ledger.entries().map(exported).collect::<Vec<_>>(),
    };
    serde_json::to_string_pretty(&file).expect("it is plain JSON") + "\n"
}

/// Verifies every statement, and that none is repeated.
pub fn parse(bytes: &[u8]) -> Result<Ledger, Error> {
    let foreign =
        |why: &dyn std::fmt::Display| Error::Invalid(format!("not a file from `bocage bill --export`: {why}"));
    let text = text::decode(bytes).map_err(|error| foreign(&error))?;
    let head: File<serde::de::IgnoredAny> = serde_json::from_str(&text).map_err(|error| foreign(&error))?;
    if head.format != FORMAT {
        return Err(foreign(&"its format differs"));
    }
    if head.version != VERSION {
        return Err(Error::Invalid(format!(
            "the file has version {}, and this program reads version {VERSION}",
            head.version
        )));
    }
    let file: File<Vec<Exported>> = serde_json::from_str(&text).map_err(|error| foreign(&error))?;
    let mut ledger = Ledger::default();
    for (index, exported) in file.statements.iter().enumerate() {
        ledger.insert(
            exported.verify().map_err(|why| Error::Invalid(format!("statement {} is invalid: {why}", index + 1)))?,
        )?;
    }
    Ok(ledger)
}

impl Exported {
    fn verify(&self) -> Result<Entry, Error> {
        let signed =
            BASE64.decode(self.signed.as_bytes()).ok().and_then(|bytes| codec::decode("statement", &bytes).ok());
        let entry = Entry::verify(signed.ok_or_else(|| Error::Invalid("its signed part was altered or cut".into()))?)?;
        if json!(entry.statement) != self.statement {
            return Err(Error::Invalid("it was altered: its text differs from what was signed".into()));
        }
        Ok(entry)
    }
}
