//! `breakwater node`.

use super::RegionArgs;
use super::output::{print, say};
use crate::data_nodes::{self, DataNode};
use crate::status::format_bytes;
use crate::{Region, Status};
use anyhow::Result;
use breakwater_types::NodeKind;
use clap::Subcommand;
use serde_json::json;

#[derive(Subcommand)]
pub enum Node {
    /// Starts a new data node in a zone. Replicas then move to it. On several machines, it only undoes a drain.
    Add {
        /// az-a, az-b or az-c. The name of a drained node undoes the drain.
        zone: String,
    },
    /// Moves a host's work to the other hosts of its zone, and waits until that is done.
    Drain {
        /// A data node, such as dynamo-node-b1. On several machines, any host, or a slot for all of its hosts.
        node: String,
    },
    /// Removes a host for good. On one machine, it also deletes its data. A node that is ready is drained first.
    Remove {
        /// A data node, such as dynamo-node-b1. On several machines, any host, or a slot for all of its hosts.
        node: String,
        /// Don't drain the node. Its partitions have two replicas until the third has been replaced.
        #[arg(long)]
        now: bool,
    },
    /// On one machine, revokes any host, starts an empty one in its place, and waits until that has its copies.
    Replace {
        /// A host, such as control-node-b1.
        host: String,
        /// Replace it although it has the only copy of a database, a cache or a volume.
        #[arg(long)]
        accept_loss: bool,
    },
    /// On several machines, lets a waiting host join.
    Approve {
        /// As `node list` and the host's log show it.
        id: String,
    },
    /// Lists the data nodes with their state, replicas, leaders and size. On several machines, lists all hosts.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

impl Node {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        if let Some(remote) = &region.remote {
            return super::region::hosts::run(self, remote);
        }
        let mut report = |line: &str| say(&format!("  {line}"));
        match self {
            Node::Add { zone: node } if DataNode::parse(node).is_some() => {
                data_nodes::activate(&region, node)?;
                say(&format!("{node} takes replicas again"));
            }
            Node::Add { zone } => say(&format!("added {}", data_nodes::add(&region, zone, &mut report)?)),
            Node::Drain { node } => {
                data_nodes::drain(&region, node, &mut report)?;
                say(&format!("drained {node}"));
            }
            Node::Remove { node, now } => {
                data_nodes::remove(&region, node, *now, &mut report)?;
                say(&format!("removed {node}"));
            }
            Node::Replace { host, accept_loss } => {
                crate::recovery::replace(&region, host, *accept_loss, &mut report)?;
                say(&format!("replaced {host}"));
            }
            Node::Approve { .. } => anyhow::bail!("only the hosts of a region on several machines wait for approval"),
            Node::List { json: true } => print(&json!({"nodes": data_nodes::list(&region)?}).to_string())?,
            Node::List { json: false } => list(&region)?,
        }
        Ok(())
    }
}

fn list(region: &Region) -> Result<()> {
    let nodes = data_nodes::list(region)?;
    let hosts: Vec<_> = region.hosts.iter().filter(|host| host.kind == NodeKind::Dynamo).collect();
    let hosts = Status::gather_from(region, &hosts).hosts;
    let row = |[node, zone, state, host, replicas, leaders, size]: [&str; 7]| {
        print(&format!("{node:<18} {zone:<6} {state:<9} {host:<10} {replicas:>8} {leaders:>8} {size:>9}"))
    };
    row(["NODE", "ZONE", "STATE", "HOST", "REPLICAS", "LEADERS", "SIZE"])?;
    for node in &nodes {
        row([
            &node.node,
            node.zone.as_deref().unwrap_or("-"),
            node.state.word(),
            hosts.iter().find(|host| host.name == node.node).map_or("-", |host| host.state()),
            &node.replicas.to_string(),
            &node.leaders.to_string(),
            &format_bytes(node.bytes),
        ])?;
    }
    Ok(())
}
