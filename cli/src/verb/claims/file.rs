//! A signed claim as one line of text, which survives being pasted into an email.

use std::{
    fs::File,
    io::{Read as _, Write as _},
    path::Path,
};

use bocage_api::access::{from_text, to_text};
use bocage_client::failure::{Exit, Failure};
use bocage_protocol::{claims::Attestation, identity::Signed, text};

const PREFIX: &str = "bocage-claim-1.";
/// No more of a claim file is read.
const FILE_BYTES_MAX: u64 = 16 << 10;

pub(super) fn read(path: &Path) -> Result<Signed<Attestation>, Failure> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|error| Failure::io(path.display(), &error))?;
    text::decode(&bytes).ok().and_then(|text| from_text(PREFIX, &text)).ok_or_else(|| {
        Failure::new(Exit::Usage, "claim", format!("{} is not a claim, or is incomplete", path.display()))
            .next(format!("use the file from `bocage claims issue --out`, which starts with {PREFIX}"))
    })
}

/// Never overwrites a file, which could be the attestor's key.
pub(super) fn write(path: &Path, claim: &Signed<Attestation>) -> Result<(), Failure> {
    File::create_new(path)
        .and_then(|mut file| writeln!(file, "{}", to_text(PREFIX, claim)))
        .map_err(|error| Failure::io(path.display(), &error).next("choose another file with --out"))
}
