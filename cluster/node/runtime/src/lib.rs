//! What keeps a node slow instead of down: separate threads for Raft, and timeouts that follow measured delays.
//!
//! | to | use |
//! | --- | --- |
//! | run Raft, the transport and health checks apart from requests | [`spawn_priority`], [`spawn_worker`] |
//! | adapt a timeout to an overloaded machine or a slow network | [`slowdown`] |
//! | wait for another process of an overloaded machine | [`load`] |
//! | let a request finish a change that it has begun | [`request`] |
//! | name work that blocks a worker | [`stuck`] |
//!
//! This crate must not: know what a node does.

pub mod load;
pub mod request;
mod runtimes;
pub mod slowdown;
pub mod stuck;

pub use runtimes::{Runtimes, run_on_workers, spawn_priority, spawn_worker, workers};
