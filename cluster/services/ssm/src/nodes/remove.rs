//! Removes the managed nodes of terminated instances, and of hosts that have left the region.

use crate::prelude::*;
use breakwater_commands_contract::nodes::{ManagedNode, PREFIX};
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_meta::Mirror;
use breakwater_meta::records::node_key;
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use breakwater_types::NodeKind;
use std::collections::HashSet;
use std::time::Duration;

/// A new host's agent may register before its node does.
const HOST_AGE_MS_MIN: i64 = 3_600_000;

pub struct RemoveNodes(pub Arc<Context>);

impl Task for RemoveNodes {
    const NAME: &'static str = "ssm.remove_nodes";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    /// Every control node has memory to release. Only the leader deletes records.
    const LEADER_ONLY: bool = false;
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.ec2.mirror)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let ctx = &self.0;
        let nodes: Vec<Versioned<ManagedNode>> = pass.decode_all(&ctx.nodes.mirror.scan_prefix(PREFIX.as_bytes()));
        if pass.leadership().is_leader() {
            for node in nodes.iter().filter(|node| is_gone(ctx, node)) {
                let mut ops = crate::inventory::removal_ops(&node.record.account, &node.record.id);
                ops.push(node.delete());
                pass.process("task.managed_node", node.id(), pass.write_if_unchanged(node, ops)).await;
            }
        }
        if ctx.nodes.mirror.is_fresh() {
            let ids: HashSet<&str> = nodes.iter().map(|node| node.record.id.as_str()).collect();
            let now_unix_ms = ctx.clock.unix_ms();
            ctx.nodes.presence.retain(|id, ping| ids.contains(id) || ping.is_recent(now_unix_ms));
        }
        ctx.nodes.wakeups.remove_unused();
        Ok(())
    }
}

/// A record that a mirror lacks is gone only if that mirror is at least as new as the node's record.
fn is_gone(ctx: &Context, stored: &Versioned<ManagedNode>) -> bool {
    let node = &stored.record;
    match &node.host {
        None if ctx.ec2.mirror.revision() < stored.revision => false,
        None => match ctx.ec2.get::<Instance>(&node.account, &node.id) {
            Some(instance) => instance.state == InstanceState::Terminated,
            None => !ctx.ec2.exists::<Instance>(&node.account, &node.id),
        },
        Some(host) => {
            ctx.platform.nodes.revision() >= stored.revision
                && ctx.platform.nodes.get(&node_key(host)).is_none()
                && super::kind_in_name(host) != Some(NodeKind::Edge)
                && ctx.clock.unix_ms() - node.registered_unix_ms > HOST_AGE_MS_MIN
                && !super::is_online(ctx, node)
        }
    }
}
