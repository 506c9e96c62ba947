//! Tests of emulated links. `scripts/test` skips the `namespaces` module when it does not run as root.
mod namespaces;
