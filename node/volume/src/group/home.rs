//! A group's directory. Its `identity` file names the current generation, a subdirectory with a log and a store, so
//! one rename switches all of them together.
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

use raft::eraftpb::HardState;

use crate::{
    Guard, Node,
    codec::{self, corrupt, decode, encode, sum},
    history,
    host::{erase_directory, open_file, random_id, remove_directory, sync_directory},
    replica::{Identity, command::Plan, standing::Standing},
    store::{Store, wal::Wal},
};

const VERSION: u64 = 1;
const GENERATION: &str = "replica-";
const CURRENT: &str = "current";
const TRASH: &str = "trash";

pub(crate) struct Home {
    pub directory: PathBuf,
    pub me: Identity,
    generation: u64,
}

impl Home {
    pub(crate) fn load(directory: PathBuf) -> io::Result<Self> {
        let bytes = fs::read(directory.join("identity"))?;
        let checked = bytes.split_first_chunk().filter(|(expected, rest)| **expected == sum(rest) && rest.len() > 8);
        let (_, body) = checked.ok_or_else(|| corrupt("the replica's identity file is damaged"))?;
        codec::check_version("the replica's identity", codec::number(body), VERSION)?;
        let (generation, me) = decode(&body[8..])?;
        Ok(Self { directory, me, generation })
    }

    /// Loads the replica, or else creates an empty one.
    pub(crate) fn open(
        directory: PathBuf,
        node: Node,
        plan: Plan,
        guard: Option<Guard>,
        may_found: bool,
    ) -> io::Result<Self> {
        let may_found = match Self::load(directory.clone()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => may_found,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => false,
            loaded => return loaded,
        };
        fs::create_dir_all(&directory)?;
        sync_directory(&directory.join(".."))?;
        let mut home = Self {
            directory,
            me: Identity { guard, ..Identity::new(node, plan, may_found, random_id()) },
            generation: 0,
        };
        home.start_empty(home.me.clone())?;
        Ok(home)
    }

    pub(super) fn path(&self) -> PathBuf {
        self.path_of(self.generation)
    }

    fn path_of(&self, generation: u64) -> PathBuf {
        self.directory.join(format!("{GENERATION}{generation:x}"))
    }

    /// Checks that the files are there and take writes, and records when the copy was last current.
    pub(super) fn probe(&self, current_at: Option<u64>) -> io::Result<()> {
        let path = self.path();
        ["blocks", "index", "sums", "../identity"]
            .iter()
            .try_for_each(|name| open_file(&path.join(name), false).map(drop))?;
        // In place, so that it needs no space.
        let mut file = fs::File::options().write(true).create(true).truncate(false).open(path.join(CURRENT))?;
        let time = current_at.unwrap_or(0).to_le_bytes();
        file.write_all(&[&sum(&time)[..], &time].concat())?;
        file.sync_data()
    }

    pub(super) fn current_at(&self) -> Option<u64> {
        let bytes = fs::read(self.path().join(CURRENT)).ok()?;
        let (_, time) = bytes.split_first_chunk().filter(|(expected, time)| **expected == sum(time))?;
        Some(u64::from_le_bytes(time.try_into().ok()?)).filter(|time| *time > 0)
    }

    pub(super) fn is_gone(&self) -> bool {
        matches!(self.directory.join("identity").try_exists(), Ok(false))
    }

    /// The replica must be closed.
    pub(super) fn delete_history(&self) {
        let _ = remove_directory(&self.path().join(history::DIRECTORY));
    }

    pub(super) fn update(&mut self, me: Identity) -> io::Result<()> {
        self.save(me, self.generation)
    }

    /// Starts again under a new Raft id. The damaged generation stays until a good copy has replaced it.
    pub(super) fn reset(&mut self) -> io::Result<()> {
        let Identity { node, plan, guard, .. } = self.me.clone();
        self.start_empty(Identity { guard, ..Identity::new(node, plan, false, random_id()) })
    }

    fn start_empty(&mut self, me: Identity) -> io::Result<()> {
        let generation = random_id();
        let path = self.path_of(generation);
        let created = Store::create(&path).and_then(|store| {
            store.close();
            Wal::create(&path, 0, 0, &HardState::default())
        });
        created.inspect_err(|_| drop(remove_directory(&path)))?;
        self.save(me, generation)
    }

    /// Makes the log and store in `built` the current generation, and deletes all others.
    pub(super) fn install(&mut self, built: &Path, standing: Standing) -> io::Result<()> {
        let generation = random_id();
        fs::rename(built, self.path_of(generation))?;
        self.save(Identity { may_found: false, standing: Some(standing), ..self.me.clone() }, generation)?;
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(GENERATION) && entry.path() != self.path() {
                remove_directory(&entry.path())?;
            }
        }
        Ok(())
    }

    fn save(&mut self, me: Identity, generation: u64) -> io::Result<()> {
        let body = [&VERSION.to_le_bytes()[..], &encode(&(generation, &me))].concat();
        let draft = self.directory.join("identity.new");
        let mut file = open_file(&draft, true)?;
        file.write_all(&[&sum(&body)[..], &body].concat())?;
        file.sync_data()?;
        if generation != self.generation {
            sync_directory(&self.directory)?;
        }
        fs::rename(draft, self.directory.join("identity"))?;
        (self.me, self.generation) = (me, generation);
        sync_directory(&self.directory)
    }

    /// Renames first, so that a crash leaves the replica either whole or gone.
    pub(crate) fn delete(directory: &Path) -> io::Result<()> {
        let Some(groups) = directory.parent().filter(|_| directory.exists()) else { return Ok(()) };
        Self::empty_trash(groups)?;
        fs::rename(directory, groups.join(TRASH))?;
        sync_directory(groups)?;
        Self::empty_trash(groups)
    }

    pub(crate) fn empty_trash(groups: &Path) -> io::Result<()> {
        erase_directory(&groups.join(TRASH))
    }
}
