//! Tests of the public API. Requests go through hyper's client and server.

mod common;
mod pack;
mod routes;
mod headers;
mod storage;
