//! A party's own copies of its statements, as `MONTH/TENANT/ID.cbor`. Nothing here deletes one.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use bocage_protocol::{
    cell::billing::{Attested, Month, Statement, StatementId},
    codec,
    id::{OperatorId, TenantId},
};
use minicbor::{Decode, Encode};

use crate::{Entry, Error, Ledger, ledger};

#[derive(Clone, Debug)]
pub struct Archive(pub PathBuf);

/// A set of statement IDs, as runs from a first ID to a last number.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct Known(#[n(0)] BTreeMap<StatementId, u64>);

impl Archive {
    /// Stores a statement durably. Returns whether it is new. A less well attested one with its number is set aside.
    pub fn store(&self, entry: &Entry) -> Result<bool, Error> {
        let Entry { statement, signed } = entry;
        if let Some((path, known)) = self.find(statement)? {
            if known == *signed || Entry::verify(known.clone()).is_ok_and(|it| it.weight() >= entry.weight()) {
                return ledger::same(statement.id, &known, signed).map(|()| false);
            }
            set_aside(&path)?;
        }
        let path = self.0.join(statement.month().to_string()).join(name(statement));
        write(&path, &codec::encode(signed)).map(|()| true).map_err(|error| Error::Io(path, error))
    }

    /// Stores a statement from the cell's own state. A different one with its number is set aside as evidence.
    pub fn store_agreed(&self, entry: &Entry) -> Result<bool, Error> {
        if let Some((path, _)) = self.find(&entry.statement)?.filter(|(_, known)| known.payload != entry.signed.payload)
        {
            set_aside(&path)?;
        }
        self.store(entry)
    }

    fn find(&self, statement: &Statement) -> Result<Option<(PathBuf, Attested)>, Error> {
        let mut paths = children(&self.0)?.into_iter().map(|month| month.join(name(statement)));
        Ok(paths.find_map(|path| Self::read(&path).ok().map(|known| (path, known))))
    }

    /// The files of one month and tenant, or of all.
    pub fn list(
        &self,
        month: Option<Month>,
        tenant: Option<TenantId>,
    ) -> Result<BTreeMap<StatementId, PathBuf>, Error> {
        Ok(self.files(month, tenant)?.into_iter().collect())
    }

    /// As [`Self::list`], in order, with each tenant's file where several have one ID.
    pub fn files(&self, month: Option<Month>, tenant: Option<TenantId>) -> Result<Vec<(StatementId, PathBuf)>, Error> {
        let below =
            |parent: &Path, name: Option<String>| name.map_or_else(|| children(parent), |it| Ok(vec![parent.join(it)]));
        let id =
            |path: &Path| StatementId::try_from(path.file_name()?.to_str()?.strip_suffix(".cbor")?.to_owned()).ok();
        let mut found = Vec::new();
        for month in below(&self.0, month.map(String::from))? {
            for tenant in below(&month, tenant.map(|it| it.to_string()))? {
                found.extend(children(&tenant)?.into_iter().filter_map(|path| Some((id(&path)?, path))));
            }
        }
        found.sort();
        Ok(found)
    }

    pub fn known(&self, month: Option<Month>, tenant: Option<TenantId>) -> Result<Known, Error> {
        let mut known = Known::default();
        self.list(month, tenant)?.into_keys().for_each(|id| known.insert(id));
        Ok(known)
    }

    /// Decodes a file without checking its signatures.
    pub fn read(path: &Path) -> Result<Attested, Error> {
        let bytes = fs::read(path).map_err(|error| Error::Io(path.into(), error))?;
        codec::decode("statement", &bytes).map_err(|error| damaged(path, &error))
    }

    /// The statements that are [billable](Entry::is_billable) for any reader.
    pub fn load(&self, month: Option<Month>, tenant: Option<TenantId>) -> Result<Ledger, Error> {
        self.load_for(None, month, tenant)
    }

    /// Only a damaged file is an error: nothing that a peer can sign is.
    pub fn load_for(
        &self,
        reader: Option<OperatorId>,
        month: Option<Month>,
        tenant: Option<TenantId>,
    ) -> Result<Ledger, Error> {
        let mut entries = Vec::new();
        for (_, path) in self.files(month, tenant)? {
            let entry = Entry::verify(Self::read(&path)?).map_err(|error| damaged(&path, &error))?;
            entries.extend(entry.is_billable(reader).then_some(entry));
        }
        Ok(Ledger::reconcile(entries))
    }

    /// Frees the numbers of unbillable statements that an older version stored, so that the real ones are fetched.
    /// Returns how many it has set aside.
    pub fn weed(&self, reader: Option<OperatorId>, tenant: Option<TenantId>) -> Result<usize, Error> {
        let mut count = 0;
        for (_, path) in self.files(None, tenant)? {
            // Its signatures were checked when it was stored.
            let entry =
                Self::read(&path).ok().and_then(|signed| Some(Entry { statement: signed.open().ok()?, signed }));
            if entry.is_some_and(|it| !it.is_billable(reader)) {
                set_aside(&path)?;
                count += 1;
            }
        }
        Ok(count)
    }
}

/// Another process may have been first.
fn set_aside(path: &Path) -> Result<(), Error> {
    match fs::rename(path, path.with_extension("rejected")) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::Io(path.into(), error)),
        _ => Ok(()),
    }
}

impl Known {
    #[must_use]
    pub fn contains(&self, id: StatementId) -> bool {
        self.0.range(..=id).next_back().is_some_and(|(first, last)| first.series == id.series && id.number <= *last)
    }

    pub fn insert(&mut self, id: StatementId) {
        match self.0.range_mut(..=id).next_back() {
            Some((first, last)) if first.series == id.series && id.number <= last.saturating_add(1) => {
                *last = id.number.max(*last);
            }
            _ => drop(self.0.insert(id, id.number)),
        }
    }
}

fn name(statement: &Statement) -> String {
    format!("{}/{}.cbor", statement.tenant, statement.id)
}

fn damaged(path: &Path, why: &dyn std::fmt::Display) -> Error {
    Error::Invalid(format!("{}: {why}; move the file away to fetch another copy", path.display()))
}

fn children(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    match fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>())
    {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(Vec::new()),
        result => result.map_err(|error| Error::Io(directory.into(), error)),
    }
}

/// Several processes may store the same statement at once, so each uses its own temporary file.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let directory = path.parent().expect("it is in an archive");
    let created = directory.ancestors().take_while(|it| !it.exists()).count();
    bocage_system::create_private_directory(directory)?;
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    directory.canonicalize()?.ancestors().take(created + 1).try_for_each(bocage_system::sync)
}
