//! Has the processor fetch memory that is about to be read. It changes nothing but how long that takes.
//!
//! Of a hundred thousand nodes on one machine each has left the processor's cache by its next step, and a step waits for some fifty pieces
//! of memory, one after the other. A driver that knows whose turn comes next has them fetched side by side, while another node steps.

/// Bytes that a processor fetches at once.
const LINE: usize = 64;

/// Of anything larger a step reads too little to fetch it all.
const BYTES_MAX: usize = 4 << 10;

/// Fetches a value, and nothing that it points to.
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    let (start, bytes) = (std::ptr::from_ref(value).cast::<u8>(), size_of_val(value));
    if (1..=BYTES_MAX).contains(&bytes) {
        for offset in (0..bytes + start.addr() % LINE).step_by(LINE) {
            branches::prefetch_read_data::<_, 1>(start.wrapping_add(offset));
        }
    }
}
