//! What a WebAssembly component imports and exports, read from its bytes without a runtime.
//!
//! Other programs use these items through `bocage_wasm`. The paths in this crate may change in any release.
#![forbid(unsafe_code)]

mod imports;
mod atomics;

pub use atomics::swaps;
pub use imports::{Needs, check, check_bytes};
