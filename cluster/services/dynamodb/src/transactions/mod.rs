//! Transactions across any partitions and tables of the region. They use two-phase commit with non-blocking locks, and
//! store the decision in a replicated ledger.
//!
//! The coordinator is the front door that received the call, and it stores nothing. It prepares all partitions
//! concurrently, writes the decision to the ledger, and responds when all of them have applied it. A partition that
//! receives no decision consults the ledger, and aborts the transaction if it is still undecided.

pub mod coordinator;
pub mod digest;
pub mod ledger;
pub mod reads;
