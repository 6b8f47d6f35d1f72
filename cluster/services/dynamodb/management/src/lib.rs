//! DynamoDB's management: operations on tables, backups, point-in-time recovery, imports and exports, and the planners of
//! splits and moves. Both kinds of front door mount [`service`], and the tasks run on the leader of the control nodes.
//!
//! This crate must not: contain code that a request for items passes through. That is in `breakwater-dynamodb`, which is
//! optimized and takes much longer to compile.
//!
//! Start reading at `operations`.

mod account_cleanup;
pub mod backups;
pub mod balancing;
mod confirmations;
pub mod lost_writes;
mod operations;
pub mod recovery;
mod resource_types;
pub mod splitting;
mod states;
pub mod throttling;
pub mod transfers;

pub use account_cleanup::TableCleanup;
pub use operations::service;
pub use resource_types::DESCRIPTION;
pub use states::reconcile;
