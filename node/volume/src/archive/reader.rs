//! Splits a tar archive into its members. `tar::Archive` hides where the holes are, and misreads binary pax values.
use std::{
    io::{self, BufRead, Read},
    ops::Range,
};

use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

use super::{
    TAR_BLOCK_BYTES, padding,
    pax::{Records, decimal},
    reject,
};
use crate::codec::small;

/// A long name or the pax records of one member, or the padding after the last.
const HEADER_BYTES_MAX: u64 = 16 << 20;
/// Data regions of an imported sparse file.
const REGIONS_MAX: usize = 1 << 20;
const COMPRESSED: [&[u8]; 5] = [b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"BZh91AY", b"PK\x03\x04"];
const TRUNCATED: &str = "it is truncated, or not a tar archive";
const BAD_MAP: &str = "a sparse file's map is malformed or too long";

pub(super) struct Member {
    pub header: Header,
    pub records: Records,
    pub path: Vec<u8>,
    pub target: Vec<u8>,
    /// With its holes.
    pub size: u64,
    /// Where the bytes that follow in the archive belong, in ascending order.
    pub regions: Vec<Range<u64>>,
    pub is_sparse: bool,
}

pub(super) struct Reader<R> {
    input: R,
    /// Up to the next header.
    unread: u64,
}

impl<R: BufRead> Reader<R> {
    pub(super) fn new(mut input: R) -> io::Result<Self> {
        let start = input.fill_buf()?;
        if COMPRESSED.iter().any(|magic| start.starts_with(magic)) {
            return reject("it is compressed\nDecompress it to a plain tar archive first.");
        }
        Ok(Self { input, unread: 0 })
    }

    /// `None` after a proper end.
    pub(super) fn next_member(&mut self) -> io::Result<Option<Member>> {
        let (mut path, mut target, mut records) = (None, None, None);
        while let Some(header) = self.header()? {
            match header.entry_type() {
                EntryType::GNULongName => path = Some(self.long_name(&header)?),
                EntryType::GNULongLink => target = Some(self.long_name(&header)?),
                EntryType::XHeader => records = Some(Records::parse(&self.extension(&header)?)?),
                EntryType::XGlobalHeader => self.expect(header.entry_size()?)?,
                _ => {
                    let records = records.unwrap_or_default();
                    let path = path.or_else(|| Some(records.get("GNU.sparse.name").or(records.get("path"))?.into()));
                    let target = target.or_else(|| Some(records.get("linkpath")?.into()));
                    let mut member = Member {
                        path: path.unwrap_or_else(|| header.path_bytes().into()),
                        target: target.unwrap_or_else(|| header.link_name_bytes().unwrap_or_default().into()),
                        size: records.number("size")?.map_or_else(|| header.entry_size(), Ok)?,
                        regions: Vec::new(),
                        is_sparse: header.entry_type().is_gnu_sparse() || records.is_sparse(),
                        header,
                        records,
                    };
                    return self.locate_data(&mut member).map(|()| Some(member));
                }
            }
        }
        if path.or(target).is_some() || records.is_some() { reject(TRUNCATED) } else { self.end().map(|()| None) }
    }

    /// Reads on in the current member.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.unread = self.unread.saturating_sub(buffer.len() as u64);
        match self.input.read_exact(buffer) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => reject(TRUNCATED),
            result => result,
        }
    }

    fn expect(&mut self, size: u64) -> io::Result<()> {
        self.unread = size.checked_next_multiple_of(TAR_BLOCK_BYTES as u64).map_or_else(|| reject(TRUNCATED), Ok)?;
        Ok(())
    }

    fn header(&mut self) -> io::Result<Option<Header>> {
        io::copy(&mut self.input.by_ref().take(std::mem::take(&mut self.unread)), &mut io::sink())?;
        let mut header = Header::new_old();
        self.read(header.as_mut_bytes())?;
        if *header.as_bytes() == [0; TAR_BLOCK_BYTES] {
            return Ok(None);
        }
        let stated = header.cksum().ok();
        header.set_cksum();
        if stated == Some(header.cksum()?) { Ok(Some(header)) } else { reject("it is damaged, or not a tar archive") }
    }

    /// Damage can also put a block of zeros where a header was.
    fn end(&mut self) -> io::Result<()> {
        let mut rest = Vec::new();
        match self.input.by_ref().take(HEADER_BYTES_MAX).read_to_end(&mut rest)? {
            ..TAR_BLOCK_BYTES => reject(TRUNCATED),
            length if length as u64 == HEADER_BYTES_MAX || rest.iter().any(|byte| *byte != 0) => {
                reject("there is data after its end")
            }
            _ => Ok(()),
        }
    }

    fn extension(&mut self, header: &Header) -> io::Result<Vec<u8>> {
        let size @ ..=HEADER_BYTES_MAX = header.entry_size()? else { return reject("an entry's headers are too long") };
        let mut bytes = vec![0; small(size)];
        self.expect(size)?;
        self.read(&mut bytes).map(|()| bytes)
    }

    fn long_name(&mut self, header: &Header) -> io::Result<Vec<u8>> {
        let mut name = self.extension(header)?;
        name.pop_if(|byte| *byte == 0);
        Ok(name)
    }

    /// Reads the map of a sparse file, and replaces its stored size with the real one.
    fn locate_data(&mut self, member: &mut Member) -> io::Result<()> {
        let (stored, regions) = (member.size, &mut member.regions);
        let mut map_bytes = 0;
        if !member.is_sparse {
            regions.push(0..stored);
        } else if let Some(gnu) = member.header.as_gnu().filter(|_| member.header.entry_type().is_gnu_sparse()) {
            member.size = gnu.real_size()?;
            add_fields(regions, &gnu.sparse)?;
            let mut extension = GnuExtSparseHeader::new();
            extension.set_is_extended(gnu.is_extended());
            while extension.is_extended() {
                self.read(extension.as_mut_bytes())?;
                add_fields(regions, &extension.sparse)?;
            }
        } else if let (Some(1), Some(size)) =
            (member.records.number("GNU.sparse.major")?, member.records.number("GNU.sparse.realsize")?)
        {
            (member.size, map_bytes) = (size, self.pax_map(regions)?);
        } else {
            return reject("it has a sparse file in an old pax format\nCreate the archive with `tar --format=gnu`.");
        }
        let data: u64 = regions.iter().map(|region| region.end - region.start).sum();
        if data.checked_add(map_bytes) != Some(stored) || regions.last().is_some_and(|last| last.end > member.size) {
            return reject(BAD_MAP);
        }
        self.expect(data)
    }

    /// Format 1.0 puts the count, offsets and lengths before the data, one per line. Returns their padded length.
    fn pax_map(&mut self, regions: &mut Vec<Range<u64>>) -> io::Result<u64> {
        let mut length = 0;
        let mut number = || {
            let mut line = Vec::new();
            length += self.input.by_ref().take(32).read_until(b'\n', &mut line)? as u64;
            line.strip_suffix(b"\n").map_or_else(|| reject(BAD_MAP), decimal)
        };
        for _ in 0..number()? {
            add_region(regions, number()?, number()?)?;
        }
        self.read(&mut vec![0; small(padding(length))])?;
        Ok(length + padding(length))
    }
}

fn add_fields(regions: &mut Vec<Range<u64>>, fields: &[GnuSparseHeader]) -> io::Result<()> {
    fields.iter().filter(|it| !it.is_empty()).try_for_each(|it| add_region(regions, it.offset()?, it.length()?))
}

fn add_region(regions: &mut Vec<Range<u64>>, start: u64, length: u64) -> io::Result<()> {
    let fits = regions.len() < REGIONS_MAX && regions.last().is_none_or(|last| last.end <= start);
    let Some(end) = start.checked_add(length).filter(|_| fits) else { return reject(BAD_MAP) };
    regions.push(start..end);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sparse_map_must_be_ordered_and_match_both_sizes() {
        for (map, is_valid) in [
            ([(0, 512), (4096, 512)], true),
            ([(4096, 512), (0, 512)], false),
            ([(0, 512), (4096, 1024)], false),
            ([(0, 512), (8192, 512)], false),
            ([(0, 512), (u64::MAX, 512)], false),
        ] {
            let mut header = Header::new_gnu();
            header.set_entry_type(EntryType::GNUSparse);
            header.set_size(1024);
            let gnu = header.as_gnu_mut().unwrap();
            gnu.set_real_size(8192);
            for (field, (offset, length)) in gnu.sparse.iter_mut().zip(map) {
                field.set_offset(offset);
                field.set_length(length);
            }
            header.set_cksum();
            assert_eq!(Reader::new(&header.as_bytes()[..]).unwrap().next_member().is_ok(), is_valid, "{map:?}");
        }
    }
}
