//! Directories and links.
use rustix::io::{Errno, Result};

use super::Fs;
use crate::{
    batch::{Entry, FILE_NAME_BYTES_MAX, Inode, Key, Kind, PATH_BYTES_MAX, is_file_name, table},
    codec::Data,
};

const SET_GID: u16 = 0o2000;

/// A directory's inode number and a name in it.
type Name<'a> = (u64, &'a [u8]);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rename {
    Replace,
    NoReplace,
    Exchange,
}

impl Fs {
    pub(crate) fn find(&self, (directory, name): Name) -> Result<Option<Entry>> {
        if !is_file_name(name) {
            return Err(if name.len() > FILE_NAME_BYTES_MAX { Errno::NAMETOOLONG } else { Errno::INVAL });
        }
        let Some(row) = self.row(Key::entry(self.tree, directory, name))? else { return Ok(None) };
        let entry = Entry::parse(&row).ok_or(Errno::IO)?;
        // A name whose 62-bit hash is taken by another cannot be used.
        if entry.name.0 == name { Ok(Some(entry)) } else { Err(Errno::OVERFLOW) }
    }

    /// Visits the entries from `offset` on, each with the offset after it, while `visit` returns true.
    pub(crate) fn list(&self, directory: u64, offset: u64, mut visit: impl FnMut(Entry, u64) -> bool) -> Result<()> {
        let entries = Key::new(self.tree, directory, table::ENTRY);
        self.each(entries.at(offset)..entries.at(u64::MAX), |key, row| {
            Ok(visit(Entry::parse(row).ok_or(Errno::IO)?, key.index + 1))
        })
    }

    pub(crate) fn create(&mut self, name: Name, inode: Inode) -> Result<(u64, Inode)> {
        if inode.target.0.len() > PATH_BYTES_MAX {
            return Err(Errno::NAMETOOLONG);
        }
        self.transact(|fs| {
            let number = fs.next_number()?;
            let parent = fs.add_name(name, number, inode.kind)?;
            fs.add_inode(number, Inode { parent: name.0, ..inode }, &parent)
        })
    }

    /// `O_TMPFILE`: an orphan from the start, which the caller must hold.
    pub(crate) fn create_unnamed(&mut self, directory: u64, inode: Inode) -> Result<(u64, Inode)> {
        let parent = self.inode(directory)?;
        let created = self.transact(|fs| {
            let number = fs.next_number()?;
            fs.draft.rows.insert(fs.orphan_key(number), Some(Data::default()));
            fs.add_inode(number, Inode { links: 0, ..inode }, &parent)
        })?;
        self.orphans.insert(created.0);
        Ok(created)
    }

    fn next_number(&mut self) -> Result<u64> {
        self.header.last_inode = self.header.last_inode.checked_add(1).ok_or(Errno::NOSPC)?;
        Ok(self.header.last_inode)
    }

    fn add_inode(&mut self, number: u64, mut inode: Inode, parent: &Inode) -> Result<(u64, Inode)> {
        self.charge_file()?;
        if parent.mode & SET_GID != 0 {
            inode.gid = parent.gid;
            if inode.kind == Kind::Directory {
                inode.mode |= SET_GID;
            }
        }
        inode.size += inode.target.0.len() as u64;
        self.put(number, &inode);
        Ok((number, inode))
    }

    fn charge_file(&mut self) -> Result<()> {
        if self.space().free_files == 0 {
            return Err(Errno::NOSPC);
        }
        self.header.files += 1;
        Ok(())
    }

    /// Of the files without a name, the kernel links only those from `O_TMPFILE`.
    pub(crate) fn link(&mut self, number: u64, name: Name) -> Result<Inode> {
        let linked = self.transact(|fs| {
            fs.update(number, |fs, inode| {
                if inode.kind == Kind::Directory {
                    return Err(Errno::PERM);
                }
                fs.add_name(name, number, inode.kind)?;
                if inode.links == 0 {
                    fs.draft.rows.insert(fs.orphan_key(number), None);
                } else {
                    fs.charge_file()?;
                }
                inode.links = inode.links.checked_add(1).ok_or(Errno::MLINK)?;
                Ok(())
            })
        })?;
        self.orphans.remove(&number);
        Ok(linked)
    }

    /// Returns the inode that had the name.
    pub(crate) fn remove(&mut self, name: Name, is_directory: bool) -> Result<u64> {
        let entry = self.find(name)?.ok_or(Errno::NOENT)?;
        self.transact(|fs| {
            fs.set_name(name, Some(&entry), None)?;
            fs.drop_link(&entry, is_directory).map(|()| entry.inode)
        })
    }

    /// Returns the inode that has moved.
    pub(crate) fn rename(&mut self, from: Name, to: Name, mode: Rename) -> Result<u64> {
        let (source, target) = (self.find(from)?.ok_or(Errno::NOENT)?, self.find(to)?);
        match (&target, mode) {
            (Some(_), Rename::NoReplace) => return Err(Errno::EXIST),
            (None, Rename::Exchange) => return Err(Errno::NOENT),
            (Some(target), _) if target.inode == source.inode => return Ok(source.inode),
            _ => {}
        }
        self.transact(|fs| {
            fs.move_to(to, target.as_ref(), &source)?;
            match &target {
                Some(target) if mode == Rename::Exchange => fs.move_to(from, Some(&source), target)?,
                replaced => {
                    fs.set_name(from, Some(&source), None)?;
                    replaced.iter().try_for_each(|target| fs.drop_link(target, source.kind == Kind::Directory))?;
                }
            }
            Ok(source.inode)
        })
    }

    fn move_to(&mut self, name: Name, old: Option<&Entry>, moved: &Entry) -> Result<()> {
        self.set_name(name, old, Some((moved.inode, moved.kind)))?;
        self.update(moved.inode, |_, inode| {
            inode.parent = name.0;
            Ok(())
        })
        .map(drop)
    }

    fn add_name(&mut self, name: Name, number: u64, kind: Kind) -> Result<Inode> {
        if self.find(name)?.is_some() {
            return Err(Errno::EXIST);
        }
        self.set_name(name, None, Some((number, kind)))
    }

    /// Replaces an entry, and returns its updated directory.
    fn set_name(&mut self, (directory, name): Name, old: Option<&Entry>, new: Option<(u64, Kind)>) -> Result<Inode> {
        let new = new.map(|(inode, kind)| Entry { name: Data::copy(name), inode, kind });
        self.draft.rows.insert(Key::entry(self.tree, directory, name), new.as_ref().map(Data::of));
        let links = |entry: Option<&Entry>| u32::from(entry.is_some_and(|entry| entry.kind == Kind::Directory));
        self.update(directory, |_, parent| {
            match (parent.kind, parent.links) {
                (Kind::Directory, 0) => return Err(Errno::NOENT),
                (Kind::Directory, count) => {
                    parent.links = (count - links(old)).checked_add(links(new.as_ref())).ok_or(Errno::MLINK)?;
                }
                _ => return Err(Errno::NOTDIR),
            }
            parent.touch();
            Ok(())
        })
    }

    fn drop_link(&mut self, entry: &Entry, is_directory: bool) -> Result<()> {
        let number = entry.inode;
        match (entry.kind == Kind::Directory, is_directory) {
            (true, false) => return Err(Errno::ISDIR),
            (false, true) => return Err(Errno::NOTDIR),
            (true, true) => {
                let entries = Key::new(self.tree, number, table::ENTRY);
                self.each(entries..entries.at(u64::MAX), |_, _| Err(Errno::NOTEMPTY))?;
            }
            (false, false) => {}
        }
        let inode = self.update(number, |_, inode| {
            inode.links = if is_directory { 0 } else { inode.links.saturating_sub(1) };
            Ok(())
        })?;
        if inode.links > 0 {
            self.header.files = self.header.files.saturating_sub(1);
        } else if self.held.contains_key(&number) {
            self.draft.rows.insert(self.orphan_key(number), Some(Data::default()));
            self.orphans.insert(number);
        } else {
            self.delete(number, &inode);
        }
        Ok(())
    }
}
