//! Agreement: whoever applies an entry of a cell's line at an index applies the same one, after the same ones.
use std::collections::HashMap;

use bocage_protocol::{cell::Line, id::CellId};

/// What was ever applied where, by anyone. A digest chains all before it, so 16 of its bytes at each index are enough.
#[derive(Debug, Default)]
pub(crate) struct Agreement {
    lines: HashMap<(CellId, Line), Vec<Option<[u8; 16]>>>,
    /// Digests that agreed with an earlier one.
    compared: u64,
}

impl Agreement {
    /// A replica applied an entry.
    pub(crate) fn applied(&mut self, cell: CellId, line: Line, index: u64, digest: &[u8; 32]) -> Result<(), String> {
        let index_in = usize::try_from(index).expect("no run applies as many entries as there are addresses");
        let digests = self.lines.entry((cell, line)).or_default();
        if digests.len() <= index_in {
            digests.resize(index_in + 1, None);
        }
        let mut short = [0; 16];
        short.copy_from_slice(&digest[..16]);
        match digests[index_in] {
            None => digests[index_in] = Some(short),
            Some(agreed) if agreed == short => self.compared += 1,
            Some(_) => {
                return Err(format!(
                    "another entry was applied at index {index} of cell {cell:?}, line {}",
                    line.number
                ));
            }
        }
        Ok(())
    }

    /// How often two replicas could be compared.
    pub(crate) const fn compared(&self) -> u64 {
        self.compared
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::time::Timestamp;

    use super::*;

    #[test]
    fn a_digest_that_differs_at_one_index_of_one_line_is_found() {
        let (cell, mut agreement) = (CellId::of(b"cell"), Agreement::default());
        for _replica in 0..3 {
            (1..50).for_each(|index| {
                agreement
                    .applied(cell, Line::FIRST, index, &[u8::try_from(index).expect("below 50"); 32])
                    .expect("all apply the same");
            });
        }
        assert_eq!(agreement.compared(), 98);
        for made in [1, 2] {
            let line = Line { number: 2, recovered: Some(Timestamp(made.into())) };
            assert_eq!(agreement.applied(cell, line, 7, &[made; 32]), Ok(()), "lines of one number may differ");
        }
        agreement.applied(CellId::of(b"other"), Line::FIRST, 7, &[70; 32]).expect("nothing is wrong with it");
        assert!(agreement.applied(cell, Line::FIRST, 7, &[70; 32]).expect_err("it is found").contains("index 7"));
    }
}
