//! Brings events to the group's leader, wherever it is.

use crate::Category;
use crate::machine::to_format_4;
use crate::service::Reply;
use breakwater_aws::Event;
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Kind, Transport};
use breakwater_types::NodeName;
use breakwater_types::formats::{Formats, TRAILS};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const ATTEMPT: Duration = Duration::from_secs(3);

pub(crate) struct Courier {
    transport: Arc<Transport>,
    formats: Arc<Formats>,
    category: Category,
    /// The control nodes.
    nodes: Vec<NodeName>,
    leader: Option<NodeName>,
    next: usize,
}

impl Courier {
    pub(crate) fn new(
        transport: Arc<Transport>,
        formats: Arc<Formats>,
        category: Category,
        nodes: Vec<NodeName>,
    ) -> Self {
        Courier { transport, formats, category, nodes, leader: None, next: 0 }
    }

    /// One attempt with single events.
    pub(crate) async fn bring(&mut self, events: &[Event]) -> Result<(), String> {
        let payload = match (self.formats.active() >= TRAILS, self.category) {
            (true, category) => to_format_4(&(category, events))?,
            (false, Category::Management) => to_stored(&events)?,
            (false, Category::Data) => return Err("data events aren't known everywhere yet".to_owned()),
        };
        self.ask(payload.into()).await.map(|_| ())
    }

    /// One attempt with a block. Returns the number of the last event of its source that the group has.
    pub(crate) async fn bring_block(&mut self, block: Bytes) -> Result<u64, String> {
        self.ask(block).await?.ok_or_else(|| "the answer to a block names no event".to_owned())
    }

    /// Which node is asked next it remembers.
    async fn ask(&mut self, payload: Bytes) -> Result<Option<u64>, String> {
        let node = match self.leader.take() {
            Some(leader) => leader,
            None => {
                self.next += 1;
                self.nodes.get(self.next % self.nodes.len().max(1)).cloned().ok_or("no control node is known")?
            }
        };
        let asked = self.transport.call(&node, Kind::Audit, 2, payload, Instant::now() + ATTEMPT).await;
        let kept = match from_message(&asked.map_err(|e| format!("{node}: {e}"))?)? {
            Reply::Kept => None,
            Reply::KeptUpTo(number) => Some(number),
            Reply::NotLeader(hint) => {
                self.leader = hint.filter(|leader| *leader != node);
                return Err(format!("{node} doesn't lead"));
            }
            Reply::Busy(why) => return Err(format!("{node}: {why}")),
        };
        self.leader = Some(node);
        Ok(kept)
    }
}
