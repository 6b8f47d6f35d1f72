//! The records and messages that Systems Manager shares with its agents and with Inspector.
//!
//! An agent asks and a control node responds, over the transport's `Kind::Commands`. A host's agent calls directly. The
//! agent in an instance calls its compute-node, which names the instance and forwards the request.
//!
//! Messages are postcard, and an agent may be older than its node: variants are only appended.
//!
//! This crate must not: know AWS's API, or how an agent runs a command.

pub mod inventory;
mod messages;
pub mod nodes;
pub mod orders;
pub mod patches;
pub mod sessions;

pub use messages::{AgentRequest, Envelope, Failure, InstanceRef, Response};
