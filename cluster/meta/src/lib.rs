//! The replicated control store: transactions with compare, range reads, watches, leases.
//!
//! One Raft group among the control nodes. The store below holds its state durably. Every control node also has it in
//! memory, except for the keys that grow with users' data (`cold.rs`).
//! Data nodes keep mirrors of the parts that they need, so that they go on without it.
//!
//! This crate must not: know what its keys mean, but for the rules of [`access`], which say what other kinds of node than
//! control nodes may read and write, and for the list of cold keys.
//!
//! Invariants:
//! - Revisions grow by one with every transaction that changed something; an entry carries those of its creation and
//!   its last change.
//! - A watch sees every change after the revision it names, in order, or is told to list anew.
//! - A transaction whose outcome was unknown is repeated with its request id and done once.
//!
//! Start reading at [`state`], the pure part; [`client::MetaClient`] is what others use.

pub mod access;
pub mod bootstrap;
pub mod client;
mod cold;
pub mod formats;
pub mod image;
mod kept;
mod machine;
mod metrics;
pub mod mirror;
pub mod model;
pub mod records;
pub mod removed;
mod replica;
pub mod service;
mod state;

pub use client::{MetaClient, MetaError};
pub use machine::MetaMachine;
pub use metrics::MirrorMetrics;
pub use mirror::Mirror;
pub use model::{Compare, Entry, Op, OpResponse, RangeRequest, RangeResponse, Txn, TxnOutcome};
pub use replica::{KeyChange, Replica};
pub use service::MetaService;
pub use state::VALUE_BYTES_MAX;

/// The first key after all that begin with `prefix`.
pub fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end;
        }
    }
    // No key is longer than this bound.
    vec![u8::MAX; 64]
}
