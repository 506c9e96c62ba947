//! Tests of the public API. Requests go through hyper's client and server.

mod common;
mod pack;
mod exposure;
mod routes;
mod rules;
mod headers;
mod storage;
