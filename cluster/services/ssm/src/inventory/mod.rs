//! Inventory and compliance.

use crate::prelude::*;

pub const OPERATIONS: &[OperationEntry<Context>] = &[];

pub fn start(_ctx: &Arc<Context>) {}

pub async fn respond(
    _ctx: &Arc<Context>,
    _node: &breakwater_commands_contract::nodes::ManagedNode,
    _request: breakwater_commands_contract::inventory::InventoryRequest,
) -> breakwater_commands_contract::Response {
    Err(breakwater_commands_contract::Failure::permanent("not implemented"))
}

/// Stores whether an association's last run on a node succeeded, as an item of the compliance type `Association`.
pub async fn set_association_compliance(
    _ctx: &Context,
    _scope: &Scope,
    _node_id: &str,
    _association_id: &str,
    _state: Option<AssociationCompliance>,
) -> Result<(), AwsError> {
    todo!()
}

/// None instead of it removes the item.
pub struct AssociationCompliance {
    pub is_compliant: bool,
    /// As `CRITICAL` or `UNSPECIFIED`.
    pub severity: String,
    pub document_name: String,
    pub document_version: String,
    pub execution_id: String,
}
