//! TCP connections on io_uring, behind tokio's `AsyncRead` and `AsyncWrite`.
//!
//! For servers whose requests take less time than the two system calls around them: one system call receives and sends for all
//! connections of a thread. It needs Linux 6.1, and Docker's default seccomp profile forbids it, so every caller has to be able
//! to use tokio's own sockets instead.
//!
//! This is built on the `io-uring` crate, not on a runtime such as compio: without multishot receives compio gained half as
//! much, and with them a connection that isn't being read keeps buffers that all connections share.
//!
//! This crate must not: know a protocol, listen or connect.
//!
//! Invariants:
//! - A connection's buffers are bounded, whatever its peer sends or fails to read.
//! - Memory that an operation refers to is neither changed nor freed before that operation completes.
//!
//! Start reading at [`Ring`]; [`Workers`] runs one on each of several threads.

mod buffers;
mod driver;
mod ring;
mod stream;
mod workers;

pub use ring::Ring;
pub use stream::Stream;
pub use workers::Workers;
