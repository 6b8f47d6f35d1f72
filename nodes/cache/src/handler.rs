//! Handles requests from control nodes and from the hosts of other members.

use crate::error::CacheError;
use crate::logs;
use crate::member::{Key, step_down};
use crate::node::{ActivePrimary, Host};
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
    /// Fences a primary of this generation or an earlier one, and returns its replication offset.
    async fn step_down(&self, key: &Key, generation: u64) -> NodeResponse {
        if let Some(relay) = self.0.relays.lock().get(key).and_then(std::sync::Weak::upgrade) {
            relay.step_down(generation);
        }
        let primary: Option<ActivePrimary> = self.0.primaries.lock().get(key).cloned();
        let Some(primary) = primary.filter(|primary| primary.generation <= generation) else {
            return NodeResponse::SteppedDown { offset: 0 };
        };
        step_down(&self.0, key, &primary).await;
        let info = async {
            let (_, record) = self.0.caches.get(&key.0)?.ok_or(CacheError::CacheNotFound)?;
            Session::open(&primary.folder, &record.secret).await?.info("replication").await
        };
        match info.await {
            Ok(info) => NodeResponse::SteppedDown { offset: number(&info, "master_repl_offset") },
            // The primary is fenced even though its offset is unknown.
            Err(_) => NodeResponse::SteppedDown { offset: 0 },
        }
    }

    /// Has a primary import slots from another shard, or claim them once their keys have arrived.
    async fn import_slots(&self, key: &Key, from: &str, slots: &[u16], is_complete: bool) -> Result<(), CacheError> {
        let primary: Option<ActivePrimary> = self.0.primaries.lock().get(key).cloned();
        let primary = primary.filter(|primary| primary.fence.is_open()).ok_or(CacheError::Fenced)?;
        let (_, record) = self.0.caches.get(&key.0)?.ok_or(CacheError::CacheNotFound)?;
        let shard = record.shard.as_ref().ok_or(CacheError::NotSharded)?;
        let session = Session::open(&primary.folder, &record.secret).await?;
        match is_complete {
            true => session.claim(&server_id(shard, key.1), slots, Some(from), &primary.fence).await,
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
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let refused = |error: CacheError| NodeResponse::Refused(error.to_string());
            let response = match request {
                NodeRequest::Reports => {
                    let reports = self.0.reports.lock().values().cloned().collect();
                    NodeResponse::Reports { reports, engines: self.0.engines.versions() }
                }
                NodeRequest::CheckProgram { engine } => {
                    let engines = self.0.engines.clone();
                    let detected = tokio::task::spawn_blocking(move || engines.detect(engine)).await;
                    let detected = detected.map_err(|error| (Refusal::Failed, error.to_string()))?;
                    detected
                        .map_or_else(|problem| NodeResponse::Refused(problem.to_string()), |()| NodeResponse::Granted)
                }
                NodeRequest::GrantLease { id, n, generation } => {
                    match self.0.granted_leases.grant(&(id, n), generation) {
                        true => NodeResponse::Granted,
                        false => NodeResponse::Refused("the member isn't a replica in this generation".to_owned()),
                    }
                }
                NodeRequest::ImportSlots { id, n, from, slots, is_complete } => {
                    let result = self.import_slots(&(id, n), &from, &slots, is_complete).await;
                    result.map_or_else(refused, |()| NodeResponse::Granted)
                }
                NodeRequest::StepDown { id, n, generation } => self.step_down(&(id, n), generation).await,
                NodeRequest::EngineLog { id, n, from } => {
                    logs::engine_log(&self.0, &(id, n), from).await.unwrap_or_else(refused)
                }
                NodeRequest::SlowLog { id, n, from } => {
                    logs::slow_log(&self.0, &(id, n), from).await.unwrap_or_else(refused)
                }
            };
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
