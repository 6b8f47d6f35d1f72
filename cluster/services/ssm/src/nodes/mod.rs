//! Managed nodes: their agents' requests, whether they are online, and how targets select them.

use crate::prelude::*;
use breakwater_commands_contract::nodes::ManagedNode;
use breakwater_resources::Tags;

pub const OPERATIONS: &[OperationEntry<Context>] = &[];

pub struct State {}

impl State {
    pub fn new(_platform: &breakwater_resources::Platform) -> State {
        State {}
    }
}

pub fn start(_ctx: &Arc<Context>) {}

/// AWS's `Target`. Keys are `InstanceIds`, `tag:KEY` and `tag-key`; Automation has `ParameterValues` too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Target {
    #[serde(default)]
    pub key: String,
    #[serde(default)]
    pub values: Vec<String>,
}

/// Fails if a key isn't supported.
pub fn validate_targets(_targets: &[Target]) -> Result<(), String> {
    todo!()
}

/// The account's managed nodes that match all targets, by id; with no targets, all. It reads mirrors.
pub fn select(_ctx: &Context, _scope: &Scope, _targets: &[Target]) -> Vec<ManagedNode> {
    todo!()
}

pub fn find(_ctx: &Context, _scope: &Scope, _id: &str) -> Option<ManagedNode> {
    todo!()
}

/// An instance has its tags of EC2.
pub fn tags(_ctx: &Context, _node: &ManagedNode) -> Tags {
    todo!()
}

/// The ARN that policies know the node by.
pub fn arn(_scope: &Scope, _id: &str) -> Arn {
    todo!()
}

/// Whether its agent has polled lately.
pub fn is_online(_ctx: &Context, _node: &ManagedNode) -> bool {
    todo!()
}

/// Whether the role of an instance allows an action, as `ssmmessages:CreateDataChannel`, on any resource.
pub async fn role_allows(_ctx: &Context, _node: &ManagedNode, _action: &'static str) -> bool {
    todo!()
}
