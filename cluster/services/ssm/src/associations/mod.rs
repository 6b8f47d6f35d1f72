//! State Manager: documents that run on targets, on a schedule.

use crate::prelude::*;

pub const OPERATIONS: &[OperationEntry<Context>] = &[];

pub fn start(_ctx: &Arc<Context>) {}
