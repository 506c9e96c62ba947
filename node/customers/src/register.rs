//! One JSON file for each customer, and a small index of them in memory.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use bocage_protocol::{
    id::TenantId,
    refusal::{Code, Refusal},
    time::Timestamp,
};
use bocage_task::{blocking, lock};
use tokio::sync::{Notify, OwnedMutexGuard};

use crate::customer::{Customer, State, VERSION};

/// Customers of one node. A further one is rejected.
const CUSTOMERS_MAX: usize = 100_000;
/// A customer's id, which names its file.
const ID_BYTES_MAX: usize = 64;

#[derive(Clone)]
pub(crate) struct Register(Arc<Shared>);

struct Shared {
    directory: PathBuf,
    index: Mutex<BTreeMap<String, Summary>>,
    /// Why files were skipped at the start. One damaged record must not stop a node.
    unreadable: Vec<String>,
    /// A customer's lock is chosen by the hash of its id, so no task may hold two.
    locks: [Arc<tokio::sync::Mutex<()>>; 256],
    changed: Notify,
}

pub(crate) struct Summary {
    pub(crate) state: State,
    pub(crate) tenant: Option<TenantId>,
    pub(crate) mailbox: String,
    pub(crate) mail_due: Option<Timestamp>,
    pub(crate) mail_fails: bool,
}

/// The exclusive right to change one record.
pub(crate) struct Slot {
    register: Register,
    id: String,
    pub(crate) stored: Option<Customer>,
    guard: Arc<OwnedMutexGuard<()>>,
}

impl Register {
    pub(crate) fn open(directory: &Path) -> Result<Self, Refusal> {
        let failed = |error| disk_failed(directory, &error);
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;
        let (mut index, mut unreadable) = (BTreeMap::new(), Vec::new());
        for entry in fs::read_dir(directory).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            if path.extension().is_some_and(|it| it == "json") {
                match read(&path) {
                    Ok(customer) => index.extend(customer.map(|it| (it.id.clone(), Summary::of(&it)))),
                    Err(refusal) => unreadable.push(refusal.detail),
                }
            }
        }
        let (directory, locks) = (directory.into(), std::array::from_fn(|_| Arc::default()));
        Ok(Self(Arc::new(Shared { directory, index: Mutex::new(index), unreadable, locks, changed: Notify::new() })))
    }

    pub(crate) fn unreadable(&self) -> &[String] {
        &self.0.unreadable
    }

    /// The matching ids, in order.
    pub(crate) fn select(&self, matches: impl Fn(&Summary) -> bool) -> Vec<String> {
        lock(&self.0.index).iter().filter(|(_, it)| matches(it)).map(|(id, _)| id.clone()).collect()
    }

    pub(crate) async fn read(&self, id: &str) -> Result<Option<Customer>, Refusal> {
        let path = self.path(id)?;
        blocking(move || read(&path)).await
    }

    pub(crate) async fn lock(&self, id: &str) -> Result<Slot, Refusal> {
        let mutex = self.0.locks[usize::from(blake3::hash(id.as_bytes()).as_bytes()[0])].clone();
        let guard = Arc::new(mutex.lock_owned().await);
        Ok(Slot { register: self.clone(), id: id.into(), stored: self.read(id).await?, guard })
    }

    pub(crate) async fn changed(&self) {
        self.0.changed.notified().await;
    }

    fn path(&self, id: &str) -> Result<PathBuf, Refusal> {
        let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_plain || !(1..=ID_BYTES_MAX).contains(&id.len()) {
            let detail = format!("a customer's id has 1 to {ID_BYTES_MAX} letters, digits, hyphens and underscores");
            return Err(Refusal::definite(Code::Invalid, detail));
        }
        Ok(self.0.directory.join(format!("{id}.json")))
    }
}

impl Slot {
    /// A copy to change and save.
    pub(crate) fn customer(&self) -> Result<Customer, Refusal> {
        self.stored
            .clone()
            .ok_or_else(|| Refusal::definite(Code::NotFound, format!("there is no customer {}", self.id)))
    }

    pub(crate) async fn save(&mut self, customer: &Customer) -> Result<(), Refusal> {
        if self.stored.is_none() && lock(&self.register.0.index).len() >= CUSTOMERS_MAX {
            return Err(Refusal::definite(Code::Full, format!("a node can have {CUSTOMERS_MAX} customers")));
        }
        self.replace(Some(customer.clone())).await
    }

    pub(crate) async fn delete(mut self) -> Result<(), Refusal> {
        self.replace(None).await
    }

    async fn replace(&mut self, next: Option<Customer>) -> Result<(), Refusal> {
        if next == self.stored {
            return Ok(());
        }
        let (path, id) = (self.register.path(&self.id)?, self.id.clone());
        let (Register(shared), guard) = (self.register.clone(), self.guard.clone());
        self.stored = blocking(move || {
            // A caller that hangs up must not release the lock during the write.
            let _guard = guard;
            let json = next.as_ref().map(|it| serde_json::to_string_pretty(it).expect("it is plain JSON"));
            persist(&path, json.as_deref())?;
            match &next {
                Some(customer) => lock(&shared.index).insert(id, Summary::of(customer)),
                None => lock(&shared.index).remove(&id),
            };
            shared.changed.notify_one();
            Ok::<_, Refusal>(next)
        })
        .await?;
        Ok(())
    }
}

impl Summary {
    fn of(customer: &Customer) -> Self {
        Self {
            state: customer.state,
            tenant: customer.tenant,
            mailbox: customer.details.mailbox(),
            mail_due: customer.outbox.due(),
            mail_fails: customer.outbox.error.is_some(),
        }
    }
}

fn read(path: &Path) -> Result<Option<Customer>, Refusal> {
    let parse = |bytes: Vec<u8>| {
        let value: serde_json::Value = serde_json::from_slice(&bytes)?;
        if value["version"].as_u64() > Some(VERSION.into()) {
            return Err(io::Error::other("it was written by a newer version of Bocage"));
        }
        Ok(serde_json::from_slice(&bytes)?)
    };
    match fs::read(path).and_then(parse) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(|error| disk_failed(path, &error)),
    }
}

/// Atomically and durably replaces or removes a file that only its owner can read.
pub(crate) fn persist(path: &Path, contents: Option<&str>) -> Result<(), Refusal> {
    let directory = path.parent().expect("the file is in the register");
    let replace = || {
        if let Some(contents) = contents {
            let mut file = tempfile::NamedTempFile::new_in(directory)?;
            file.write_all(contents.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(path)?;
        } else if path.try_exists()? {
            fs::remove_file(path)?;
        }
        File::open(directory)?.sync_all()
    };
    replace().map_err(|error| disk_failed(path, &error))
}

fn disk_failed(path: &Path, error: &io::Error) -> Refusal {
    Refusal::indefinite(Code::DiskFailed, format!("{}: {error}", path.display()))
}
