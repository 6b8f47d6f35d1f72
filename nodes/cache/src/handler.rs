//! Answers control nodes, and the hosts of other members.

use crate::member::Key;
use crate::node::{Host, Leading};
use crate::redis::{Session, number};
use breakwater_cache_contract::servers::{NodeRequest, NodeResponse};
use breakwater_cache_contract::shards::server_id;
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct EnginesHandler(pub Arc<Host>);

impl EnginesHandler {
    /// A primary takes no more writes of this generation.
    async fn end_writes(&self, key: &Key, generation: u64) -> NodeResponse {
        let leading: Option<Leading> = self.0.leading.lock().get(key).cloned();
        let Some(leading) = leading.filter(|leading| leading.generation <= generation) else {
            return NodeResponse::SteppedDown { offset: 0 };
        };
        leading.gate.close();
        let known = async {
            let (_, record) = self.0.caches.get(&key.0)?.ok_or("there is no such cache")?;
            Session::open(&leading.folder, &record.secret).await?.info("replication").await
        };
        match known.await {
            Ok(info) => NodeResponse::SteppedDown { offset: number(&info, "master_repl_offset") },
            // Its clients are gone all the same.
            Err(_) => NodeResponse::SteppedDown { offset: 0 },
        }
    }

    /// A primary gets slots of another one, with their keys.
    async fn take_slots(&self, key: &Key, from: &str, slots: &[u16], is_complete: bool) -> Result<(), String> {
        let leading: Option<Leading> = self.0.leading.lock().get(key).cloned();
        let leading = leading.filter(|leading| leading.gate.is_open()).ok_or("it doesn't lead its shard")?;
        let (_, record) = self.0.caches.get(&key.0)?.ok_or("there is no such cache")?;
        let shard = record.shard.as_ref().ok_or("it is no shard")?;
        let session = Session::open(&leading.folder, &record.secret).await?;
        match is_complete {
            true => session.claim(&server_id(shard, key.1), slots, Some(from), &leading.gate).await,
            false => {
                session.import(slots, from).await?;
                session.correct_owner(slots, from).await
            }
        }
    }
}

impl Handler for EnginesHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let question = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let answer = match question {
                NodeRequest::Reports => {
                    let reports = self.0.reports.lock().values().cloned().collect();
                    NodeResponse::Reports { reports, engines: self.0.engines.versions() }
                }
                NodeRequest::GrantLease { id, n, generation } => match self.0.given.give(&(id, n), generation) {
                    true => NodeResponse::Granted,
                    false => NodeResponse::Refused("it doesn't follow this generation".to_owned()),
                },
                NodeRequest::ImportSlots { id, n, from, slots, is_complete } => {
                    let taken = self.take_slots(&(id, n), &from, &slots, is_complete).await;
                    taken.map_or_else(NodeResponse::Refused, |()| NodeResponse::Granted)
                }
                NodeRequest::StepDown { id, n, generation } => self.end_writes(&(id, n), generation).await,
            };
            to_stored(&answer).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
