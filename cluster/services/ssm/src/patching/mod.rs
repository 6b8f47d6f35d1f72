//! Patch Manager.

use crate::prelude::*;

pub const OPERATIONS: &[OperationEntry<Context>] = &[];

pub async fn respond(
    _ctx: &Arc<Context>,
    _node: &breakwater_commands_contract::nodes::ManagedNode,
    _request: breakwater_commands_contract::patches::PatchRequest,
) -> breakwater_commands_contract::Response {
    todo!()
}
