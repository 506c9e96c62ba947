//! Alters a stopped replica's files so that every checksum in them holds.
use std::{fs, path::Path};

use redb::{Database, ReadableTable, TableDefinition};

const PAGE: usize = 4096;

fn sum(page: &[u8]) -> [u8; 16] {
    *blake3::hash(page).as_bytes().first_chunk().unwrap()
}

fn page(start: &[u8]) -> Vec<u8> {
    [start, &[0; PAGE][start.len()..]].concat()
}

/// Whether the last checkpoint in the generation has a block with just these bytes.
pub(crate) fn is_indexed(generation: &Path, block: &[u8]) -> bool {
    let wanted = sum(&page(block));
    fs::read(generation.join("index")).unwrap().windows(16).any(|it| it == wanted)
}

pub(crate) fn alter_block(generation: &Path, old: &[u8], new: &[u8]) {
    let (old, new, mut blocks) = (page(old), page(new), fs::read(generation.join("blocks")).unwrap());
    blocks.chunks_mut(PAGE).filter(|block| **block == old).for_each(|block| block.copy_from_slice(&new));
    fs::write(generation.join("blocks"), blocks).unwrap();

    let index = Database::open(generation.join("index")).unwrap();
    let transaction = index.begin_write().unwrap();
    let mut rows = transaction.open_table(TableDefinition::<&[u8], &[u8]>::new("rows")).unwrap();
    let extent = rows.iter().unwrap().flatten().find(|(_, row)| row.value().ends_with(&sum(&old)));
    let (key, mut row) = extent.map(|(key, row)| (key.value().to_vec(), row.value().to_vec())).unwrap();
    *row.last_chunk_mut().unwrap() = sum(&new);
    rows.insert(&key[..], &row[..]).unwrap();
    drop(rows);
    transaction.commit().unwrap();
    drop(index);
    let sums: Vec<u8> = fs::read(generation.join("index")).unwrap().chunks(PAGE).flat_map(sum).collect();
    fs::write(generation.join("sums"), sums).unwrap();
}
