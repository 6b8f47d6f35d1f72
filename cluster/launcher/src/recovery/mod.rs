//! Replaces lost hosts, and brings groups back that have lost their majority. Nothing here happens by itself.
//!
//! A predecessor is revoked before any group changes its members, and its folder is moved aside, never deleted.

mod majority;
mod plan;
mod replace;
mod settling;

pub use majority::{apply, save_plan};
pub use replace::replace;
pub use settling::{report_lost_volumes, servers, wait_for_servers};
