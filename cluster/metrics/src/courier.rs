//! Brings parcels to the control node that leads the group of metrics.

use crate::datum::{Datum, Parcel, Reply};
use crate::wire::{from_message, to_message};
use breakwater_build::boxed;
use breakwater_transport::{Kind, Transport};
use breakwater_types::NodeName;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const ATTEMPT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// What wasn't kept, as far as is known.
#[derive(Debug)]
pub(crate) enum Failed {
    Full,
    Away(String),
}

pub struct MetricSender {
    transport: Arc<Transport>,
    /// The control nodes.
    nodes: Vec<NodeName>,
    leader: Option<NodeName>,
    next: usize,
    source: [u8; 16],
    number: u64,
}

impl MetricSender {
    pub fn new(transport: Arc<Transport>, nodes: Vec<NodeName>) -> MetricSender {
        MetricSender { transport, nodes, leader: None, next: 0, source: rand::random(), number: 0 }
    }

    /// Tries until the deadline. A parcel whose outcome isn't known is sent again under its number, so it counts once.
    #[boxed]
    pub(crate) async fn bring(&mut self, data: Vec<Datum>, deadline: Instant) -> Result<(), Failed> {
        self.number += 1;
        let parcel = Parcel { source: self.source, number: self.number, data };
        let payload = to_message(&parcel).map_err(Failed::Away)?;
        let mut pause = PAUSE;
        loop {
            let why = match self.attempt(&payload, deadline).await {
                Ok(()) => return Ok(()),
                Err(Failed::Full) => return Err(Failed::Full),
                Err(Failed::Away(why)) => why,
            };
            if Instant::now() + pause >= deadline {
                return Err(Failed::Away(why));
            }
            tracing::debug!(why, "measured values wait for a control node");
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    async fn attempt(&mut self, payload: &[u8], deadline: Instant) -> Result<(), Failed> {
        let node = match self.leader.take() {
            Some(leader) => leader,
            None => {
                self.next += 1;
                let node = self.nodes.get(self.next % self.nodes.len().max(1)).cloned();
                node.ok_or_else(|| Failed::Away("no control node is known".to_owned()))?
            }
        };
        let until = deadline.min(Instant::now() + ATTEMPT);
        let asked = self.transport.call(&node, Kind::Metrics, 0, payload.to_vec().into(), until).await;
        let answer = asked.map_err(|e| Failed::Away(format!("{node}: {e}")))?;
        match from_message(&answer).map_err(Failed::Away)? {
            Reply::Kept => {
                self.leader = Some(node);
                Ok(())
            }
            Reply::Full => {
                self.leader = Some(node);
                Err(Failed::Full)
            }
            Reply::NotLeader(hint) => {
                self.leader = hint.filter(|leader| *leader != node);
                Err(Failed::Away(format!("{node} doesn't lead")))
            }
            Reply::Busy(why) => Err(Failed::Away(format!("{node}: {why}"))),
        }
    }
}
