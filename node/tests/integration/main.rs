//! Tests of the daemon and its WASM runtime. They share one executable, so they are linked once.
mod mesh;
// Outside this directory, because `examples/guest_cost.rs` includes its `world.rs` by path.
#[path = "../runtime/mod.rs"]
mod runtime;
mod three_hosters;
