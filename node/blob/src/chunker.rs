//! Content-defined chunking, so that an insertion changes only the chunks around it.

use std::io::Read;
use std::path::Path;

use fastcdc::v2020::FastCDC;

use crate::tree::Draft;
use crate::{Chunk, Error, Result};

// Well below the format's limit, because a range request or a slow download holds a whole chunk in memory.
// Changing these keeps old trees readable, but new trees no longer share chunks with them.
const CUT_BYTES_MIN: usize = 64 << 10;
const CUT_BYTES_AVERAGE: usize = 256 << 10;
const CUT_BYTES_MAX: usize = 1 << 20;
const WINDOW_BYTES: usize = 4 * CUT_BYTES_MAX;

/// Adds `input` to the draft as `path`, and passes each chunk to `sink`. Read errors name `origin`.
pub(crate) fn add(
    draft: &mut Draft,
    path: &str,
    origin: &Path,
    input: &mut dyn Read,
    mut sink: impl FnMut(Chunk, &[u8]) -> Result<()>,
) -> Result<()> {
    let (mut window, mut chunks) = (Vec::with_capacity(CUT_BYTES_MIN), Vec::new());
    loop {
        draft.check(path, chunks.len())?;
        let room = WINDOW_BYTES - window.len();
        let ended = input.take(room as u64).read_to_end(&mut window).map_err(Error::io("read", origin))? < room;
        let cutter = FastCDC::new(&window, CUT_BYTES_MIN, CUT_BYTES_AVERAGE, CUT_BYTES_MAX);
        // With less lookahead than the largest chunk, a cut would depend on where the window ends.
        let lookahead = if ended { 1 } else { CUT_BYTES_MAX };
        let mut start = 0;
        while window.len() - start >= lookahead {
            let (_, end) = cutter.cut(start, window.len() - start);
            let chunk = Chunk::of(draft.owner, &window[start..end]);
            sink(chunk, &window[start..end])?;
            chunks.push(chunk);
            start = end;
        }
        if ended {
            return draft.insert(path, chunks);
        }
        window.drain(..start);
    }
}
