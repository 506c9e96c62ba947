//! Concurrent batches of one lease under one signature and in one entry.
use bocage_base::id::{CellId, InstanceId, OpId};
use bocage_membership::identity::Statement;
use minicbor::{Decode, Decoder, Encode, decode};

use super::{DataBatch, Outcome, Write};

/// Batches in one write group.
pub const GROUP_BATCHES_MAX: usize = 256;

/// Set in the version of a batch's [`Outcome::Written`] if a later batch of its group wrote one of its keys. The other
/// bits are the entry's index. No key has such a version, so a `Swap` that expects it fails, as it must.
pub const OVERWRITTEN: u64 = 1 << 63;

/// Each batch is authorised, deduplicated and applied in order, like a [`DataBatch`] with the same fields.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct DataGroup {
    #[n(0)]
    pub cell: CellId,
    #[n(1)]
    pub line: u64,
    #[n(2)]
    pub writer: u64,
    #[n(3)]
    pub instance: InstanceId,
    #[n(4)]
    pub generation: u64,
    #[n(5)]
    pub batches: Vec<(OpId, Vec<Write>)>,
}

impl Statement for DataGroup {
    const DOMAIN: &'static str = "bocage/v1/data-group";
}

impl From<DataBatch> for DataGroup {
    fn from(DataBatch { cell, line, writer, instance, generation, op, writes }: DataBatch) -> Self {
        Self { cell, line, writer, instance, generation, batches: vec![(op, writes)] }
    }
}

impl DataGroup {
    pub fn into_batches(self) -> impl Iterator<Item = DataBatch> {
        let Self { cell, line, writer, instance, generation, batches } = self;
        batches.into_iter().map(move |(op, writes)| DataBatch { cell, line, writer, instance, generation, op, writes })
    }
}

/// Rejects a nested [`Outcome::Group`], with which a peer could overflow the stack.
pub(super) fn decode_outcomes<C>(decoder: &mut Decoder<'_>, context: &mut C) -> Result<Vec<Outcome>, decode::Error> {
    const GROUP_VARIANT: i64 = 5;
    let count = decoder.array()?.filter(|count| *count <= GROUP_BATCHES_MAX as u64);
    let count = count.ok_or_else(|| decode::Error::message("a group has too many outcomes"))?;
    let one = |_| {
        let mut ahead = decoder.clone();
        ahead.array()?;
        if ahead.i64()? == GROUP_VARIANT {
            return Err(decode::Error::message("groups do not nest"));
        }
        decoder.decode_with(context)
    };
    (0..count).map(one).collect()
}
