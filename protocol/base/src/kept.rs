//! What a part keeps of each cell or node in the store's keyed state: one value, under the part's prefix and that id.
use std::collections::BTreeMap;

use minicbor::Decode;

use crate::{
    codec::{self, Blob},
    id::CellId,
};

#[must_use]
pub fn key_of(prefix: &[u8], cell: CellId) -> Blob {
    [prefix, &cell.0].concat().into()
}

/// All that a disk holds under a prefix; what cannot be read is left out.
pub fn by_cell<T: for<'b> Decode<'b, ()>>(keyed: &BTreeMap<Blob, Blob>, prefix: &[u8]) -> BTreeMap<CellId, T> {
    by_id(keyed, prefix, CellId)
}

/// The same for what is kept under other ids.
pub fn by_id<Id: Ord, T: for<'b> Decode<'b, ()>>(
    keyed: &BTreeMap<Blob, Blob>,
    prefix: &[u8],
    id: fn([u8; 32]) -> Id,
) -> BTreeMap<Id, T> {
    let kept = keyed.range(Blob::from(prefix)..).map_while(|(key, value)| Some((key.strip_prefix(prefix)?, value)));
    let read =
        |(of, value): (&[u8], &Blob)| Some((id(of.try_into().ok()?), codec::decode("what was kept", value).ok()?));
    kept.filter_map(read).collect()
}
