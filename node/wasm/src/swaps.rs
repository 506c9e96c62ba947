//! The released path of `swaps`, which the client needs without a runtime.
pub use bocage_component::swaps;
