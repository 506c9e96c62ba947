//! Plain tar archives of one volume, and its files in a directory.
mod walk;
mod export;
mod extract;
mod import;
mod reader;
mod pax;

pub(crate) use export::export;
pub(crate) use extract::extract;
pub(crate) use import::import;
pub(crate) use walk::root;

const TAR_BLOCK_BYTES: usize = 512;

fn padding(size: u64) -> u64 {
    size.next_multiple_of(TAR_BLOCK_BYTES as u64) - size
}

fn reject<T>(reason: &str) -> std::io::Result<T> {
    Err(std::io::Error::other(reason))
}

/// Reads `bytes` as an archive and as pax records. It must never panic.
pub(crate) fn fuzz(bytes: &[u8]) {
    let _ = pax::Records::parse(bytes).map(|records| records.xattrs());
    // Few mutations would get past the checksum.
    let mut archive = bytes.to_vec();
    for block in archive.chunks_exact_mut(TAR_BLOCK_BYTES).filter(|block| block[257..].starts_with(b"ustar")) {
        let mut header = tar::Header::from_byte_slice(block).clone();
        header.set_cksum();
        block.copy_from_slice(header.as_bytes());
    }
    if let Ok(mut reader) = reader::Reader::new(&archive[..]) {
        while let Ok(Some(_)) = reader.next_member() {}
    }
}

/// A sparse file with an extended attribute.
pub(crate) fn fuzz_seed() -> std::io::Result<Vec<u8>> {
    let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    let records = [("GNU.sparse.major", "1"), ("GNU.sparse.realsize", "9"), ("SCHILY.xattr.user.a", "b")];
    archive.append_pax_extensions(records.map(|(key, value)| (key, value.as_bytes())))?;
    let mut data = b"1\n8\n1\n".to_vec();
    data.resize(TAR_BLOCK_BYTES + 1, 0);
    header.set_size(data.len() as u64);
    archive.append_data(&mut header, "file", &data[..])?;
    archive.into_inner()
}
