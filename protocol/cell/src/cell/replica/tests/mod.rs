//! Stories of replicas in a small world.
mod world;
mod agreement;
mod elections;
mod catching_up;
mod callers;
mod mending;
mod data;
mod draining;
mod hostile;
mod lying;
mod overhead;
mod sleeping;
mod capturing;
mod standing;
mod recovering;
