//! The lowest layer of the protocol: the state machine interface, time, ids, encodings, errors and events.
#![forbid(unsafe_code)]

pub mod time;
pub mod machine;
pub mod agenda;
pub mod random;
pub mod prefetch;
pub mod flat;
pub mod kept;
pub mod interned;
pub mod id;
pub mod codec;
pub mod wire;
pub mod context;
pub mod refusal;
pub mod resources;
pub mod outbound;
pub mod ties;
pub mod property;
pub mod planted;
pub mod status;
pub mod notice;
