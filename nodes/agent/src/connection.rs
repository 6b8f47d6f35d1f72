//! The agent's transport to the control nodes, which the metadata service and Systems Manager share.

use breakwater_identity::{Joining, PeerIdentity};
use breakwater_node::{Common, Source};
use breakwater_transport::{Settings, Transport};
use breakwater_types::NodeKind;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use std::sync::Arc;

/// Longer than between other nodes: a host keeps working with its cached profile. While it waits for a change, it sends a
/// keep-alive ping each third of this time, and each host does so.
const SILENCE_MS_MAX: u64 = 6_000;

/// It is ready once the agent has its certificate.
pub type Connection = Shared<BoxFuture<'static, Arc<Transport>>>;

pub fn read_kind(source: &mut Source) -> NodeKind {
    let kind: String = source.or("kind", "dynamo".to_owned(), "the host's kind of node");
    let found = kind.parse();
    source.check(found.is_ok(), "kind: not a kind of node");
    found.unwrap_or(NodeKind::Dynamo)
}

/// Nothing happens until the result is awaited.
pub fn connect(common: &Common, kind: NodeKind) -> Connection {
    let joining = Joining {
        dir: common.identity_dir.clone(),
        identity: PeerIdentity {
            name: common.name.clone(),
            kind,
            zone: common.zone.clone(),
            region: common.region.clone(),
        },
        address: common.address,
        join: common.join.iter().map(|node| (node.name.clone(), node.address)).collect(),
        clock: common.clock(),
    };
    let control = common.control.clone();
    let connected = async move {
        let credentials = joining.agent_credentials().await;
        tokio::spawn(joining.keep_agent_renewed(credentials.clone()));
        let transport = Transport::new(credentials, Settings { silence_ms_max: SILENCE_MS_MAX, ..Settings::default() });
        for node in &control {
            transport.set_address(&node.name, node.address);
        }
        transport
    };
    connected.boxed().shared()
}
