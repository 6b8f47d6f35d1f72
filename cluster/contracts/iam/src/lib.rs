//! The delayed view of IAM that clients get from other services in rehearsal mode (`iam-propagation`).
//!
//! IAM commits each change at once, together with the records that it replaced. Undoing the changes that haven't
//! propagated yet gives the delayed view.
//!
//! This crate must not: allow a call that the current records deny, or delay a call of a service.
//!
//! Invariants:
//! - An account's changes propagate in the order of their commits, so the view is a state that the account once had.
//! - Every node computes the same view from its mirror of IAM, also after a restart.
//!
//! Start reading at [`changes`], then [`DelayedAuthorizer`].

mod authorizer;
pub mod changes;

pub use authorizer::DelayedAuthorizer;
