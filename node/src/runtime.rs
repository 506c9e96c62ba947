//! The runtime interface and its implementations.
pub use bocage_node_core::runtime::*;
pub use bocage_wasm::{self as wasm, Compiler, WasmConfig, WasmRuntime, compile, swaps};
