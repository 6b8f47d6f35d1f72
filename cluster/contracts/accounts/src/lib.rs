//! What all front doors know about the life of an account: whether it is being reset or deleted, and since when it has
//! its present contents.
//!
//! This crate must not: know how an account is emptied. That is in `breakwater-accounts`.
//!
//! Start reading at [`records`].

mod fence;
pub mod records;
mod sync;

pub use fence::AccountFence;
pub use sync::{SyncHandler, SyncRequest};
