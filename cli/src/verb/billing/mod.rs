//! The subcommands about money. `books` fetches statements for all of them, and `view` prints reports.

pub(crate) mod view;
pub(crate) mod bill;
mod forecast;
mod verify;
pub(crate) mod budget;
#[cfg(feature = "node")]
pub(crate) mod earnings;
#[cfg(feature = "node")]
pub(crate) mod invoice;
#[cfg(feature = "node")]
pub(crate) mod invoices;
#[cfg(feature = "node")]
pub(crate) mod settle;

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use bocage_billing::{
    Error, Ledger,
    file::{self, STATEMENT_FILE_BYTES_MAX},
};
use bocage_client::failure::Failure;

use crate::say;

/// Puts the file's name in front of any error.
fn read<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, Error>) -> Result<T, Failure> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(STATEMENT_FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Err(error) => Err(Failure::io(path.display(), &error)),
        Ok(length) if length as u64 > STATEMENT_FILE_BYTES_MAX => {
            Err(Failure::io(path.display(), &io::ErrorKind::FileTooLarge.into()))
        }
        Ok(_) => parse(&bytes)
            .map_err(Failure::from)
            .map_err(|it| Failure { what: format!("{}: {}", path.display(), it.what), ..it }),
    }
}

fn read_statements(
    paths: &[PathBuf],
    mut add: impl FnMut(&mut Ledger, bocage_billing::Entry) -> Result<(), Error>,
) -> Result<Ledger, Failure> {
    let mut ledger = Ledger::default();
    for path in paths {
        read(path, |bytes| file::parse(bytes)?.entries().try_for_each(|entry| add(&mut ledger, entry.clone())))?;
    }
    Ok(ledger)
}

fn warn_of_unconfirmed(ledger: &Ledger) {
    for app in ledger.unconfirmed() {
        say::warning(format!(
            "statements of {app:?} are signed by voters that its tenant has not confirmed: compare their operators with \
             `bocage status -v`. Each deploy with the tenant's key confirms the current voters"
        ));
    }
}
