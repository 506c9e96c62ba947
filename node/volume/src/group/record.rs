//! Small files that hold a checksum and one value, and are replaced whole.
use std::{
    fs,
    io::{self, Write},
    path::Path,
};

use minicbor::{Decode, Encode};

use crate::{
    codec::{decode, encode, sum},
    host::{open_file, sync_directory},
};

/// `None` if the file is missing or damaged.
pub(super) fn load<T: for<'b> Decode<'b, ()>>(directory: &Path, name: &str) -> Option<T> {
    let bytes = fs::read(directory.join(name)).ok()?;
    decode(bytes.split_first_chunk().filter(|(expected, body)| **expected == sum(body))?.1).ok()
}

pub(super) fn save(directory: &Path, name: &str, value: &impl Encode<()>) -> io::Result<()> {
    let (body, draft) = (encode(value), directory.join(format!("{name}.new")));
    let mut file = open_file(&draft, true)?;
    file.write_all(&[&sum(&body)[..], &body].concat())?;
    file.sync_data()?;
    fs::rename(draft, directory.join(name))?;
    sync_directory(directory)
}
