//! This node's part in injected faults: the operator's actions on API faults, and the link to the fault controller.

pub mod api;
pub mod controller;
