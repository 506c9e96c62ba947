//! The secrets that a compose file has the CLI generate.
//!
//! A failed deploy takes its secrets back, although a new database may already have stored one. So the values stay on
//! this machine until a deploy succeeds, and the next attempt uses them again.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write as _},
    path::PathBuf,
};

use bocage_protocol::id::CellId;

use crate::{
    failure::Failure,
    folders,
    project::{Project, existing::Existing},
};

/// Values for the secrets that the app lacks.
pub fn values(project: &Project, existing: Option<&Existing>) -> Result<BTreeMap<String, Vec<u8>>, Failure> {
    let wanted = project.to_generate(existing);
    let file = existing.filter(|_| !wanted.is_empty()).map(|it| file(it.cell)).transpose()?;
    let saved = file.as_ref().and_then(|it| serde_json::from_slice(&fs::read(it).ok()?).ok());
    let mut values: BTreeMap<String, String> = saved.unwrap_or_default();
    for (name, generator) in &wanted {
        values.entry(name.clone()).or_insert_with(|| generator.generate());
    }
    if let Some(file) = &file {
        let save = || -> io::Result<()> {
            fs::create_dir_all(file.with_file_name(""))?;
            // Only its owner can read a temporary file.
            let mut new = tempfile::NamedTempFile::new_in(file.with_file_name(""))?;
            new.write_all(&serde_json::to_vec(&values)?)?;
            Ok(new.into_temp_path().persist(file)?)
        };
        save().map_err(|error| Failure::io(format!("cannot write {}", file.display()), &error))?;
    }
    Ok(values.into_iter().filter(|it| wanted.contains_key(&it.0)).map(|(name, value)| (name, value.into())).collect())
}

pub fn forget(cell: CellId) {
    if let Ok(file) = file(cell) {
        let _ = fs::remove_file(file);
    }
}

fn file(cell: CellId) -> Result<PathBuf, Failure> {
    Ok(folders::projects()?.join(format!("{cell}.generated")))
}
