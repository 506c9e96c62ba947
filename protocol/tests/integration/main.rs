//! Tests of several protocol state machines together. They share one executable, so they are linked once.
mod charter;
mod membership;
