//! When each agent last polled. Control nodes hold this in memory and send each other the polls that they receive, so
//! they agree without writing to the control store.

use crate::prelude::*;
use breakwater_commands_contract::orders::POLL_WAIT;
use breakwater_meta::records::{NODES, NodeRecord, from_stored};
use breakwater_transport::Kind;
use breakwater_types::{NodeKind, NodeName};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// One poll may be missed.
const ONLINE_MS: i64 = 2 * POLL_WAIT.as_millis() as i64 + 5_000;
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const LOAD_ATTEMPTS: usize = 20;
const RETRY_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ping {
    /// The instance's generation, which changes when it boots. 0 for a host.
    pub generation: u64,
    pub unix_ms: i64,
}

impl Ping {
    pub fn is_recent(self, now_unix_ms: i64) -> bool {
        now_unix_ms - self.unix_ms < ONLINE_MS
    }
}

/// By the node's id.
type Pings = Vec<(String, Ping)>;

/// A request of another control node. The response is [`Pings`].
#[derive(Serialize, Deserialize)]
pub enum PeerRequest {
    Record(Pings),
    List,
}

#[derive(Default)]
pub struct Presence(Mutex<HashMap<String, Ping>>);

impl Presence {
    pub fn last_ping(&self, id: &str) -> Option<Ping> {
        self.0.lock().get(id).copied()
    }

    pub fn retain(&self, is_needed: impl Fn(&str, Ping) -> bool) {
        self.0.lock().retain(|id, ping| is_needed(id, *ping));
    }

    fn merge(&self, pings: Pings) {
        let mut all = self.0.lock();
        for (id, ping) in pings {
            let last = all.entry(id).or_insert(ping);
            *last = ping.max(*last);
        }
    }

    pub fn respond(&self, request: PeerRequest) -> Pings {
        match request {
            PeerRequest::Record(pings) => {
                self.merge(pings);
                Pings::new()
            }
            PeerRequest::List => self.0.lock().iter().map(|(id, ping)| (id.clone(), *ping)).collect(),
        }
    }
}

fn peers(ctx: &Context) -> Vec<NodeName> {
    let entries = ctx.platform.nodes.scan_prefix(NODES);
    let records = entries.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
    let is_peer =
        |record: &NodeRecord| record.kind == NodeKind::Control && record.name != *ctx.platform.transport.name();
    records.filter(is_peer).map(|record| record.name).collect()
}

async fn call(ctx: &Context, peer: &NodeName, request: &PeerRequest) -> Option<Pings> {
    let (payload, deadline) = (postcard::to_stdvec(request).ok()?.into(), Instant::now() + PEER_TIMEOUT);
    postcard::from_bytes(&ctx.platform.transport.call(peer, Kind::Commands, 0, payload, deadline).await.ok()?).ok()
}

/// Records a poll on all control nodes. One that misses it learns of the next.
pub fn record(ctx: &Arc<Context>, id: &str, generation: u64) {
    let pings = vec![(id.to_owned(), Ping { generation, unix_ms: ctx.clock.unix_ms() })];
    for peer in peers(ctx) {
        let (ctx, request) = (ctx.clone(), PeerRequest::Record(pings.clone()));
        tokio::spawn(async move { call(&ctx, &peer, &request).await });
    }
    ctx.nodes.presence.merge(pings);
}

/// Copies what the other control nodes received while this one was down.
pub async fn load_from_peers(ctx: Arc<Context>) {
    let mut loaded = Vec::new();
    for _ in 0..LOAD_ATTEMPTS {
        for peer in peers(&ctx) {
            if !loaded.contains(&peer)
                && let Some(pings) = call(&ctx, &peer, &PeerRequest::List).await
            {
                ctx.nodes.presence.merge(pings);
                loaded.push(peer);
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
