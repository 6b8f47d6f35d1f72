//! This node's part in injected faults: the operator's actions on API faults and rehearsal mode, and the link to the
//! fault controller.

pub mod api;
pub mod controller;
pub mod rehearsal;
pub mod scenarios;
