//! Extended attributes. Those of a file are the contents of its *shadow*, an inode number that has only blocks.
//!
//! They are therefore charged, checksummed, repaired and copied like any data, and a write does not log them again.
use std::collections::BTreeMap;

use minicbor::bytes::ByteVec;
use rustix::io::{Errno, Result};

use super::Fs;
use crate::{
    batch::{BLOCK, BLOCK_BYTES, FILE_NAME_BYTES_MAX, Inode, XATTR_BYTES_MAX},
    codec::{Data, decode, encode},
    replica::version,
};

/// The kernel's limit on the value of an extended attribute.
const VALUE_BYTES_MAX: usize = 64 << 10;

pub(crate) type Xattrs = BTreeMap<ByteVec, ByteVec>;

pub(crate) const fn shadow(number: u64) -> u64 {
    number | 1 << 63
}

/// The kernel gives meaning to the other namespaces: capabilities, ACLs and labels.
pub(crate) fn check_name(name: &[u8]) -> Result<ByteVec> {
    match name.strip_prefix(b"user.") {
        None => Err(Errno::OPNOTSUPP),
        Some(rest) if rest.is_empty() || rest.contains(&0) || name.len() > FILE_NAME_BYTES_MAX => Err(Errno::INVAL),
        Some(_) => Ok(name.to_vec().into()),
    }
}

/// Leaves out the names that no writer could have set, since a loaded backup can hold any bytes.
pub(crate) fn parse(bytes: &[u8]) -> std::io::Result<Xattrs> {
    let mut all: Xattrs = decode(bytes)?;
    all.retain(|name, _| check_name(name).is_ok());
    Ok(all)
}

impl Fs {
    pub(crate) fn xattrs(&self, number: u64) -> Result<Xattrs> {
        let Some(length) = self.inode(number)?.xattr_bytes else { return Ok(Xattrs::new()) };
        parse(&self.contents(shadow(number), 0..length)?).or(Err(Errno::IO))
    }

    pub(crate) fn set_xattr(&mut self, number: u64, name: &[u8], value: &[u8], flags: i32) -> Result<()> {
        let mut all = self.xattrs(number)?;
        match all.insert(check_name(name)?, value.to_vec().into()) {
            Some(_) if flags & libc::XATTR_CREATE != 0 => Err(Errno::EXIST),
            None if flags & libc::XATTR_REPLACE != 0 => Err(Errno::NODATA),
            _ => self.replace_xattrs(number, &all),
        }
    }

    pub(crate) fn remove_xattr(&mut self, number: u64, name: &[u8]) -> Result<()> {
        let mut all = self.xattrs(number)?;
        all.remove(&check_name(name)?).ok_or(Errno::NODATA)?;
        self.replace_xattrs(number, &all)
    }

    pub(crate) fn replace_xattrs(&mut self, number: u64, all: &Xattrs) -> Result<()> {
        // An older writer would drop an inode's reference to its attributes.
        if self.overlay.version() < version::SECOND {
            return Err(Errno::OPNOTSUPP);
        }
        let bytes = if all.is_empty() { bytes::Bytes::new() } else { encode(all) };
        let length = bytes.len() as u64;
        if length > XATTR_BYTES_MAX || all.values().any(|value| value.len() > VALUE_BYTES_MAX) {
            return Err(Errno::TOOBIG);
        }
        let replace = |fs: &mut Self, inode: &mut Inode| {
            if length.div_ceil(BLOCK) > blocks(inode) + fs.space().free_blocks {
                return Err(Errno::NOSPC);
            }
            fs.free_xattrs(number, inode);
            inode.xattr_bytes = (length > 0).then_some(length);
            fs.header.blocks += blocks(inode);
            for (index, block) in (0..).zip(bytes.chunks(BLOCK_BYTES)) {
                fs.draft.blocks.insert(fs.block_key(shadow(number), index), Data::copy(block));
            }
            Ok(())
        };
        self.transact(|fs| fs.update(number, replace)).map(drop)
    }

    pub(super) fn free_xattrs(&mut self, number: u64, inode: &Inode) {
        if inode.xattr_bytes.is_some() {
            self.draft.holes.push((self.block_key(shadow(number), 0), blocks(inode)));
            self.header.blocks = self.header.blocks.saturating_sub(blocks(inode));
        }
    }
}

fn blocks(inode: &Inode) -> u64 {
    inode.xattr_bytes.unwrap_or(0).div_ceil(BLOCK)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{batch::ROOT, overlay::Overlay, store::Store};

    #[test]
    fn attributes_need_the_second_version_of_the_log() {
        let directory = tempfile::tempdir().unwrap();
        let overlay =
            Arc::new(Overlay::new(1, Store::create(&directory.path().join("store")).unwrap(), Box::new(|| ())));
        overlay.store.admit(vec![1]);
        overlay.resize([(1, BLOCK)].into());
        let mut fs = Fs::open(overlay.clone(), 1).unwrap();
        for (version, expected) in [(1, Err(Errno::OPNOTSUPP)), (2, Ok(()))] {
            overlay.set_version(version);
            assert_eq!(fs.set_xattr(ROOT, b"user.a", b"b", 0), expected);
        }
    }
}
