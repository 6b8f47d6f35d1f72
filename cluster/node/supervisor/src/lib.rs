//! What nodes share that run servers of other projects, as PostgreSQL and Redis: the records that say what each server is to be, a
//! task for each, their programs under a user of their own, and questions to other hosts.
//!
//! This crate must not: know what the servers are.

mod peers;
mod programs;
mod records;
mod tasks;
mod usage;

pub use peers::Peers;
pub use programs::{Programs, User};
pub use records::Records;
pub use tasks::supervise_all;
pub use usage::{cpu_seconds, free_memory, owner};
