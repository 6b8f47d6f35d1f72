//! The agent of Systems Manager.

pub mod link;
