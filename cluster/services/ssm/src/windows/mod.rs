//! Maintenance Windows.

use crate::prelude::*;

pub const OPERATIONS: &[OperationEntry<Context>] = &[];

pub fn start(_ctx: &Arc<Context>) {}
