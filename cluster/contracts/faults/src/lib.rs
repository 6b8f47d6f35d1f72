//! Faults that users inject: those of the API, which front doors apply, and those of hosts, which the fault controller
//! applies. This crate does no I/O.
//!
//! Whoever applies a fault also knows when it ends, so a fault ends on time even if its source has died.

pub mod api;
pub mod hosts;
pub mod impairments;
pub mod scenarios;
